//! Files in memory that serve as the streams of a program. Unlike pipes, they never block either
//! side, and unlike other files, they work on a full disk.

use super::Output;
use rustix::fs::{MemfdFlags, SealFlags, fcntl_add_seals, memfd_create};
use std::{
    fs::File,
    io::{self, Read, Seek, Write},
    process::Stdio,
};

/// How much a program may write to an [`OutputFile`]. Further writes fail.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// Creates a file with this content, for the standard input of a program. A pipe would block the
/// writer if the program does not read a long input.
pub fn input_file(content: impl AsRef<[u8]>) -> io::Result<File> {
    let mut file = File::from(memfd_create("input", MemfdFlags::CLOEXEC)?);
    file.write_all(content.as_ref())?;
    file.rewind()?;
    Ok(file)
}

/// A file of up to 1 MiB for the output of a program. A process that the program leaves behind can
/// go on writing to it, whereas a closed pipe would kill that process.
#[derive(Debug)]
pub struct OutputFile(File);

impl OutputFile {
    /// Creates a file to which nothing has been written.
    pub fn new() -> io::Result<Self> {
        let flags = MemfdFlags::CLOEXEC | MemfdFlags::ALLOW_SEALING;
        let file = File::from(memfd_create("output", flags)?);
        // The file gets its full size now, and is sealed against growing, which limits the output.
        file.set_len(FILE_BYTES_MAX)?;
        fcntl_add_seals(&file, SealFlags::GROW)?;
        Ok(Self(file))
    }

    /// The file as a stream of a command.
    pub fn stream(&self) -> io::Result<Stdio> {
        self.0.try_clone().map(Stdio::from)
    }

    /// Reads the first `bytes_max` bytes of what has been written.
    pub fn read(mut self, bytes_max: usize) -> io::Result<Output> {
        // The program has shared this file's position, which therefore shows how much it wrote.
        let written = self.0.stream_position()?;
        self.0.rewind()?;
        let mut bytes = Vec::new();
        self.0.take(written.min(bytes_max as u64)).read_to_end(&mut bytes)?;
        Ok(Output { bytes, is_cut: written > bytes_max as u64 })
    }
}
