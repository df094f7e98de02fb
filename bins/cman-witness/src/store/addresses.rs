//! Remembers the addresses of servers. A name server may die together with the other node, and the
//! C library then waits longer for it than a vote lasts.

use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use std::{
    collections::BTreeMap,
    io,
    net::{SocketAddr, ToSocketAddrs},
    sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError},
};
use tokio::task::spawn_blocking;

/// One for the process, so that the addresses outlast a change of the keys.
pub(super) static SYSTEM: LazyLock<Addresses> =
    LazyLock::new(|| Addresses::new(|host| Ok((host, 0).to_socket_addrs()?.collect())));

type Found = io::Result<Vec<SocketAddr>>;

/// A connection uses the last known addresses at once, and starts a look-up for the next one.
#[derive(Clone)]
pub(super) struct Addresses {
    look_up: Arc<dyn Fn(&str) -> Found + Send + Sync>,
    hosts: Arc<Mutex<BTreeMap<String, Host>>>,
}

#[derive(Default)]
struct Host {
    addresses: Vec<SocketAddr>,
    is_refreshing: bool,
}

impl Addresses {
    fn new(look_up: impl Fn(&str) -> Found + Send + Sync + 'static) -> Self {
        Self { look_up: Arc::new(look_up), hosts: Arc::default() }
    }

    fn hosts(&self) -> MutexGuard<'_, BTreeMap<String, Host>> {
        self.hosts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A look-up goes on when its request has timed out, so a later request gets the result.
    async fn of(self, name: String) -> Found {
        let (known, was_refreshing) = {
            let mut hosts = self.hosts();
            let host = hosts.entry(name.clone()).or_default();
            (host.addresses.clone(), std::mem::replace(&mut host.is_refreshing, true))
        };
        let refresh = move || self.refresh(name);
        if known.is_empty() {
            return spawn_blocking(refresh).await?;
        }
        if !was_refreshing {
            spawn_blocking(refresh);
        }
        Ok(known)
    }

    fn refresh(&self, name: String) -> Found {
        let found = (self.look_up)(&name);
        let mut hosts = self.hosts();
        let host = hosts.entry(name).or_default();
        host.is_refreshing = false;
        found.inspect(|addresses| host.addresses.clone_from(addresses))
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
        let (answers, asked) = sync_channel::<Found>(0);
        let asked = Mutex::new(asked);
        let addresses =
            Addresses::new(move |_| asked.lock().unwrap().recv().map_err(io::Error::other)?);
        let connect = || {
            let found = async { timeout(Duration::ZERO, addresses.clone().of("nas".into())).await };
            runtime.block_on(found).ok().map(Result::unwrap)
        };
        let answer = |found| {
            answers.send(found).unwrap();
            let end = Instant::now() + Duration::from_secs(60);
            while addresses.hosts()["nas"].is_refreshing && Instant::now() < end {
                std::thread::yield_now();
            }
        };
        let at = |last| vec![SocketAddr::from(([127, 0, 0, last], 0))];
        assert_eq!(connect(), None);
        answer(Ok(at(1)));
        assert_eq!((connect(), connect()), (Some(at(1)), Some(at(1))));
        answer(Err(io::ErrorKind::TimedOut.into()));
        assert_eq!(connect(), Some(at(1)));
        answer(Ok(at(2)));
        assert_eq!(connect(), Some(at(2)));
    }
}
