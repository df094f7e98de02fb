//! A DNS resolver for the HTTP client that remembers the addresses of each server.
//!
//! The witness, which breaks ties in a cluster, may be stored in a bucket on an HTTP server. When
//! its partner dies, a node needs that bucket within seconds to keep quorum. But the name server
//! may have died together with the partner, and the C library would wait far longer than that for
//! it. So a connection uses the last known addresses, and they are refreshed in the background.

use super::stored_addresses;
use cman_io::watchdog::reset_test::state_dir;
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use std::{
    collections::BTreeMap,
    io,
    net::{SocketAddr, ToSocketAddrs},
    path::PathBuf,
    sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError},
};
use tokio::task::spawn_blocking;

/// The resolver that the whole process shares, so that the addresses survive when new access keys
/// require a new HTTP client.
pub(super) static SYSTEM: LazyLock<Addresses> = LazyLock::new(|| {
    Addresses::new(state_dir(), |host| Ok((host, 0).to_socket_addrs()?.collect()))
});

type Found = io::Result<Vec<SocketAddr>>;

/// A connection uses the last known addresses at once, and starts a look-up for the next one.
#[derive(Clone)]
pub(super) struct Addresses {
    look_up: Arc<dyn Fn(&str) -> Found + Send + Sync>,
    hosts: Arc<Mutex<BTreeMap<String, Host>>>,
    state_dir: PathBuf,
}

#[derive(Default)]
struct Host {
    addresses: Vec<SocketAddr>,
    /// Whether a look-up runs in the background, or is still storing its result.
    is_refreshing: bool,
}

impl Addresses {
    fn new(state_dir: PathBuf, look_up: impl Fn(&str) -> Found + Send + Sync + 'static) -> Self {
        Self { look_up: Arc::new(look_up), hosts: Arc::default(), state_dir }
    }

    fn hosts(&self) -> MutexGuard<'_, BTreeMap<String, Host>> {
        self.hosts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The addresses of a host. This waits for a look-up only if none are known. The look-up
    /// continues if the caller times out, so that a later caller gets its result.
    async fn of(self, name: String) -> Found {
        let (known, was_refreshing) = {
            let mut hosts = self.hosts();
            let host = hosts.entry(name.clone()).or_default();
            let was_refreshing = host.is_refreshing;
            // If addresses are known, this call starts a refresh below, unless one is running. The
            // flag is set here, under the lock, so that only one caller does so.
            host.is_refreshing |= !host.addresses.is_empty();
            (host.addresses.clone(), was_refreshing)
        };
        if known.is_empty() {
            return spawn_blocking(move || {
                self.refresh(&name).or_else(|error| self.recall(&name, error))
            })
            .await?;
        }

        // The addresses are also stored in a file, for the next boot. Only this background look-up
        // writes it, because a disk may hang, and no connection must wait for that.
        if !was_refreshing {
            spawn_blocking(move || self.refresh_and_store(&name));
        }
        Ok(known)
    }

    fn refresh(&self, name: &str) -> Found {
        let found = (self.look_up)(name);
        let mut hosts = self.hosts();
        let host = hosts.entry(name.to_owned()).or_default();
        found.inspect(|addresses| host.addresses.clone_from(addresses))
    }

    fn refresh_and_store(&self, name: &str) {
        if let Ok(addresses) = self.refresh(name) {
            stored_addresses::update(&self.state_dir, name, &addresses);
        }
        self.hosts().entry(name.to_owned()).or_default().is_refreshing = false;
    }

    /// Falls back on the addresses that an earlier process has stored, after the first look-up has
    /// failed with `error`.
    fn recall(&self, name: &str, error: io::Error) -> Found {
        let stored = stored_addresses::read(&self.state_dir, name);
        if stored.is_empty() {
            return Err(error);
        }
        self.hosts().entry(name.to_owned()).or_default().addresses.clone_from(&stored);
        Ok(stored)
    }
}

impl Resolve for Addresses {
    fn resolve(&self, name: Name) -> Resolving {
        let found = self.clone().of(name.as_str().to_owned());
        Box::pin(async move { Ok(Box::new(found.await?.into_iter()) as Addrs) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{
        sync::mpsc::sync_channel,
        time::{Duration, Instant},
    };
    use tokio::{runtime::Builder, time::timeout};

    #[test]
    fn a_name_server_that_is_late_or_fails_delays_only_the_first_connection() {
        let runtime = Builder::new_current_thread().enable_time().build().unwrap();
        // Each look-up blocks until the test sends it a result.
        let (result_sender, result_receiver) = sync_channel::<Found>(0);
        let result_receiver = Mutex::new(result_receiver);
        let state_dir = tempfile::tempdir().unwrap();
        let addresses = Addresses::new(state_dir.path().into(), move |_| {
            result_receiver.lock().unwrap().recv().map_err(io::Error::other)?
        });

        // Returns the addresses if they are available without waiting.
        let connect = || {
            let found = async { timeout(Duration::ZERO, addresses.clone().of("nas".into())).await };
            runtime.block_on(found).ok().map(Result::unwrap)
        };
        // Lets the name server answer the pending look-up, and waits until that has taken effect.
        let finish_look_up = |found| {
            result_sender.send(found).unwrap();
            let end = Instant::now() + Duration::from_secs(60);
            let is_busy = |host: &Host| host.is_refreshing || host.addresses.is_empty();
            while is_busy(&addresses.hosts()["nas"]) && Instant::now() < end {
                std::thread::yield_now();
            }
        };
        let at = |last_octet| vec![SocketAddr::from(([127, 0, 0, last_octet], 0))];

        // Only the first connection has to wait.
        assert_eq!(connect(), None);
        finish_look_up(Ok(at(1)));
        assert_eq!((connect(), connect()), (Some(at(1)), Some(at(1))));

        // A failed look-up keeps the old address, and a successful one replaces it.
        finish_look_up(Err(io::ErrorKind::TimedOut.into()));
        assert_eq!(connect(), Some(at(1)));
        finish_look_up(Ok(at(2)));
        assert_eq!(connect(), Some(at(2)));
    }

    /// A new process whose first look-up fails uses the addresses that an earlier one has stored
    /// (CF-17).
    #[test]
    fn the_server_is_found_after_a_boot_without_a_name_server() {
        let state_dir = tempfile::tempdir().unwrap();
        let server = SocketAddr::from(([127, 0, 0, 1], 0));
        let after_boot = || {
            let runtime = Builder::new_current_thread().build().unwrap();
            let no_answer = |_: &str| Err(io::ErrorKind::TimedOut.into());
            runtime.block_on(Addresses::new(state_dir.path().into(), no_answer).of("nas".into()))
        };
        // Nothing is stored yet.
        after_boot().unwrap_err();

        Addresses::new(state_dir.path().into(), move |_| Ok(vec![server])).refresh_and_store("nas");
        assert_eq!(after_boot().unwrap(), [server]);
    }
}
