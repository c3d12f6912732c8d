//! Reads past the data that Kelp has no type for. Nothing in the format states its own length.

use std::io::Read;

use super::decoder::{Decoder, RdbError, Result};

/// In the id of a key's metadata: its module allows a server to leave it out.
const FLAG_EXPENDABLE: u32 = 1;

impl<R: Read> Decoder<R> {
    /// Reads the id of a module type: nine letters of 6 bits, and a version of 10 bits.
    pub(super) fn module_name(&mut self) -> Result<String> {
        const LETTERS: &[u8; 64] =
            b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
        let id = self.length()?;
        Ok((0..9)
            .map(|index| char::from(LETTERS[((id >> (58 - 6 * index)) & 0x3F) as usize]))
            .collect())
    }

    /// Skips a module's tagged integers, floats, doubles and strings.
    pub(super) fn skip_module_data(&mut self) -> Result<()> {
        loop {
            match self.length()? {
                0 => return Ok(()),
                1 | 2 => _ = self.length()?,
                3 => _ = self.array::<4>()?,
                4 => _ = self.array::<8>()?,
                5 => _ = self.string()?,
                _ => return Err(RdbError::Malformed("module data")),
            }
        }
    }

    /// Skips what modules have attached to a key. Returns whether they all allow that.
    pub(super) fn skip_metadata(&mut self) -> Result<bool> {
        let mut is_expendable = true;
        for _ in 0..self.length()? {
            is_expendable &= u32::from_le_bytes(self.array()?) & FLAG_EXPENDABLE != 0;
            self.skip_module_data()?;
        }
        Ok(is_expendable)
    }

    /// Skips an array: its optional insert position, and each element's index, tag and value.
    pub(super) fn skip_array(&mut self) -> Result<()> {
        let count = self.length()?;
        match self.length()? {
            0 => {}
            1 => _ = self.length()?,
            _ => return Err(RdbError::Malformed("array")),
        }
        for _ in 0..count {
            match (self.length()?, self.length()?) {
                (_, 0 | 3) => _ = self.string()?,
                (_, 1 | 2) => _ = self.array::<8>()?,
                _ => return Err(RdbError::Malformed("array")),
            }
        }
        Ok(())
    }

    /// Skips each path with its fields and values.
    pub(super) fn skip_path_hash(&mut self) -> Result<()> {
        (0..self.length()?).try_for_each(|_| self.string().and_then(|_| self.skip_strings(2)))
    }

    /// Skips a script, its start and interval, its keys and its arguments.
    pub(super) fn skip_cron_job(&mut self) -> Result<()> {
        let _job = (self.string()?, self.array::<16>()?);
        self.skip_strings(1).and_then(|()| self.skip_strings(1))
    }

    /// Skips the name of a migration of slots, and their ranges.
    pub(super) fn skip_slot_import(&mut self) -> Result<()> {
        let _name = self.string()?;
        (0..self.length()?).try_for_each(|_| self.length().and_then(|_| self.length()).map(drop))
    }

    /// Skips a count, and `width` strings for each.
    fn skip_strings(&mut self, width: u64) -> Result<()> {
        (0..self.length()?.saturating_mul(width)).try_for_each(|_| self.string().map(drop))
    }
}
