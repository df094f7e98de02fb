//! A second, small process that tells the cluster when the daemon has died.
//!
//! The daemon may be killed or crash while its machine keeps running. The other nodes would notice
//! that only after a timeout. So the daemon starts its own program a second time, as the
//! *companion*. That process just waits for a socket to be closed that only the daemon holds, which
//! happens when the daemon's last thread has ended. The companion then does two things:
//!
//! 1. It ends the *lease* in shared memory, which is the time until which local programs may act.
//! 2. It sends the *last will*: a datagram that the daemon has prepared, and that tells the other
//!    nodes that it has ended.
//!
//! Without a companion, the other nodes wait for the timeout, as if the machine had failed.

use cman_io::{inherited_fds, lease_page::LeaseEnder, signals};
use rustix::{
    io::retry_on_intr,
    net::{AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, recv, send, socketpair},
};
use std::{
    ffi::{CStr, OsStr},
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket},
    os::{fd::OwnedFd, unix::process::CommandExt},
    path::Path,
    process::{Command, ExitCode, Stdio},
    thread::sleep,
    time::Duration,
};

/// The first argument of the companion. The second one is the run directory.
const ARGUMENT: &str = "--companion";
/// What `ps` shows.
const NAME: &str = "cmand: companion";
/// The name in the kernel, by which `killall` finds a process.
const SHORT_NAME: &CStr = c"cman-companion";
/// The path of this program. It works even after an upgrade has replaced the file.
const SELF: &str = "/proc/self/exe";
/// More than the size of a will together with the addresses of all its receivers.
const MESSAGE_BYTES_MAX: usize = 4096;
/// A message to the companion has the addresses of the receivers, separated by spaces, then this
/// separator, and then the datagram.
const SEPARATOR: &[u8] = b"\n";
/// The will is sent after each of these pauses, because datagrams may be lost.
const PAUSES: [Duration; 3] =
    [Duration::ZERO, Duration::from_millis(10), Duration::from_millis(30)];

/// The daemon's end of the socket. The companion acts when this is closed.
#[derive(Debug)]
pub(crate) struct Companion(OwnedFd);

impl Companion {
    /// Starts the companion of this daemon, which must have created the shared memory for its lease
    /// in `run_dir`. This fails without `/proc`.
    pub(crate) fn start(run_dir: &Path) -> io::Result<Self> {
        // The companion must not keep descriptors open that the daemon has inherited.
        inherited_fds::keep_from_children()?;
        let (own, other) =
            socketpair(AddressFamily::UNIX, SocketType::SEQPACKET, SocketFlags::CLOEXEC, None)?;
        // The companion outlives the daemon, so nobody waits for it.
        let _child = Command::new(SELF)
            .arg0(NAME)
            .arg(ARGUMENT)
            .arg(run_dir)
            .env_clear()
            .current_dir("/")
            .process_group(0)
            .stdin(Stdio::from(other))
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()?;
        Ok(Self(own))
    }

    /// Replaces the last will. Link-local IPv6 addresses must include their scope.
    pub(crate) fn set_will(&self, datagram: &[u8], to: impl Iterator<Item = SocketAddr>) {
        let to: Vec<String> = to.map(|address| address.to_string()).collect();
        self.send(&[to.join(" ").as_bytes(), SEPARATOR, datagram].concat());
    }

    /// Withdraws the will, because the other nodes already know that this node is out of the
    /// cluster.
    pub(crate) fn forget_will(&self) {
        // This is a will without receivers.
        self.send(SEPARATOR);
    }

    fn send(&self, message: &[u8]) {
        // The caller must never block on another process. If the message is lost, the death of the
        // daemon is merely noticed later.
        if let Err(error) = send(&self.0, message, SendFlags::DONTWAIT | SendFlags::NOSIGNAL) {
            tracing::debug!(
                "cannot reach the process that reports crashes of this daemon: {error}"
            );
        }
    }
}

/// Runs as the companion if the arguments of this process say so. Returns `None` otherwise.
pub(crate) fn run_if_requested() -> Option<ExitCode> {
    let mut arguments = std::env::args_os().skip(1);
    let run_dir = arguments.next().filter(|first| first == ARGUMENT).and(arguments.next())?;
    Some(if run(&run_dir).is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn run(run_dir: &OsStr) -> io::Result<()> {
    signals::ignore_requests_to_end();
    // Otherwise `killall cmand` would find this process, too.
    rustix::thread::set_name(SHORT_NAME)?;
    let lease = LeaseEnder::open(Path::new(run_dir))?;

    let message = last_message()?;
    // Nodes that receive the will rely on the lease having ended, so that comes first.
    lease.end()?;
    send_will(&message)
}

/// Waits for the end of the daemon. Returns its last message.
fn last_message() -> io::Result<Vec<u8>> {
    let mut last = Vec::new();
    let mut buffer = vec![0; MESSAGE_BYTES_MAX];
    loop {
        match retry_on_intr(|| recv(rustix::stdio::stdin(), &mut *buffer, RecvFlags::empty()))? {
            // The daemon's end of the socket has been closed.
            (0, _) => return Ok(last),
            (size, _) => last = buffer.get(..size).unwrap_or_default().to_vec(),
        }
    }
}

fn send_will(message: &[u8]) -> io::Result<()> {
    let Some(end) = message.iter().position(|byte| SEPARATOR == [*byte]) else { return Ok(()) };
    let (to, datagram) = message.split_at(end);
    let to = String::from_utf8_lossy(to);
    let to: Vec<SocketAddr> = to.split(' ').filter_map(|address| address.parse().ok()).collect();
    let Some(first) = to.first() else { return Ok(()) };

    // The daemon may be started again at once, so its port must stay free. Port 0 lets the kernel
    // choose another one.
    let any: IpAddr =
        if first.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0))?;

    for pause in PAUSES {
        sleep(pause);
        for address in &to {
            // If this fails, another member may still be reachable.
            let _lost =
                socket.send_to(datagram.get(SEPARATOR.len()..).unwrap_or_default(), address);
        }
    }
    Ok(())
}
