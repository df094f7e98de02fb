//! Sends notifications to systemd.

use sd_notify::NotifyState;
use std::{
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
/// Enough for a message and a log line.
const STACK_BYTES: usize = 128 << 10;

/// Has no effect if systemd did not start this process directly. Never waits for systemd: a thread
/// sends the notifications, because the socket blocks while process 1 does not read.
#[derive(Debug)]
pub(crate) struct Systemd {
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
    /// systemd expects notifications only from a process that stays in the foreground.
    pub(crate) fn new(foreground: bool) -> Self {
        let Some(name) = std::env::var_os("NOTIFY_SOCKET").filter(|_| foreground) else {
            return Self { sender: None };
        };
        let sender = open_socket(&name).and_then(|(socket, address)| {
            start_thread(move |text| {
                socket.send_to_addr(format!("{text}\n").as_bytes(), &address).map(drop)
            })
        });
        if let Err(error) = &sender {
            tracing::warn!("cannot notify systemd: {error}");
        }
        Self { sender: sender.ok() }
    }

    /// The time within which systemd expects a ping, if its watchdog is enabled.
    pub(crate) fn watchdog(&self) -> Option<Duration> {
        sd_notify::watchdog_enabled().filter(|limit| self.sender.is_some() && !limit.is_zero())
    }

    pub(crate) fn ready(&self) {
        self.notify(&NotifyState::Ready);
        self.status("Looking for the other nodes");
    }

    /// The line that `systemctl status` shows.
    pub(crate) fn status(&self, text: &str) {
        self.notify(&NotifyState::Status(text));
    }

    pub(crate) fn stopping(&self) {
        self.notify(&NotifyState::Stopping);
    }

    pub(crate) fn ping_watchdog(&self) {
        self.notify(&NotifyState::Watchdog);
    }

    /// Asks for this much more time, if systemd is waiting for the daemon to stop.
    pub(crate) fn extend_timeout(&self, time: Duration) {
        let microseconds = u32::try_from(time.as_micros()).unwrap_or(u32::MAX);
        self.notify(&NotifyState::ExtendTimeoutUsec(microseconds));
    }

    fn notify(&self, state: &NotifyState<'_>) {
        if let Some(sender) = &self.sender {
            let _dropped = sender.queue.try_send(state.to_string());
        }
    }
}

/// `sd_notify` would open a socket for each notification. While the daemon is short of file
/// descriptors, systemd would then miss the pings of its watchdog, and kill it.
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
                if let Err(error) = send(&text) {
                    tracing::debug!("systemd does not receive notifications: {error}");
                }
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
        let (own, manager) = UnixDatagram::pair().unwrap();
        own.set_nonblocking(true).unwrap();
        let full = std::iter::repeat_with(|| own.send(b"X")).find_map(Result::err).unwrap();
        assert_eq!(full.kind(), ErrorKind::WouldBlock);
        own.set_nonblocking(false).unwrap();
        let sender = start_thread(move |text| own.send(text.as_bytes()).map(drop)).unwrap();
        let systemd = Systemd { sender: Some(sender) };
        systemd.ready();
        for _ in 0..2 * QUEUE_MAX {
            systemd.ping_watchdog();
        }
        drop(systemd);
        let mut buffer = [0; 64];
        let mut received = std::iter::repeat_with(|| {
            let length = manager.recv(&mut buffer).unwrap();
            String::from_utf8_lossy(&buffer[..length]).into_owned()
        });
        assert!(received.any(|text| text == "READY=1"));
        assert!(received.any(|text| text == "WATCHDOG=1"));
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
