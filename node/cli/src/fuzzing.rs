//! The fuzzing entry point for the shell's parsers, which must not panic or over-allocate.

/// Splits and quotes `bytes` as a line of the shell, and reads them as its history file.
pub fn shell_line(bytes: &[u8]) {
    kelp_command::words::check_any(bytes);
    crate::shell::history::check_any(bytes);
}
