//! The limit: a log that three processes replicate and sync, and nothing else.
//!
//! It has no state, no TLS, no checksums and no elections. The leader answers a write when it and one
//! follower have synced its bytes, and a read at once. Every reply is `+OK`.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::fs::File;
use std::io::{Read as _, Write as _};
use std::net::SocketAddr;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use anyhow::Result;
use bytes::{Buf as _, BytesMut};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, oneshot};
use tokio::task::{LocalSet, spawn_local};

use super::loads;
use crate::resp;

/// The file is written in advance and then reused, so that a sync changes no metadata.
const FILE_BYTES: usize = 16 << 20;
/// The most that a follower syncs at once.
const SYNC_BYTES_MAX: usize = 1 << 20;
/// Takes a pipeline in one read.
const INPUT_BYTES: usize = 64 << 10;

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// For clients, or for the leader if this node follows.
    address: SocketAddr,
    file: PathBuf,
    /// With followers, this node leads.
    followers: Vec<SocketAddr>,
}

/// Runs one node until it is killed.
pub(crate) fn run(options: &Options) -> Result<()> {
    let file = LogFile::create(&options.file)?;
    if options.followers.is_empty() {
        return follow(options.address, file);
    }
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_io()
        .build()?;
    LocalSet::new().block_on(&runtime, lead(options, file))
}

/// Syncs what arrives, and reports the number of bytes so far.
fn follow(address: SocketAddr, mut file: LogFile) -> Result<()> {
    let mut buffer = vec![0; SYNC_BYTES_MAX];
    for leader in std::net::TcpListener::bind(address)?.incoming() {
        let mut leader = leader?;
        leader.set_nodelay(true)?;
        while let Ok(length @ 1..) = leader.read(&mut buffer) {
            file.persist(&buffer[..length])?;
            leader.write_all(&file.synced_bytes.to_be_bytes())?;
        }
    }
    Ok(())
}

async fn lead(options: &Options, file: LogFile) -> Result<()> {
    let (leader, mut links) = (Rc::new(Leader::default()), Vec::new());
    for follower in &options.followers {
        let stream = TcpStream::connect(follower).await?;
        stream.set_nodelay(true)?;
        let (reports, link) = stream.into_split();
        spawn_local(Rc::clone(&leader).receive_reports(reports));
        links.push(link);
    }
    let listener = TcpListener::bind(options.address).await?;
    let mut replication = spawn_local(Rc::clone(&leader).replicate(links, file));
    loop {
        tokio::select! {
            client = listener.accept() => spawn_local(Rc::clone(&leader).serve(client?.0)),
            end = &mut replication => return end?,
        };
    }
}

#[derive(Default)]
struct Leader {
    log: RefCell<Log>,
    has_unsent: Notify,
}

impl Leader {
    async fn serve(self: Rc<Self>, mut client: TcpStream) -> Result<()> {
        client.set_nodelay(true)?;
        let reads = Vec::from_iter(loads::read_commands().map(str::as_bytes));
        let (mut input, mut replies) = (BytesMut::with_capacity(INPUT_BYTES), Vec::new());
        while client.read_buf(&mut input).await? > 0 {
            let mut has_write = false;
            while let Some(length) = resp::value_length(&input)? {
                let command = &input[..length];
                if !reads.contains(&resp::command_name(command)) {
                    self.log.borrow_mut().append(command);
                    has_write = true;
                }
                input.advance(length);
                replies.extend_from_slice(b"+OK\r\n");
            }
            if has_write {
                self.has_unsent.notify_one();
                let commit = self.log.borrow_mut().commit_of_end();
                commit.await?;
            }
            client.write_all(&replies).await?;
            replies.clear();
        }
        Ok(())
    }

    /// The leader syncs while the followers do, and does not wait for them before its next batch.
    async fn replicate(
        self: Rc<Self>,
        mut links: Vec<OwnedWriteHalf>,
        mut file: LogFile,
    ) -> Result<()> {
        loop {
            self.has_unsent.notified().await;
            // All requests that have arrived join this batch.
            tokio::task::yield_now().await;
            let batch = std::mem::take(&mut self.log.borrow_mut().unsent);
            if batch.is_empty() {
                continue;
            }
            for link in &mut links {
                link.write_all(&batch).await?;
            }
            file.persist(&batch)?;
            self.log.borrow_mut().leader_has_synced(file.synced_bytes);
        }
    }

    async fn receive_reports(self: Rc<Self>, reports: OwnedReadHalf) -> Result<()> {
        let mut reports = BufReader::new(reports);
        loop {
            let synced_bytes = reports.read_u64().await?;
            self.log.borrow_mut().follower_has_synced(synced_bytes);
        }
    }
}

/// Decides when a write is committed. A position is the number of bytes before it.
#[derive(Default)]
struct Log {
    unsent: Vec<u8>,
    end: u64,
    synced_on_leader: u64,
    synced_on_a_follower: u64,
    /// In the order of their positions.
    waiters: VecDeque<(u64, oneshot::Sender<()>)>,
}

impl Log {
    fn append(&mut self, command: &[u8]) {
        self.unsent.extend_from_slice(command);
        self.end += command.len() as u64;
    }

    fn commit_of_end(&mut self) -> oneshot::Receiver<()> {
        let (sender, commit) = oneshot::channel();
        self.waiters.push_back((self.end, sender));
        commit
    }

    fn leader_has_synced(&mut self, position: u64) {
        self.synced_on_leader = position;
        self.wake_committed();
    }

    fn follower_has_synced(&mut self, position: u64) {
        self.synced_on_a_follower = self.synced_on_a_follower.max(position);
        self.wake_committed();
    }

    fn wake_committed(&mut self) {
        let committed = self.synced_on_leader.min(self.synced_on_a_follower);
        while let Some((_, waiter)) = self.waiters.pop_front_if(|(end, _)| *end <= committed) {
            // Its client may have left.
            let _ = waiter.send(());
        }
    }
}

struct LogFile {
    file: File,
    synced_bytes: u64,
}

impl LogFile {
    fn create(path: &Path) -> Result<Self> {
        let mut file = File::create(path)?;
        file.write_all(&vec![0; FILE_BYTES])?;
        file.sync_all()?;
        Ok(Self {
            file,
            synced_bytes: 0,
        })
    }

    fn persist(&mut self, bytes: &[u8]) -> Result<()> {
        self.file
            .write_all_at(bytes, self.synced_bytes % FILE_BYTES as u64)?;
        self.file.sync_data()?;
        self.synced_bytes += bytes.len() as u64;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_commits_when_the_leader_and_a_follower_have_synced_it() {
        let mut log = Log::default();
        let [first, second] = [b"one", b"two"].map(|command| {
            log.append(command);
            log.commit_of_end()
        });
        let committed = || [!first.is_empty(), !second.is_empty()];
        log.leader_has_synced(3);
        assert_eq!(committed(), [false, false]);
        log.follower_has_synced(6);
        assert_eq!(committed(), [true, false]);
        log.follower_has_synced(3);
        log.leader_has_synced(6);
        assert_eq!(committed(), [true, true]);
    }
}
