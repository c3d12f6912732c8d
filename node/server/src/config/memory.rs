//! The value of the option `memory`, and its default: from the process's cgroups or the machine.

use kelp_admin::config::quantity::parse_bytes;
use kelp_command::system;

/// A smaller value is a size without its unit.
const BYTES_MIN: u64 = 1 << 20;

/// A cgroup also counts socket buffers and unwritten pages of files. They get this part of it.
const MARGIN_DIVISOR: u64 = 10;

/// Without a cgroup limit, the rest of the machine is for the page cache and other programs.
const MACHINE_DIVISOR: u64 = 4;

/// Parses a value; `None` for `auto`.
pub fn parse(text: &str) -> Result<Option<u64>, String> {
    if text == "auto" {
        return Ok(None);
    }
    match parse_bytes(text) {
        Ok(bytes) if bytes >= BYTES_MIN => Ok(Some(bytes)),
        Ok(_) => Err(format!(
            "'{text}' is less than 1 MiB; write it as in 512MiB"
        )),
        Err(error) => Err(error.to_string()),
    }
}

/// The ceiling for `auto` and where it comes from; `None` if the system reports no size.
pub fn automatic() -> Option<(u64, &'static str)> {
    ceiling(system::machine_bytes(), system::cgroup_limit_bytes())
}

fn ceiling(machine: Option<u64>, cgroup_limit: Option<u64>) -> Option<(u64, &'static str)> {
    // Version 1 shows no limit as a huge number.
    match cgroup_limit.filter(|limit| *limit < machine.unwrap_or(1 << 62)) {
        Some(limit) => Some((limit - limit / MARGIN_DIVISOR, "cgroup")),
        None => Some((machine? / MACHINE_DIVISOR, "machine")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_takes_most_of_its_cgroup_or_else_a_quarter_of_the_machine() {
        assert_eq!(ceiling(Some(8_000), Some(2_000)), Some((1_800, "cgroup")));
        assert_eq!(ceiling(None, Some(2_000)), Some((1_800, "cgroup")));
        for limit in [None, Some(9_223_372_036_854_771_712)] {
            assert_eq!(ceiling(Some(8_000), limit), Some((2_000, "machine")));
            assert_eq!(ceiling(None, limit), None);
        }
    }

    #[test]
    fn a_value_is_auto_or_a_size() {
        assert_eq!(parse("auto"), Ok(None));
        assert_eq!(parse("512MiB"), Ok(Some(512 << 20)));
        assert!(parse("512").unwrap_err().contains("512MiB"));
        assert!(parse("1Gbit").unwrap_err().contains("GiB"));
    }
}
