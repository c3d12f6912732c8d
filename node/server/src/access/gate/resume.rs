//! Continues a password login without the password, for a session of the HTTP port.

use kelp_raft::access::Credential;

use super::AccessGate;

impl AccessGate {
    /// Takes the credential of an earlier login. Returns false, and keeps the connection's user, if
    /// the credential is no longer valid. Requests are then decided as after [`AccessGate::log_in`].
    pub fn resume(&mut self, credential: Credential) -> bool {
        let table = self.access.table();
        if self.is_ended || self.access.user_of(&table, &credential).is_none() {
            return false;
        }
        (self.login, self.is_noted) = (Some(credential), true);
        self.resolve();
        true
    }
}
