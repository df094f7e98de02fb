//! What the command-line tools have in common: arguments, failures, output, files of
//! `NAME=VALUE`, and the interface of a fence agent.
#![forbid(unsafe_code)]

pub mod arguments;
pub mod assignments;
pub mod background_log;
mod failure;
pub mod fence_agent;

pub use failure::{FAILED, Failure};

use std::io::{self, Write};

/// Prints data on standard output, and flushes.
///
/// # Errors
/// Standard output is closed or full.
pub fn print(data: impl AsRef<[u8]>) -> io::Result<()> {
    let mut out = io::stdout().lock();
    out.write_all(data.as_ref())?;
    out.flush()
}

/// Prints a line on standard error. A failure is ignored, because there is nowhere left to report
/// it.
pub fn message(line: &str) {
    let _lost = writeln!(io::stderr().lock(), "{line}");
}
