//! Checks the cluster and the user's rights before the restore, which may take long.

use std::time::Duration;

use futures_util::future::join_all;
use kelp_client::{ClientError, ClusterId, Condition, RequestOptions, Revision, ScanOptions};
use kelp_command::{Failure, refusal};
use kelp_redis::rdb::Selection;

use crate::base::connection::Target;

/// A scan may have to pass many deleted keys. A refusal comes before that.
const PROBE_TIME_MAX: Duration = Duration::from_secs(3);

/// No key has it, so a write under this condition changes nothing.
const UNUSED_REVISION: Revision = Revision::new(1 << 62);

/// Returns the id of the cluster. The rights are checked again with each key.
pub(super) async fn check(
    target: &Target,
    selection: &Selection,
    writes: bool,
) -> Result<ClusterId, Failure> {
    let (id, client) = (identify(target).await?, &target.client()?);
    let key = match &selection.prefix[..] {
        [] => b"kelp-undo",
        prefix => prefix,
    };
    let probe = async |database| {
        let request = RequestOptions {
            database,
            timeout: Some(PROBE_TIME_MAX),
            ..RequestOptions::default()
        };
        if writes {
            let never = Condition::Revision(UNUSED_REVISION);
            client.swap(key, never, Some(b""), &request).await?;
        }
        let mut scan = client.scan(ScanOptions {
            limit: Some(1),
            keys_only: true,
            request,
            ..ScanOptions::prefix(&selection.prefix)
        });
        scan.next_page().await.map(drop)
    };
    let databases = (0..=u8::MAX).filter(|own| selection.has_database(*own));
    for probed in join_all(databases.map(probe)).await {
        if let Err(ClientError::Refused { message, .. }) = probed
            && refusal::is_denial(&message)
        {
            let role = if writes { "write" } else { "read" };
            return Err(Failure::refused(message).hint(format!(
                "it needs the role {role} for all keys and databases, or --prefix and --database \
                 for those that the user has"
            )));
        }
    }
    Ok(id)
}

async fn identify(target: &Target) -> Result<ClusterId, Failure> {
    let mut found = Err(Failure::usage("no endpoint is given"));
    for endpoint in &target.endpoints {
        let connection = target.within(PROBE_TIME_MAX).connect(endpoint).await;
        found = connection.map(|own| own.hello().cluster);
        if found.is_ok() {
            break;
        }
    }
    found
}
