//! Checks that the given endpoints are of one cluster. Two that were restored or recovered apart have
//! the same id, and each is healthy by its own report.

use std::time::Duration;

use futures_util::future::join_all;
use kelp_command::Failure;
use kelp_server::ports::services::administration::{AccessRequest, Related};
use kelp_state::Position;

use crate::access::request::call_once;
use crate::base::connection::Target;
use crate::base::output::printable;

/// The table shows a node that is slower.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(1);

/// Endpoints that do not answer are left out.
pub(super) async fn compare(target: &Target) -> Result<(), Failure> {
    if target.endpoints.len() < 2 {
        return Ok(());
    }
    let target = &target.within(ANSWER_TIME_MAX.min(target.timeout));
    let ask = async |endpoint: &String| {
        let bytes: Vec<u8> = call_once(target, endpoint, &AccessRequest::Position).await?;
        Some((endpoint.clone(), Position::decode(&bytes).ok()?))
    };
    let mut ends: Vec<_> = join_all(target.endpoints.iter().map(ask))
        .await
        .into_iter()
        .flatten()
        .collect();
    ends.sort_by_key(|(_, own)| std::cmp::Reverse(own.revision));
    for (at, (endpoint, own)) in ends.iter().enumerate() {
        let is_comparable =
            |(_, other): &&(_, Position)| other.cluster != own.cluster || other.shard == own.shard;
        let Some((furthest, other)) = ends[..at].iter().find(is_comparable) else {
            continue;
        };
        let has_same_epoch = own
            .epoch
            .zip(other.epoch)
            .is_some_and(|(own, other)| own.id == other.id);
        // A new node has nothing to compare yet.
        if other.cluster == own.cluster && (has_same_epoch || own.directories.is_empty()) {
            continue;
        }
        let request = AccessRequest::Relate {
            position: own.encode().into(),
        };
        if let Some(Related::Other(cause)) = call_once(target, furthest, &request).await {
            let text = format!(
                "{endpoint} and {furthest} are on different histories; of the second: {}",
                printable(&cause)
            );
            return Err(Failure::refused(text).hint(
                "they are two clusters; ask each alone, and stop the one that is not wanted",
            ));
        }
    }
    Ok(())
}
