//! A planted bug outside the product: a peer that acknowledges entries which it does not have.
//!
//! It sits between the mesh and the handler of one node. In alternating periods it acknowledges
//! appends with entries without delivering them. All other messages pass.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::{Buf, Bytes};
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, ready};
use kelp_raft::{HandleError, PeerBus, PeerClass, PeerHandler, PeerReply, PeerRequest};
use kelp_seams::{Clock, mutant};
use kelp_server::peer::PeerMesh;
use kelp_state::NodeId;

/// The faulty node: a voter in every cluster that has peers.
const LIAR: NodeId = NodeId::new(2);

/// The number of appends in each correct or faulty period.
const STRETCH: u64 = 64;

/// Kind of an append and the bytes of its parts, as drawn in `docs/formats/peer.md`, part 2.
const APPEND: u8 = 1;
const VOTE_BYTES: usize = 11;
const LOG_ID_BYTES: usize = 18;
const SUCCESS: u8 = 0;

/// Wraps `mesh` if the mutant is enabled and `node` is the faulty node.
pub(super) fn wrap(
    mesh: Arc<dyn PeerMesh>,
    node: NodeId,
    clock: &Arc<impl Clock>,
) -> Arc<dyn PeerMesh> {
    if mutant!("lying_peer") && node == LIAR {
        let clock = Arc::clone(clock) as Arc<dyn Clock>;
        return Arc::new(LyingMesh { mesh, clock });
    }
    mesh
}

struct LyingMesh {
    mesh: Arc<dyn PeerMesh>,
    clock: Arc<dyn Clock>,
}

impl PeerMesh for LyingMesh {
    fn bus(&self) -> Arc<dyn PeerBus> {
        self.mesh.bus()
    }

    fn serve(&self, handler: Arc<dyn PeerHandler>) {
        self.mesh.serve(Arc::new(Liar {
            handler,
            clock: Arc::clone(&self.clock),
            appends: AtomicU64::new(0),
        }));
    }
}

struct Liar {
    handler: Arc<dyn PeerHandler>,
    clock: Arc<dyn Clock>,
    /// Appends with entries so far.
    appends: AtomicU64,
}

impl PeerHandler for Liar {
    fn handle(
        &self,
        from: NodeId,
        class: PeerClass,
        request: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, HandleError>> {
        if brings_entries(&request) {
            let count = self.appends.fetch_add(1, Ordering::Relaxed);
            if count / STRETCH % 2 == 1 {
                let reply = PeerReply {
                    kind: APPEND,
                    wall: self.clock.wall(),
                    body: Bytes::from_static(&[SUCCESS]),
                };
                return ready(Ok(reply.encode())).boxed();
            }
        }
        self.handler.handle(from, class, request)
    }

    fn features(&self) -> u32 {
        self.handler.features()
    }
}

/// Whether a request is an append that is not only a heartbeat.
fn brings_entries(request: &Bytes) -> bool {
    let Ok(request) = PeerRequest::decode(request.clone()) else {
        return false;
    };
    request.kind == APPEND && entry_count(request.body).is_some_and(|count| count > 0)
}

fn entry_count(mut body: Bytes) -> Option<u32> {
    skip(&mut body, VOTE_BYTES)?;
    // The previous and the committed log id, each after a presence flag.
    for _ in 0..2 {
        if body.try_get_u8().ok()? == 1 {
            skip(&mut body, LOG_ID_BYTES)?;
        }
    }
    body.try_get_u32().ok()
}

fn skip(body: &mut Bytes, bytes: usize) -> Option<()> {
    (body.len() >= bytes).then(|| body.advance(bytes))
}
