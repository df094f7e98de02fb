//! A minimal FUSE server, whose whole file system is one file: the image of a shared disk.
//!
//! A test machine reaches the disk through a loop device on that file. So the server can simulate a
//! faulty storage path, by failing or holding back reads and writes. A loop device needs so few
//! kinds of requests that a FUSE library would take more code. The layouts are from `linux/fuse.h`.

use super::{PathControl, PathState};
use rustix::io::Errno;
use std::{
    fs::File,
    io::{self, Read, Write},
    os::unix::fs::FileExt,
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

// The opcodes of requests.
const FORGET: u32 = 2;
const GETATTR: u32 = 3;
const OPEN: u32 = 14;
const READ: u32 = 15;
const WRITE: u32 = 16;
const RELEASE: u32 = 18;
const FSYNC: u32 = 20;
const INIT: u32 = 26;
const INTERRUPT: u32 = 36;
const BATCH_FORGET: u32 = 42;

/// The major and the minor version of the protocol.
const VERSION: [u32; 2] = [7, 31];
/// A flag of `INIT`: a write may be longer than a page.
const BIG_WRITES: u32 = 1 << 5;
/// A flag of `OPEN` that turns the page cache off, because it would hide the writes of other
/// machines.
const DIRECT_IO: u32 = 1;

const WRITE_BYTES_MAX: u32 = 128 << 10;
const REQUEST_BYTES_MAX: usize = WRITE_BYTES_MAX as usize + 4096;
const REPLY_HEADER_BYTES: usize = 16;

// The offsets of fields in a request. The last three exist only in `READ` and `WRITE`.
const OPCODE_AT: usize = 4;
const ID_AT: usize = 8;
const OFFSET_AT: usize = 48;
const SIZE_AT: usize = 56;
const DATA_AT: usize = 80;

/// The server gives up if its connection is not mounted within this time.
const MOUNT_MAX: Duration = Duration::from_secs(60);
const MOUNT_POLL: Duration = Duration::from_millis(5);

/// Serves the image in a new thread, which ends with the file system.
pub(super) fn serve(connection: File, image: File, control: PathControl) -> io::Result<()> {
    let server =
        Arc::new(Server { connection, size_bytes: image.metadata()?.len(), image, control });
    thread::Builder::new().spawn(move || server.run())?;
    Ok(())
}

struct Server {
    connection: File,
    image: File,
    size_bytes: u64,
    control: PathControl,
}

impl Server {
    fn run(self: Arc<Self>) {
        let began = Instant::now();
        let mut buffer = vec![0; REQUEST_BYTES_MAX];
        loop {
            match (&self.connection).read(&mut buffer) {
                Ok(length) => self.dispatch(Request(buffer[..length].to_vec())),
                Err(error) => match Errno::from_io_error(&error) {
                    // The read was interrupted, or the request was withdrawn.
                    Some(Errno::INTR | Errno::NOENT) => {}
                    // The connection is not mounted yet.
                    Some(Errno::PERM) if began.elapsed() < MOUNT_MAX => thread::sleep(MOUNT_POLL),
                    _ => return,
                },
            }
        }
    }

    fn dispatch(self: &Arc<Self>, request: Request) {
        let state = *self.control.state();
        match request.opcode() {
            // These need no reply.
            FORGET | BATCH_FORGET | INTERRUPT => {}
            // A hanging request waits in a thread of its own. Other requests must still be
            // answered, or `losetup` would hang when it lists the devices.
            READ | WRITE | FSYNC if state == PathState::Hangs => {
                let server = Arc::clone(self);
                thread::spawn(move || server.answer(&request, server.control.state_after_hang()));
            }
            _ => self.answer(&request, state),
        }
    }

    fn answer(&self, request: &Request, state: PathState) {
        let (error, body) = match self.carry_out(request, state) {
            Ok(body) => (0, body),
            Err(errno) => (-errno.raw_os_error(), Vec::new()),
        };
        let length = u32::try_from(REPLY_HEADER_BYTES + body.len()).unwrap_or(u32::MAX);
        let id: [u8; 8] = request.field(ID_AT);
        let reply = [&length.to_ne_bytes()[..], &error.to_ne_bytes(), &id, &body].concat();
        let _is_unmounted = (&self.connection).write(&reply);
    }

    fn carry_out(&self, request: &Request, state: PathState) -> Result<Vec<u8>, Errno> {
        let offset = || u64::from_ne_bytes(request.field(OFFSET_AT));
        let size = || u32::from_ne_bytes(request.field(SIZE_AT));
        match request.opcode() {
            READ | WRITE | FSYNC if state != PathState::Works => Err(Errno::IO),
            READ => {
                let mut data = vec![0; size() as usize];
                let length = self.image.read_at(&mut data, offset()).or(Err(Errno::IO))?;
                data.truncate(length);
                Ok(data)
            }
            WRITE => {
                self.image.write_all_at(&request.0[DATA_AT..], offset()).or(Err(Errno::IO))?;
                Ok(encode(&[], &[size(), 0]))
            }
            // All machines read the image through one cache, so it needs no flush.
            FSYNC | RELEASE => Ok(Vec::new()),
            INIT => {
                let [major, minor] = VERSION;
                let readahead = 0;
                let background_limits = 0;
                let words =
                    [major, minor, readahead, BIG_WRITES, background_limits, WRITE_BYTES_MAX];
                Ok(encode(&[], &words))
            }
            GETATTR => {
                // This is `fuse_attr_out`. The cache timeout, the block count and all times are
                // zero.
                let inode = 1;
                let long_fields = [0, 0, inode, self.size_bytes, 0, 0, 0, 0];
                // It describes a regular file that belongs to root.
                let mode = 0o100_600;
                let links = 1;
                Ok(encode(&long_fields, &[0, 0, 0, mode, links, 0, 0, 0, 0, 0]))
            }
            // The reply has a file handle, which is not used, and the flags.
            OPEN => Ok(encode(&[0], &[DIRECT_IO, 0])),
            _ => Err(Errno::NOSYS),
        }
    }
}

/// A request as the kernel has sent it.
struct Request(Vec<u8>);

impl Request {
    fn opcode(&self) -> u32 {
        u32::from_ne_bytes(self.field(OPCODE_AT))
    }

    fn field<const BYTES: usize>(&self, at: usize) -> [u8; BYTES] {
        std::array::from_fn(|index| self.0[at + index])
    }
}

/// Encodes the body of a reply. All of them have 64-bit fields first, and then 32-bit fields.
fn encode(long: &[u64], short: &[u32]) -> Vec<u8> {
    let long = long.iter().flat_map(|field| field.to_ne_bytes());
    long.chain(short.iter().flat_map(|field| field.to_ne_bytes())).collect()
}
