//! Builds the failure report for a history, with the surrounding events.

use bytes::Bytes;
use kelp_state::Revision;

use super::check::{Checker, Floor};
use super::expected::Expected;
use super::reads::{Claim, Mismatch};
use crate::call::{Call, CallId};
use crate::operation::{Change, Operation, Reply};
use crate::refused::{Anomaly, Refused};
use crate::show::place;
use crate::text::{show, show_value};

/// Versions of the key shown before and after the failing position.
const VERSIONS_SHOWN: usize = 3;

/// Calls on the key that are shown before and after the refused one.
const CALLS_SHOWN: usize = 4;

/// An anomaly and its location.
struct Case<'c> {
    anomaly: Anomaly,
    call: Option<&'c Call>,
    /// The call whose answer proves the opposite.
    proof: Option<CallId>,
    key: Option<Bytes>,
    at: Revision,
    reason: String,
}

impl Checker<'_> {
    /// The write is not in the log at the revision given in its reply.
    pub(super) fn not_at(&self, call: &Call, reported: Revision) -> Refused {
        let at = place(reported);
        let same = self.places.same_as(call.id).first();
        let same = same.map(|write| place(self.replay.logged[*write].at));
        if let Some(skipped) = self.replay.skipped_at(reported) {
            let id = skipped.id;
            let first = same.unwrap_or_else(|| "another place".to_owned());
            let reason = format!(
                "the write was reported at {at}, but there batch {} of node {} is in the log \
                 again; its first and only effect is at {first}",
                id.batch, id.node
            );
            return self.refuse(&case(Anomaly::AppliedTwice, call, reported, reason));
        }
        if let Some(same) = same {
            let reason = format!("the write was reported at {at}, but the log has it at {same}");
            return self.refuse(&case(Anomaly::WrongReply, call, reported, reason));
        }
        let found = self.replay.find(reported);
        let found = found.map_or("nothing of a user".to_owned(), |write| {
            self.replay.logged[write].operation.to_string()
        });
        let reason = format!("it was acknowledged at {at}, where the log holds {found}");
        self.refuse(&case(Anomaly::LostWrite, call, reported, reason))
    }

    pub(super) fn lost(&self, call: &Call, why: &str) -> Refused {
        let reason = format!("it was acknowledged, but {why}");
        let at = self.floor_of(call.id).at;
        self.refuse(&case(Anomaly::LostWrite, call, at, reason))
    }

    pub(super) fn duplicate_revision(
        &self,
        call: &Call,
        other: CallId,
        reported: Revision,
    ) -> Refused {
        let reason = format!(
            "call {other} was given the same position, {}",
            place(reported)
        );
        let mut case = case(Anomaly::WrongReply, call, reported, reason);
        case.proof = Some(other);
        self.refuse(&case)
    }

    /// The write is in the log, but the model gives a different reply.
    pub(super) fn wrong_reply(&self, call: &Call, write: usize) -> Refused {
        let logged = &self.replay.logged[write];
        let right = match &logged.expected {
            Expected::Refused => "a refusal".to_owned(),
            Expected::Replied { reply, .. } => reply.to_string(),
        };
        let reason = format!("at {} the answer is: {right}", place(logged.at));
        self.refuse(&case(Self::wrong_anomaly(call), call, logged.at, reason))
    }

    /// The write is at a position that the log had reached before the call started.
    pub(super) fn too_early(&self, call: &Call, at: Revision, floor: Floor) -> Refused {
        let proof = floor.by.map(|by| &self.calls[by.get()]);
        let is_seen = floor.at == at && proof.is_some_and(|proof| !proof.operation.is_write());
        let (anomaly, what) = if is_seen {
            (Anomaly::FromTheFuture, "had been seen")
        } else {
            (Anomaly::Reordered, "had been passed")
        };
        let reason = format!(
            "the write is in the log at {}, which {what} before it was asked for",
            place(at)
        );
        let mut case = case(anomaly, call, at, reason);
        case.proof = floor.by;
        self.refuse(&case)
    }

    /// No unmatched write in the log matches an acknowledged write.
    pub(super) fn nowhere(&self, call: &Call, reply: &Reply, floor: Floor) -> Refused {
        let free: Vec<usize> = self.places.free(call.id).collect();
        let above = |write: &&usize| self.replay.logged[**write].at > floor.at;
        if free.is_empty() {
            return self.lost(call, "all such writes in the log are those of other calls");
        }
        let fitting = free
            .iter()
            .find(|write| self.replay.logged[**write].expected.fits(reply));
        match (free.iter().find(above), fitting) {
            (_, Some(fitting)) => self.too_early(call, self.replay.logged[*fitting].at, floor),
            (Some(other), None) => self.wrong_reply(call, *other),
            (None, None) => self.wrong_reply(call, free[0]),
        }
    }

    /// A read's reply matches no allowed log position.
    pub(super) fn mismatch(&self, call: &Call, mismatch: &Mismatch, floor: Floor) -> Refused {
        let mut case = match mismatch {
            Mismatch::Page(problem) => case(Anomaly::Phantom, call, floor.at, problem.clone()),
            Mismatch::Torn => {
                let reason = format!(
                    "each part of the answer is true at some place from {} on, but there is no \
                     place for all of it",
                    place(floor.at)
                );
                case(Anomaly::TornRead, call, floor.at, reason)
            }
            Mismatch::Claim(claim) => self.false_claim(call, claim, floor),
        };
        case.proof = case.proof.or(floor.by);
        self.refuse(&case)
    }

    fn false_claim<'c>(&self, call: &'c Call, claim: &Claim, floor: Floor) -> Case<'c> {
        let key_versions = self.replay.versions_by_key.get(&claim.key);
        let was = |revision| {
            key_versions.is_some_and(|key_versions| {
                key_versions
                    .next(claim.value.as_ref(), revision, Revision::ABSENT)
                    .is_some()
            })
        };
        let reported = format!(
            "{} was reported to hold {}",
            show(&claim.key),
            show_value(claim.value.as_deref())
        );
        let skipped = claim.revision.and_then(|at| self.replay.skipped_at(at));
        let mut proof = None;
        let (anomaly, reason) = if was(claim.revision) {
            let now = key_versions.map(|key_versions| key_versions.at(floor.at));
            let is_gone = now.is_some_and(|now| now.value.is_none());
            let anomaly = match &claim.value {
                Some(_) if is_gone => Anomaly::Resurrected,
                _ => Anomaly::StaleRead,
            };
            let now = now.map_or_else(String::new, |now| {
                let value = show_value(now.value.as_deref());
                format!(", but from {} on it holds {value}", place(now.at))
            });
            let from = place(floor.at);
            (
                anomaly,
                format!("{reported}{now}, and the log had reached {from}"),
            )
        } else if let Some((skipped, at)) = skipped.zip(claim.revision) {
            let reason = format!(
                "{reported} from {} on, where batch {} of node {} is in the log again and must have \
                 no effect",
                place(at),
                skipped.id.batch,
                skipped.id.node
            );
            (Anomaly::AppliedTwice, reason)
        } else if claim.revision.is_some() && was(None) {
            let at = claim.revision.map_or_else(String::new, place);
            let reason = format!("{reported} from {at} on, but the log wrote that elsewhere");
            (Anomaly::WrongReply, reason)
        } else {
            let writer = self.writer_of(claim);
            proof = writer.map(|writer| writer.id);
            match writer {
                Some(writer) if writer.has_failed() => {
                    let id = writer.id;
                    (
                        Anomaly::AbortedRead,
                        format!("{reported}, which only {id} wrote, and failed"),
                    )
                }
                Some(writer) => {
                    let id = writer.id;
                    let reason = format!("{reported}, which {id} wrote, but it is not in the log");
                    (Anomaly::DirtyRead, reason)
                }
                None if matches!(call.operation, Operation::Scan(_)) && key_versions.is_none() => (
                    Anomaly::Phantom,
                    format!("{reported}, a key that nothing in the log writes"),
                ),
                None => (
                    Anomaly::DirtyRead,
                    format!("{reported}, which nothing in the log writes"),
                ),
            }
        };
        Case {
            anomaly,
            call: Some(call),
            proof,
            key: Some(claim.key.clone()),
            at: floor.at,
            reason,
        }
    }

    /// The call that writes the claimed value, preferring a failed one.
    fn writer_of(&self, claim: &Claim) -> Option<&Call> {
        let value = claim.value.as_ref()?;
        let writes = |call: &&Call| match &call.operation {
            Operation::Write {
                key,
                value: written,
            }
            | Operation::CompareAndSwap {
                key,
                value: Some(written),
                ..
            } => *key == claim.key && written == value,
            Operation::Append {
                key,
                value: appended,
            } => *key == claim.key && value.ends_with(appended),
            Operation::Batch(changes) => changes.iter().any(|change| match change {
                Change::Put {
                    key,
                    value: written,
                } => *key == claim.key && written == value,
                Change::Delete { .. } => false,
            }),
            _ => false,
        };
        let failed = self.calls.iter().filter(|call| call.has_failed());
        failed.chain(self.calls).find(writes)
    }

    /// The log holds a write that no call can have made.
    pub(super) fn unmatched_write(&self, write: usize) -> Refused {
        let logged = &self.replay.logged[write];
        let calls = self.calls.iter();
        let same: Vec<&Call> = calls
            .filter(|call| self.places.content(call.id) == Some(&logged.operation))
            .collect();
        let is_free = |call: &&&Call| self.places.place(call.id).is_none();
        let open = same.iter().filter(is_free).find(|call| call.is_open());
        let failed = same.iter().filter(is_free).find(|call| call.has_failed());
        let at = place(logged.at);
        if let Some(call) = open {
            return self.too_early(call, logged.at, self.floor_of(call.id));
        }
        if let Some(call) = failed {
            let reason = format!("it surely failed, and is in the log at {at}");
            return self.refuse(&case(Anomaly::FailedWrite, call, logged.at, reason));
        }
        let text = &logged.operation;
        let (anomaly, call, reason) = if let Some(call) = same.first() {
            let reason = format!("the log holds it once more at {at}: {text}");
            (Anomaly::AppliedTwice, Some(*call), reason)
        } else {
            let reason = format!("the log holds at {at} what nobody wrote: {text}");
            (Anomaly::UnknownWrite, None, reason)
        };
        self.refuse(&Case {
            anomaly,
            call,
            proof: None,
            key: text.keys().first().map(|key| Bytes::clone(key)),
            at: logged.at,
            reason,
        })
    }

    fn refuse(&self, case: &Case<'_>) -> Refused {
        let mut neighbours = Vec::new();
        neighbours.extend(case.call.map(|call| format!("refused: {call}")));
        let proof = case
            .proof
            .filter(|proof| Some(*proof) != case.call.map(|call| call.id));
        neighbours.extend(proof.map(|proof| format!("against: {}", self.calls[proof.get()])));
        if let Some(key) = &case.key {
            self.add_versions(key, case.at, &mut neighbours);
            let shown = [case.call.map(|call| call.id), proof];
            self.add_calls(key, case, shown, &mut neighbours);
        }
        Refused {
            anomaly: case.anomaly,
            call: case.call.map(|call| call.id),
            reason: match case.call {
                Some(call) => format!("{} {}: {}", call.operation.kind(), call.id, case.reason),
                None => case.reason.clone(),
            },
            neighbours,
        }
    }

    /// Adds the key's versions around position `at`.
    fn add_versions(&self, key: &Bytes, at: Revision, lines: &mut Vec<String>) {
        let Some(key_versions) = self.replay.versions_by_key.get(key) else {
            lines.push(format!("log: nothing writes {}", show(key)));
            return;
        };
        let number = key_versions.number_at(at);
        let versions = key_versions.versions().iter().enumerate();
        for (version_index, version) in versions
            .skip(number.saturating_sub(VERSIONS_SHOWN))
            .take_while(|(version_index, _)| *version_index <= number + VERSIONS_SHOWN)
            .filter(|(version_index, _)| *version_index > 0)
        {
            let owner = self
                .replay
                .find(version.at)
                .and_then(|write| self.places.owner(write));
            let owner = owner.map_or_else(String::new, |owner| format!(", by {owner}"));
            let mark = if version_index == number {
                "log here"
            } else {
                "log"
            };
            let value = show_value(version.value.as_deref());
            lines.push(format!(
                "{mark}: {} {} = {value}{owner}",
                place(version.at),
                show(key)
            ));
        }
    }

    /// The calls on the key that began shortly before and after the one in question.
    fn add_calls(
        &self,
        key: &Bytes,
        case: &Case<'_>,
        shown: [Option<CallId>; 2],
        lines: &mut Vec<String>,
    ) {
        let Some(call) = case.call else {
            return;
        };
        let on_key = |other: &&Call| {
            let named = other.operation.keys().contains(&key);
            let scanned = matches!(&other.operation, Operation::Scan(page) if page.contains(key));
            (named || scanned) && !shown.contains(&Some(other.id))
        };
        let (before, after) = self.calls.split_at(call.id.get());
        let before: Vec<&Call> = before
            .iter()
            .rev()
            .filter(on_key)
            .take(CALLS_SHOWN)
            .collect();
        let after = after.iter().filter(on_key).take(CALLS_SHOWN);
        let near = before.into_iter().rev().chain(after);
        lines.extend(near.map(|call| format!("near: {call}")));
    }
}

fn case(anomaly: Anomaly, call: &Call, at: Revision, reason: String) -> Case<'_> {
    Case {
        anomaly,
        call: Some(call),
        proof: None,
        key: call.operation.keys().first().map(|key| Bytes::clone(key)),
        at,
        reason,
    }
}
