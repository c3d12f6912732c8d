//! What `sim alerts` does to other processes. It works only on Linux (docs/adr/0072).

use anyhow::Result;

pub(crate) fn descriptor_count(pid: u32) -> Result<usize> {
    Ok(std::fs::read_dir(format!("/proc/{pid}/fd"))?.count())
}

#[cfg(target_os = "linux")]
pub(crate) fn limit_descriptors(pid: u32, count: u64) -> Result<()> {
    use anyhow::Context as _;
    use rustix::process::{Pid, Resource, Rlimit, prlimit};

    let limit = Rlimit {
        current: Some(count),
        maximum: Some(count),
    };
    let pid = Pid::from_raw(i32::try_from(pid)?).context("no process has the number 0")?;
    prlimit(Some(pid), Resource::Nofile, limit)?;
    Ok(())
}

#[cfg(not(target_os = "linux"))]
pub(crate) fn limit_descriptors(_: u32, _: u64) -> Result<()> {
    anyhow::bail!("only Linux can change the limits of another process")
}
