//! Reads and writes a block device directly, without the page cache.
//!
//! A thread in `pread` or `pwrite` cannot be killed while the disk hangs, so its process would
//! delay the shutdown of the machine. This module therefore uses io_uring. With that, the process
//! can end, and the kernel keeps the unfinished request together with the lock of the file. The
//! plain calls are the fallback for kernels that refuse io_uring.

use crate::trusted_path::Pinned;
use io_uring::{IoUring, opcode, types::Fd};
use rustix::{
    fs::{FlockOperation, Mode, OFlags, flock},
    io::retry_on_intr,
};
use std::{
    fmt,
    fs::{self, File},
    io::{self, ErrorKind, Seek, SeekFrom},
    os::{
        fd::AsRawFd,
        unix::fs::{FileExt, FileTypeExt, MetadataExt},
    },
    path::Path,
};

/// Buffers, offsets and lengths are multiples of this, which suits sectors up to that size.
const ALIGNMENT: usize = 4096;

/// An open block device.
pub struct DirectDisk {
    file: File,
    number: u64,
    ring: Option<IoUring>,
}

impl fmt::Debug for DirectDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DirectDisk").field("file", &self.file).finish_non_exhaustive()
    }
}

#[derive(Clone, Copy)]
enum Direction {
    Read,
    Write,
}

/// The number of the block device at this path. It opens nothing, because opening another device,
/// such as a watchdog, has effects.
///
/// # Errors
/// The path names no block device.
pub fn device_number(path: &Path) -> io::Result<u64> {
    block_device_number(&Pinned::open(path)?)
}

fn block_device_number(device: &Pinned) -> io::Result<u64> {
    let metadata = fs::metadata(device.path())?;
    if !metadata.file_type().is_block_device() {
        return Err(io::Error::other("it is not a block device"));
    }
    Ok(metadata.rdev())
}

impl DirectDisk {
    /// Opens a device. Each write returns when it is durable.
    ///
    /// # Errors
    /// The path names no block device, or it cannot be opened for writing.
    pub fn open(path: &Path) -> io::Result<Self> {
        Self::open_with(path, OFlags::RDWR | OFlags::DSYNC)
    }

    /// Opens a device only for reading, so that udev does not examine it again when it is closed.
    ///
    /// # Errors
    /// The path names no block device, or it cannot be opened.
    pub fn open_for_reading(path: &Path) -> io::Result<Self> {
        Self::open_with(path, OFlags::RDONLY)
    }

    fn open_with(path: &Path, access: OFlags) -> io::Result<Self> {
        let device = Pinned::open(path)?;
        let number = block_device_number(&device)?;
        let flags = access | OFlags::DIRECT | OFlags::CLOEXEC;
        let file = File::from(rustix::fs::open(device.path(), flags, Mode::empty())?);
        // The operations `Read` and `Write` need Linux 5.6. This feature flag came with the same
        // release, so it shows whether they exist.
        let ring = IoUring::new(1).ok().filter(|ring| ring.params().is_feature_rw_cur_pos());
        Ok(Self { file, number, ring })
    }

    /// The number of the device.
    #[must_use]
    pub const fn number(&self) -> u64 {
        self.number
    }

    /// The size in bytes.
    ///
    /// # Errors
    /// The device is gone.
    pub fn size(&mut self) -> io::Result<u64> {
        self.file.seek(SeekFrom::End(0))
    }

    /// Runs `work` while no other user of this device file has its lock.
    ///
    /// # Errors
    /// The lock cannot be taken or released.
    pub fn locked<T>(&mut self, work: impl FnOnce(&mut Self) -> T) -> io::Result<T> {
        retry_on_intr(|| flock(&self.file, FlockOperation::LockExclusive))?;
        let result = work(self);
        flock(&self.file, FlockOperation::Unlock)?;
        Ok(result)
    }

    /// Reads from the beginning of the device.
    ///
    /// # Errors
    /// The device fails, or is shorter.
    pub fn read_start(&mut self, length: usize) -> io::Result<Vec<u8>> {
        let mut memory = vec![0; length + ALIGNMENT];
        let buffer = aligned(&mut memory, length);
        self.transfer(Direction::Read, 0, buffer)?;
        Ok(buffer.to_vec())
    }

    /// Writes at an offset.
    ///
    /// # Errors
    /// The device fails, or is shorter. Any part of the bytes may have been written.
    pub fn write(&mut self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let mut memory = vec![0; bytes.len() + ALIGNMENT];
        let buffer = aligned(&mut memory, bytes.len());
        buffer.copy_from_slice(bytes);
        self.transfer(Direction::Write, offset, buffer)
    }

    fn transfer(&mut self, direction: Direction, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        let mut done = 0;
        while let Some(rest) = buffer.get_mut(done..).filter(|rest| !rest.is_empty()) {
            let offset = offset + done as u64;
            let count = match (&mut self.ring, direction) {
                (Some(ring), _) => transfer_by_ring(ring, &self.file, direction, offset, rest),
                (None, Direction::Read) => self.file.read_at(rest, offset),
                (None, Direction::Write) => self.file.write_at(rest, offset),
            };
            match count {
                Ok(0) => return Err(io::Error::new(ErrorKind::UnexpectedEof, "it is too small")),
                Ok(count) => done += count,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

/// Returns `length` bytes of `memory` that start at an aligned address. `memory` must have
/// [`ALIGNMENT`] bytes to spare.
fn aligned(memory: &mut [u8], length: usize) -> &mut [u8] {
    let start = memory.as_ptr().addr().wrapping_neg() % ALIGNMENT;
    &mut memory[start..start + length]
}

fn transfer_by_ring(
    ring: &mut IoUring,
    file: &File,
    direction: Direction,
    offset: u64,
    buffer: &mut [u8],
) -> io::Result<usize> {
    let fd = Fd(file.as_raw_fd());
    let length = buffer.len().try_into().map_err(io::Error::other)?;
    let request = match direction {
        Direction::Read => {
            opcode::Read::new(fd, buffer.as_mut_ptr(), length).offset(offset).build()
        }
        Direction::Write => opcode::Write::new(fd, buffer.as_ptr(), length).offset(offset).build(),
    };

    // SAFETY: needed because the kernel uses the buffer after this call. The loop below ends only
    // with the completion of the request, so the buffer and the file outlive it.
    unsafe { ring.submission().push(&request) }.map_err(io::Error::other)?;
    loop {
        // A signal or a lack of memory fails this call, and the request stays in the ring.
        if ring.submit_and_wait(1).is_err() {
            std::thread::sleep(std::time::Duration::from_millis(1));
        }
        if let Some(result) = ring.completion().next().map(|entry| entry.result()) {
            return usize::try_from(result).map_err(|_| io::Error::from_raw_os_error(-result));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_kinds_of_calls_transfer_the_same_bytes() {
        for ring in [IoUring::new(1).ok(), None] {
            let mut disk = DirectDisk { file: tempfile::tempfile().unwrap(), number: 0, ring };
            disk.locked(|disk| disk.write(4096, &[7; 4096])).unwrap().unwrap();
            assert_eq!(disk.size().unwrap(), 8192);
            assert_eq!(disk.read_start(8192).unwrap(), [[0; 4096], [7; 4096]].concat());
            assert_eq!(disk.read_start(12_288).unwrap_err().kind(), ErrorKind::UnexpectedEof);
        }
    }

    #[test]
    fn only_a_block_device_is_opened() {
        for path in ["/dev/null", "/"] {
            let error = DirectDisk::open(Path::new(path)).unwrap_err();
            assert_eq!(error.to_string(), "it is not a block device");
        }
    }
}
