// The errors of this package. api.d.ts describes them.
"use strict";

class KelpError extends Error {
  get name() {
    return this.constructor.name;
  }
}
class NotKelpError extends KelpError {}
class UnavailableError extends KelpError {}
class OutcomeUnknownError extends UnavailableError {
  id = "";
}
class HistoryTrimmedError extends KelpError {}
class SnapshotLostError extends KelpError {}
class LockTimeoutError extends KelpError {}
class LockLostError extends KelpError {}

module.exports = {
  HistoryTrimmedError,
  KelpError,
  LockLostError,
  LockTimeoutError,
  NotKelpError,
  OutcomeUnknownError,
  SnapshotLostError,
  UnavailableError,
};
