//! Keeps a connection's login across its own change of the password of `default`.

use std::sync::Arc;

use bytes::Bytes;
use kelp_state::access::{Credential, UserId};

use super::AccessGate;

impl AccessGate {
    /// If the connection is `default` by a password or without one, ignores changes of the table
    /// until [`AccessGate::end_hold`], and returns the login to run after the change. The caller
    /// must serve nothing meanwhile.
    pub(crate) fn hold_default(
        &mut self,
        password: Bytes,
    ) -> Option<impl Future<Output = Option<Credential>> + use<>> {
        self.is_held = self.user().is_some_and(|user| user.id == UserId::DEFAULT)
            && !matches!(self.credential, Credential::Certificate { .. });
        let (access, peer) = (Arc::clone(&self.access), self.peer.clone());
        let login = async move { access.log_in(peer, "default".into(), password).await.ok() };
        self.is_held.then_some(login)
    }

    /// Takes the newest table, with `credential` if that is valid in it. Returns whether the user
    /// may have changed.
    pub(crate) fn end_hold(&mut self, credential: Option<Credential>) -> bool {
        self.is_held = false;
        credential.is_some_and(|credential| self.resume(credential)) || self.refresh()
    }
}
