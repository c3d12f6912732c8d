//! Measures raw system calls: the baseline for synced writes, and ways to read blocks.

use std::fs::{File, OpenOptions};
use std::os::fd::AsRawFd;
use std::os::unix::fs::FileExt;

use anyhow::{Context as _, Result, ensure};
use io_uring::squeue::Flags;
use io_uring::types::{Fd, FsyncFlags};
use io_uring::{IoUring, opcode};
use kelp_seams::{Rng, SeededRng};
use memmap2::Mmap;

use crate::rounds::{medians, rate};

/// A write-ahead log file.
const LOG_BYTES: u64 = 64 << 20;
/// A small write, including log overhead.
const RECORD: [u8; 224] = [7; 224];
const SYNCS: u64 = 2_000;

/// Tables in the page cache, read in blocks of LZ4-compressed size.
const TABLES_BYTES: u64 = 512 << 20;
const BLOCK_BYTES: usize = 2_800;
const READS: u64 = 400_000;

type Way = fn(&File) -> Result<f64>;

const WAYS: [(&str, Way); 5] = [
    ("pwrite, fdatasync", write_and_sync),
    ("the same, linked in io_uring", write_and_sync_in_ring),
    ("read a block: pread", read_by_call),
    ("read a block: mmap", read_mapped),
    ("read a block: io_uring", read_in_ring),
];

/// Prints the median rate of each way.
pub fn compare(rounds: u64) -> Result<()> {
    let log = tempfile::tempfile_in(".")?;
    log.write_all_at(&vec![0; usize::try_from(LOG_BYTES)?], 0)?;
    log.sync_all()?;
    let directory = tempfile::tempdir_in(".")?;
    let path = directory.path().join("tables");
    let mut open = OpenOptions::new();
    let tables = open
        .create(true)
        .truncate(true)
        .read(true)
        .write(true)
        .open(path)?;
    let mut bytes = vec![0; 1 << 20];
    for offset in (0..TABLES_BYTES).step_by(bytes.len()) {
        SeededRng::new(offset).fill(&mut bytes);
        tables.write_all_at(&bytes, offset)?;
    }
    let rates = medians(&WAYS, rounds, |&(name, way), _| {
        let is_read = name.starts_with("read");
        way(if is_read { &tables } else { &log }).context(name)
    })?;
    println!("| call | a second |\n|---|---:|");
    for ((name, _), rate) in WAYS.into_iter().zip(rates) {
        println!("| {name} | {rate:.0} |");
    }
    Ok(())
}

fn write_and_sync(log: &File) -> Result<f64> {
    rate(SYNCS, || {
        for number in 0..SYNCS {
            log.write_all_at(&RECORD, number * RECORD.len() as u64)?;
            log.sync_data()?;
        }
        Ok(())
    })
}

fn write_and_sync_in_ring(log: &File) -> Result<f64> {
    let mut ring = IoUring::new(2)?;
    let file = Fd(log.as_raw_fd());
    rate(SYNCS, || {
        for number in 0..SYNCS {
            let write = opcode::Write::new(file, RECORD.as_ptr(), RECORD.len() as u32);
            let write = write.offset(number * RECORD.len() as u64).build();
            let sync = opcode::Fsync::new(file).flags(FsyncFlags::DATASYNC).build();
            // SAFETY: the record is static, and the file is open until both have completed.
            unsafe {
                ring.submission().push(&write.flags(Flags::IO_LINK))?;
                ring.submission().push(&sync)?;
            }
            ring.submit_and_wait(2)?;
            ensure!(
                ring.completion().all(|done| done.result() >= 0),
                "a call failed"
            );
        }
        Ok(())
    })
}

/// Random unaligned offsets, like those of table blocks.
fn offsets() -> impl Iterator<Item = u64> {
    let rng = SeededRng::new(1);
    let last = TABLES_BYTES - BLOCK_BYTES as u64;
    (0..READS).map(move |_| rng.next_u64() % last)
}

/// Every variant copies the block into its own buffer, as for decompression.
fn read_by_call(tables: &File) -> Result<f64> {
    let mut block = vec![0; BLOCK_BYTES];
    rate(READS, || {
        offsets().try_for_each(|offset| Ok(tables.read_exact_at(&mut block, offset)?))
    })
}

fn read_mapped(tables: &File) -> Result<f64> {
    // SAFETY: the file is private to this process and is no longer written.
    let mapped = unsafe { Mmap::map(tables)? };
    let mut block = vec![0; BLOCK_BYTES];
    rate(READS, || {
        for offset in offsets() {
            let start = usize::try_from(offset)?;
            block.copy_from_slice(&mapped[start..start + BLOCK_BYTES]);
            std::hint::black_box(&block);
        }
        Ok(())
    })
}

fn read_in_ring(tables: &File) -> Result<f64> {
    let mut ring = IoUring::new(2)?;
    let file = Fd(tables.as_raw_fd());
    let mut block = vec![0; BLOCK_BYTES];
    rate(READS, || {
        for offset in offsets() {
            let read = opcode::Read::new(file, block.as_mut_ptr(), BLOCK_BYTES as u32);
            // SAFETY: the block outlives the read and is not accessed during it.
            unsafe { ring.submission().push(&read.offset(offset).build())? };
            ring.submit_and_wait(1)?;
            ensure!(
                ring.completion().all(|done| done.result() >= 0),
                "a read failed"
            );
        }
        Ok(())
    })
}
