//! The file of an import. A regular file is read twice, so that damage is found before any write.

use std::fs::File;
use std::io::{self, BufReader, Seek, SeekFrom};
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};

use kelp_command::{Exit, Failure, files, terminal};

use crate::text::Unpacked;

const BUFFER_BYTES: usize = 64 << 10;

/// A file of any format, or standard input.
pub(crate) struct Opened {
    pub(super) path: PathBuf,
    pub(super) contents: Unpacked,
    /// The length of the contents, where it is known.
    pub(super) bytes: Option<u64>,
    /// A regular file, and where its contents start. The path may name another file by now.
    pub(super) start: Option<(File, u64)>,
}

impl Opened {
    pub(super) fn open(path: &Path) -> Result<Self, Failure> {
        let file = if path.as_os_str() == "-" {
            terminal::input()?
                .as_fd()
                .try_clone_to_owned()
                .map(File::from)
        } else {
            files::open(path)
        };
        let opened = file.and_then(|file| Self::of(path, file));
        opened.map_err(|error| Failure::file(Exit::Usage, path, &error))
    }

    /// Lets `check` read the contents, and returns them unread. A pipe is returned unchecked.
    pub(super) fn checked(
        mut self,
        check: impl FnOnce(Self) -> Result<(), Failure>,
    ) -> Result<Self, Failure> {
        let Some((mut file, offset)) = self.start.take() else {
            return Ok(self);
        };
        let path = self.path.clone();
        check(self)?;
        let opened = file
            .seek(SeekFrom::Start(offset))
            .and_then(|_| Self::of(&path, file));
        opened.map_err(|error| Failure::file(Exit::Usage, &path, &error))
    }

    pub(super) fn is_repeatable(&self) -> bool {
        self.start.is_some()
    }

    fn of(path: &Path, mut file: File) -> io::Result<Self> {
        let (metadata, mut start) = (file.metadata()?, None);
        if metadata.is_file() {
            start = Some((file.try_clone()?, file.stream_position()?));
        }
        let contents = Unpacked::open(Box::new(BufReader::with_capacity(BUFFER_BYTES, file)))?;
        let bytes = start
            .as_ref()
            .map(|(_, offset)| metadata.len().saturating_sub(*offset));
        Ok(Self {
            path: path.to_owned(),
            bytes: bytes.filter(|_| contents.is_as_saved),
            contents,
            start,
        })
    }
}
