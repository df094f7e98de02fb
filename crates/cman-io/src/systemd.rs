//! Sends notifications to systemd, in the protocol that sd_notify(3) describes.

use std::{
    env,
    ffi::OsStr,
    io,
    os::{
        linux::net::SocketAddrExt,
        unix::{
            ffi::OsStrExt,
            net::{SocketAddr, UnixDatagram},
        },
    },
    sync::mpsc::{Receiver, SyncSender, sync_channel},
    thread,
    time::Duration,
};

/// The largest number of notifications that wait for systemd. Later ones are dropped.
const QUEUE_MAX: usize = 64;
/// How long a daemon that ends waits for systemd to receive the last notifications.
const LAST_WAIT: Duration = Duration::from_millis(500);
/// Enough for sending a message.
const STACK_BYTES: usize = 128 << 10;

/// Has no effect if systemd did not start this process directly. Never waits for systemd: a thread
/// sends the notifications, because the socket blocks while process 1 does not read.
#[derive(Debug, Default)]
pub struct Systemd {
    sender: Option<Sender>,
}

/// The thread that sends the notifications.
#[derive(Debug)]
struct Sender {
    queue: SyncSender<String>,
    /// Disconnected when the thread has ended.
    ended: Receiver<()>,
}

impl Drop for Systemd {
    fn drop(&mut self) {
        if let Some(Sender { queue, ended }) = self.sender.take() {
            drop(queue);
            let _sent_or_late = ended.recv_timeout(LAST_WAIT);
        }
    }
}

impl Systemd {
    /// Connects to the socket that systemd has named in the environment, if there is one. Only a
    /// process that stays in the foreground should do so.
    ///
    /// # Errors
    /// Fails if the name is invalid, or if the process is short of resources.
    pub fn connect() -> io::Result<Self> {
        let Some(name) = env::var_os("NOTIFY_SOCKET") else { return Ok(Self::default()) };
        let (socket, address) = open_socket(&name)?;
        let sender = start_thread(move |text| {
            socket.send_to_addr(format!("{text}\n").as_bytes(), &address).map(drop)
        })?;
        Ok(Self { sender: Some(sender) })
    }

    /// The time within which systemd expects a ping, if its watchdog is enabled.
    #[must_use]
    pub fn watchdog(&self) -> Option<Duration> {
        self.sender.as_ref()?;
        let microseconds = env::var("WATCHDOG_USEC").ok()?;
        watchdog_limit(&microseconds, env::var("WATCHDOG_PID").ok().as_deref())
    }

    /// Says that the daemon has started.
    pub fn ready(&self) {
        self.notify("READY=1");
        self.status("Looking for the other nodes");
    }

    /// Sets the line that `systemctl status` shows.
    pub fn status(&self, text: &str) {
        self.notify(&format!("STATUS={text}"));
    }

    /// Says that the daemon has begun to stop.
    pub fn stopping(&self) {
        self.notify("STOPPING=1");
    }

    /// Says that the daemon is making progress.
    pub fn ping_watchdog(&self) {
        self.notify("WATCHDOG=1");
    }

    /// Asks for this much more time, if systemd is waiting for the daemon to stop.
    pub fn extend_timeout(&self, time: Duration) {
        let microseconds = u32::try_from(time.as_micros()).unwrap_or(u32::MAX);
        self.notify(&format!("EXTEND_TIMEOUT_USEC={microseconds}"));
    }

    fn notify(&self, assignment: &str) {
        if let Some(sender) = &self.sender {
            let _dropped = sender.queue.try_send(assignment.to_owned());
        }
    }
}

/// Interprets the variables `WATCHDOG_USEC` and `WATCHDOG_PID`. If the latter names another
/// process, then this one has only inherited them.
fn watchdog_limit(microseconds: &str, watched_pid: Option<&str>) -> Option<Duration> {
    if watched_pid.is_some_and(|pid| pid.parse() != Ok(std::process::id())) {
        return None;
    }
    microseconds.parse().ok().map(Duration::from_micros).filter(|limit| !limit.is_zero())
}

/// The socket is opened once and kept. Otherwise a daemon that is short of file descriptors could
/// not ping the watchdog, and systemd would kill it.
fn open_socket(name: &OsStr) -> io::Result<(UnixDatagram, SocketAddr)> {
    let address = match name.as_bytes().strip_prefix(b"@") {
        Some(abstract_name) => SocketAddr::from_abstract_name(abstract_name)?,
        None => SocketAddr::from_pathname(name)?,
    };
    Ok((UnixDatagram::unbound()?, address))
}

/// Starts a thread that sends each notification with `send`, until the queue is dropped.
fn start_thread(send: impl Fn(&str) -> io::Result<()> + Send + 'static) -> io::Result<Sender> {
    let (queue, notifications) = sync_channel::<String>(QUEUE_MAX);
    let (running, ended) = sync_channel(0);
    thread::Builder::new().name("cman-systemd".into()).stack_size(STACK_BYTES).spawn(
        move || {
            for text in notifications {
                let _lost = send(&text);
            }
            drop(running);
        },
    )?;
    Ok(Sender { queue, ended })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::ErrorKind;

    #[test]
    fn a_service_manager_that_does_not_read_does_not_block() {
        // Fill the manager's socket, so that the next send blocks.
        let (own, manager) = UnixDatagram::pair().unwrap();
        own.set_nonblocking(true).unwrap();
        let full = std::iter::repeat_with(|| own.send(b"X")).find_map(Result::err).unwrap();
        assert_eq!(full.kind(), ErrorKind::WouldBlock);
        own.set_nonblocking(false).unwrap();

        // Neither an overflowing queue nor the drop may block for good.
        let sender = start_thread(move |text| own.send(text.as_bytes()).map(drop)).unwrap();
        let systemd = Systemd { sender: Some(sender) };
        systemd.ready();
        for _ in 0..2 * QUEUE_MAX {
            systemd.ping_watchdog();
        }
        drop(systemd);

        // The queued notifications arrive once the manager reads.
        let mut buffer = [0; 64];
        let mut received = std::iter::repeat_with(|| {
            let length = manager.recv(&mut buffer).unwrap();
            String::from_utf8_lossy(&buffer[..length]).into_owned()
        });
        assert!(received.any(|text| text == "READY=1"));
        assert!(received.any(|text| text == "WATCHDOG=1"));
    }

    #[test]
    fn the_watchdog_applies_only_to_the_process_that_systemd_names() {
        let own_pid = std::process::id().to_string();
        let limit = Some(Duration::from_secs(30));
        assert_eq!(watchdog_limit("30000000", Some(&own_pid)), limit);
        assert_eq!(watchdog_limit("30000000", None), limit);
        assert_eq!(watchdog_limit("30000000", Some("0")), None);
        assert_eq!(watchdog_limit("0", Some(&own_pid)), None);
        assert_eq!(watchdog_limit("soon", Some(&own_pid)), None);
    }

    #[test]
    fn the_last_notification_is_sent_before_the_end() {
        let (own, manager) = UnixDatagram::pair().unwrap();
        let sender = start_thread(move |text| {
            thread::sleep(Duration::from_millis(20));
            own.send(text.as_bytes()).map(drop)
        });
        let systemd = Systemd { sender: Some(sender.unwrap()) };

        systemd.stopping();
        drop(systemd);

        manager.set_nonblocking(true).unwrap();
        let mut buffer = [0; 64];
        let length = manager.recv(&mut buffer).unwrap();
        assert_eq!(&buffer[..length], b"STOPPING=1");
    }
}
