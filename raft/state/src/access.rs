//! The replicated users, trusted CAs and audit records (`docs/formats/access.md`).
//!
//! ```text
//! port: credential -> user -> rights     a write carries its Credential into the log
//! apply: the same check, on the table at that point of the log
//! ```
//!
//! An [`AccessTable`] is an immutable copy of that state. A node derives an [`AccessChange`] from one
//! revision of it, and apply executes the change only on that revision. Passwords are hashed and
//! certificates are parsed by the node, never here.

mod audit;
mod change;
mod credential;
mod needs;
mod stored;
mod table;
mod trust;
mod user;

pub use audit::{AUDIT_RECORDS_MAX, AuditRecord};
pub use change::{AccessChange, AccessCommand, ChangeError};
pub use credential::{CREDENTIAL_BYTES, CertificateId, Credential};
pub use needs::check_operation;
pub(crate) use table::REMOVED_CERTIFICATES_MAX;
pub use table::{AccessTable, USERS_MAX};
pub(crate) use trust::{AUTHORITIES_MAX, REVOCATIONS_MAX};
pub use trust::{Authority, Revocation, SerialId, Trust};
pub use user::{CERTIFICATES_MAX, PASSWORDS_MAX, Password, PasswordKind, User, UserId};

pub use audit::{AuditCounts, AuditKind};
pub(crate) use credential::FLAG_CREDENTIAL;
pub(crate) use needs::is_allowed;
pub(crate) use stored::ACCESS;
pub use stored::{trust_range, users_range};
