//! Listings over all shards, which must be ordered and complete whatever splits meanwhile.

use kelp_client::ScanOptions;

use super::router::Router;
use super::traffic::strings;

/// Lists the keys through any node, by KEYS or by a scan of the client port in several pages.
pub(super) async fn check(router: &mut Router) {
    let (node, mut expected) = (router.any_node(), router.board.notes().appended.clone());
    let listed = if router.rng.chance(500) {
        let reply = router.relay(node, &[&["KEYS", "append/*"]]).await;
        reply.ok().map(|reply| strings(&reply).unwrap_or_default())
    } else {
        expected.retain(|key| key.starts_with("append/string"));
        let (client, mut keys) = (router.board.client(node, &router.rng), Vec::new());
        let mut scan = client.scan(ScanOptions {
            keys_only: true,
            page_records_max: Some(12),
            ..ScanOptions::prefix("append/string")
        });
        let pages = async {
            while let Some(page) = scan.next_page().await.ok()? {
                keys.extend(
                    page.records
                        .into_iter()
                        .map(|entry| entry.key.escape_ascii().to_string()),
                );
            }
            Some(keys)
        };
        tokio::time::timeout(router.time_limit, pages)
            .await
            .ok()
            .flatten()
    };
    let Some(keys) = listed else { return };
    router.board.count("merged listings");
    if !keys.is_sorted_by(|first, second| first < second)
        || !expected.iter().all(|key| keys.contains(key))
    {
        router.board.fail(format!(
            "node {node} lists {keys:?}, but there are at least {expected:?}"
        ));
    }
}
