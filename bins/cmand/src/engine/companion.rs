//! A second, small process that reports the end of the daemon.
//!
//! The daemon may be killed or crash while its machine runs on. The other nodes would notice that
//! only after a token. So the daemon starts this program once more. The companion does nothing but
//! wait for the end of a socket that only the daemon holds: the kernel closes it when the last
//! thread has ended. Then the companion ends the published lease, and sends the last will of the
//! node. If the companion is missing, the other nodes notice the end as that of a machine.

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
const SHORT_NAME: &CStr = c"cman-companion";
/// This program, also after its file was replaced.
const SELF: &str = "/proc/self/exe";
/// More than a will with all its receivers.
const MESSAGE_BYTES_MAX: usize = 4096;
/// Between the addresses and the datagram of a will.
const SEPARATOR: &[u8] = b"\n";
/// The will is sent after each of these pauses, because datagrams may be lost.
const PAUSES: [Duration; 3] =
    [Duration::ZERO, Duration::from_millis(10), Duration::from_millis(30)];

/// The daemon's side. The companion acts when this is closed.
#[derive(Debug)]
pub(crate) struct Companion(OwnedFd);

impl Companion {
    /// Starts the companion of this daemon, which has published its lease page.
    ///
    /// # Errors
    /// The system refuses, for example because `/proc` is missing.
    pub(crate) fn start(run_dir: &Path) -> io::Result<Self> {
        // What this process inherited must not stay open after its end.
        inherited_fds::keep_from_children()?;
        let (own, other) =
            socketpair(AddressFamily::UNIX, SocketType::SEQPACKET, SocketFlags::CLOEXEC, None)?;
        // It is not waited for: it lives longer.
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

    /// Replaces the last will. Each address has its scope.
    pub(crate) fn set_will(&self, datagram: &[u8], to: impl Iterator<Item = SocketAddr>) {
        let to: Vec<String> = to.map(|address| address.to_string()).collect();
        self.send(&[to.join(" ").as_bytes(), SEPARATOR, datagram].concat());
    }

    /// The node has left or was removed, so nobody needs to learn of its end.
    pub(crate) fn forget_will(&self) {
        self.send(SEPARATOR);
    }

    fn send(&self, message: &[u8]) {
        // The engine never waits for another process. Without the companion the end of the daemon
        // is noticed later.
        if let Err(error) = send(&self.0, message, SendFlags::DONTWAIT | SendFlags::NOSIGNAL) {
            tracing::debug!(
                "cannot reach the process that reports crashes of this daemon: {error}"
            );
        }
    }
}

/// The companion itself, if this process is one.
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
    // Other nodes rely on the end of the lease.
    lease.end()?;
    report(&message)
}

/// Waits for the end of the daemon. Returns its last message.
fn last_message() -> io::Result<Vec<u8>> {
    let mut last = Vec::new();
    let mut buffer = vec![0; MESSAGE_BYTES_MAX];
    loop {
        match retry_on_intr(|| recv(rustix::stdio::stdin(), &mut *buffer, RecvFlags::empty()))? {
            (0, _) => return Ok(last),
            (size, _) => last = buffer.get(..size).unwrap_or_default().to_vec(),
        }
    }
}

/// Sends the last will.
fn report(message: &[u8]) -> io::Result<()> {
    let Some(end) = message.iter().position(|byte| SEPARATOR == [*byte]) else { return Ok(()) };
    let (to, datagram) = message.split_at(end);
    let to = String::from_utf8_lossy(to);
    let to: Vec<SocketAddr> = to.split(' ').filter_map(|address| address.parse().ok()).collect();
    let Some(first) = to.first() else { return Ok(()) };
    // Another port than that of the daemon, which may start again at once.
    let any: IpAddr =
        if first.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0))?;
    for pause in PAUSES {
        sleep(pause);
        for address in &to {
            // Another member may be reachable.
            let _lost = socket.send_to(datagram.get(1..).unwrap_or_default(), address);
        }
    }
    Ok(())
}
