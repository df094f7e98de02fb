//! Converts the fuzzer's inputs between two forms. `corpus unpack` writes the inputs from the
//! repository's text files into `fuzz/corpus`, where the fuzzer expects them. `corpus pack` does
//! the reverse.

use cman_fuzz::{TARGETS, corpus};
use std::{io, process::ExitCode};

fn main() -> io::Result<ExitCode> {
    let run = match std::env::args().nth(1).as_deref() {
        Some("unpack") => corpus::unpack,
        Some("pack") => corpus::pack,
        _ => {
            eprintln!("usage: corpus unpack|pack");
            return Ok(ExitCode::FAILURE);
        }
    };
    TARGETS.iter().try_for_each(run)?;
    Ok(ExitCode::SUCCESS)
}
