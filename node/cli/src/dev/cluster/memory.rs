//! Divides the memory ceiling of a development cluster among its nodes.

use kelp_server::config::memory::{automatic, parse};

/// The value of `--memory` for each of `node_count` nodes. `None` if `KELP_MEMORY` is invalid or the
/// machine is unknown: the nodes then report that.
#[expect(
    clippy::disallowed_methods,
    reason = "the nodes inherit this option, so the command line reads it for them"
)]
pub(super) fn part_of_each(node_count: usize) -> Option<String> {
    let given = std::env::var("KELP_MEMORY").ok();
    divided(given.as_deref(), node_count)
}

fn divided(given: Option<&str>, node_count: usize) -> Option<String> {
    let given = given.filter(|text| !text.is_empty()).unwrap_or("auto");
    let total = parse(given).ok()?.or_else(|| Some(automatic()?.0))?;
    let mebibytes = (total >> 20) / node_count.max(1) as u64;
    Some(format!("{}MiB", mebibytes.max(1)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_nodes_together_get_the_ceiling() {
        assert_eq!(divided(Some("3GiB"), 5).as_deref(), Some("614MiB"));
        assert_eq!(divided(Some("lots"), 3), None);
        let third = (automatic().unwrap().0 >> 20) / 3;
        assert_eq!(divided(None, 3), Some(format!("{third}MiB")));
    }
}
