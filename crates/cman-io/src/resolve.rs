//! Resolves the names of nodes to addresses, and finds the interface that has this node's address.

use crate::{
    interface::{Interface, interfaces},
    lock::Lock,
};
use cman_types::address::is_refused_loopback;
use std::{
    collections::BTreeMap,
    io,
    net::{IpAddr, Ipv6Addr, ToSocketAddrs},
    sync::{
        atomic::{AtomicUsize, Ordering},
        mpsc::sync_channel,
    },
    thread,
    time::{Duration, Instant},
};

/// How long to wait for this node's own name. A booting machine may not have a name service or an
/// address yet.
pub const OWN_NAME_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// The largest number of names that are resolved at the same time.
const RESOLVERS_MAX: usize = 32;
/// The time limit for the names of all nodes together.
pub const NAMES_TIMEOUT: Duration = Duration::from_secs(10);

/// The reason why a name has no usable address.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ResolveError {
    /// The name service does not know the name or does not answer.
    #[error(
        "the name {name} does not resolve: {what}; add it to /etc/hosts on every node, or use an \
         address as the node's name"
    )]
    Unknown {
        /// The name.
        name: String,
        /// The error of the name service.
        what: String,
    },
    /// All addresses are loopback addresses of this machine.
    #[error(
        "the name {name} means {address} here, a loopback address that no other node can reach; \
         give {name} its network address in /etc/hosts (Debian writes a 127.0.1.1 line there)"
    )]
    Loopback {
        /// The name.
        name: String,
        /// The first of the addresses.
        address: IpAddr,
    },
    /// All addresses are link-local.
    #[error(
        "the name {name} means {address} here, which holds for one link only; it has no network \
         address yet, or needs one in /etc/hosts"
    )]
    LinkLocal {
        /// The name.
        name: String,
        /// The first of the addresses.
        address: IpAddr,
    },
    /// No interface has one of the addresses.
    #[error(
        "the name {name} means {}, but no interface of this machine that is up carries {}; \
         is this the right node name (--name), and is the network up?",
        list(.addresses), if .addresses.len() == 1 { "it" } else { "one of them" }
    )]
    NotHere {
        /// The name.
        name: String,
        /// All addresses.
        addresses: Vec<IpAddr>,
    },
    /// The interfaces cannot be listed.
    #[error("cannot list this machine's interfaces: {0}")]
    Interfaces(#[from] io::Error),
}

fn list(addresses: &[IpAddr]) -> String {
    addresses.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

/// Finds the interface that has the address of the own node's name, and tries again every second
/// for `timeout`. If the name has several addresses, one of the family of `like` (the multicast
/// address) is preferred, then the first. `progress` receives the error of each failed attempt.
///
/// # Errors
/// Returns the error of the last attempt. A configured loopback address fails at once, because
/// waiting does not help.
pub fn own_interface(
    name: &str,
    like: Option<IpAddr>,
    timeout: Duration,
    mut progress: impl FnMut(&ResolveError),
) -> Result<Interface, ResolveError> {
    let deadline = Instant::now() + timeout;
    loop {
        let left = deadline.saturating_duration_since(Instant::now());
        let found = addresses_of(name, left.max(RETRY_AFTER))
            .and_then(|addresses| choose(name, &addresses, like, &interfaces()?));
        let error = match found {
            Ok(interface) => return Ok(interface),
            Err(error @ ResolveError::Loopback { address, .. })
                if !is_temporary_loopback(name, address) =>
            {
                return Err(error);
            }
            Err(error) => error,
        };
        if Instant::now() + RETRY_AFTER >= deadline {
            return Err(error);
        }
        progress(&error);
        thread::sleep(RETRY_AFTER);
    }
}

/// Parses a name that is itself an address. A link-local address may be followed by an interface,
/// as in `fe80::1%eth0`. That part is ignored, because each node finds its own interface.
fn literal_address(name: &str) -> Option<IpAddr> {
    name.split_once('%').map_or(name, |(address, _)| address).parse().ok()
}

/// Returns whether the loopback address may be temporary: nss-myhostname returns one as long as the
/// machine has no other address.
fn is_temporary_loopback(name: &str, address: IpAddr) -> bool {
    let stopgaps = [IpAddr::from([127, 0, 0, 2]), Ipv6Addr::LOCALHOST.into()];
    literal_address(name).is_none() && stopgaps.contains(&address)
}

/// Returns whether a link-local address may be temporary: a machine has only that until the network
/// assigns another, and other nodes cannot use it.
fn is_temporary_link_local(name: &str, address: IpAddr) -> bool {
    let link_local = match address {
        IpAddr::V4(v4) => v4.is_link_local(),
        IpAddr::V6(v6) => v6.is_unicast_link_local(),
    };
    link_local && literal_address(name).is_none()
}

/// Returns all addresses of a name, each once, in the order of the name service. Gives up after
/// `timeout`; the query then ends in the background.
///
/// # Errors
/// [`ResolveError::Unknown`].
pub fn addresses_of(name: &str, timeout: Duration) -> Result<Vec<IpAddr>, ResolveError> {
    if let Some(address) = literal_address(name) {
        return Ok(vec![address]);
    }

    // The C library's resolver has no timeout, so it runs in a thread of its own.
    let unknown = |what: String| ResolveError::Unknown { name: name.to_owned(), what };
    let (sender, answer) = sync_channel(1);
    let question = name.to_owned();
    let resolve = move || {
        let found = (question.as_str(), 0).to_socket_addrs();
        // Fails when the timeout has passed and the receiver is gone.
        let _late = sender.send(found.map(Iterator::collect::<Vec<_>>));
    };
    // The thread must not accept signals, because it may still exist when the caller installs its
    // signal handlers.
    crate::signals::while_blocked(|| {
        thread::Builder::new().name("cman-resolve".into()).spawn(resolve)
    })
    .map_err(|error| unknown(error.to_string()))?;
    let late = |_| unknown(format!("no answer within {} s", timeout.as_secs()));
    let found = answer.recv_timeout(timeout).map_err(late)?;
    let found = found.map_err(|error| unknown(reason(&error)))?;

    let mut addresses: Vec<IpAddr> = Vec::new();
    for address in found {
        if !addresses.contains(&address.ip()) {
            addresses.push(address.ip());
        }
    }
    if addresses.is_empty() {
        return Err(unknown("it has no address".to_owned()));
    }
    Ok(addresses)
}

/// Resolves many names. Names that do not resolve within [`NAMES_TIMEOUT`] are left out.
#[must_use]
pub fn addresses_of_all(names: &[&str]) -> BTreeMap<String, Vec<IpAddr>> {
    let deadline = Instant::now() + NAMES_TIMEOUT;
    let next = AtomicUsize::new(0);
    let resolved = Lock::from(BTreeMap::new());
    let resolve = || {
        while let Some(name) = names.get(next.fetch_add(1, Ordering::Relaxed))
            && let Some(left) = deadline.checked_duration_since(Instant::now())
        {
            if let Ok(addresses) = addresses_of(name, left) {
                resolved.lock().insert((*name).to_owned(), addresses);
            }
        }
    };

    thread::scope(|scope| {
        for _ in 1..names.len().min(RESOLVERS_MAX) {
            let _others_do_its_work = thread::Builder::new().spawn_scoped(scope, resolve);
        }
        resolve();
    });
    std::mem::take(&mut resolved.lock())
}

/// The text of the name service without the name of the library call.
fn reason(error: &io::Error) -> String {
    let text = error.to_string();
    text.strip_prefix("failed to lookup address information: ").unwrap_or(&text).to_owned()
}

/// Chooses the interface for a name from the addresses to which it resolves: see [`own_interface`].
fn choose(
    name: &str,
    addresses: &[IpAddr],
    like: Option<IpAddr>,
    interfaces: &[Interface],
) -> Result<Interface, ResolveError> {
    let mut usable: Vec<IpAddr> =
        addresses.iter().copied().filter(|address| !is_refused_loopback(*address)).collect();
    if usable.is_empty()
        && let Some(&address) = addresses.first()
    {
        return Err(ResolveError::Loopback { name: name.to_owned(), address });
    }

    let first = usable.first().copied();
    usable.retain(|&address| !is_temporary_link_local(name, address));
    if usable.is_empty()
        && let Some(address) = first
    {
        return Err(ResolveError::LinkLocal { name: name.to_owned(), address });
    }

    if let Some(like) = like {
        usable.sort_by_key(|address| address.is_ipv4() != like.is_ipv4());
    }
    let interface_with = |address: &IpAddr| {
        let mut up = interfaces.iter().filter(|interface| interface.up);
        up.find_map(|interface| interface.with(*address))
    };
    usable
        .iter()
        .find_map(interface_with)
        .ok_or_else(|| ResolveError::NotHere { name: name.to_owned(), addresses: usable })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn interface(address: &str) -> Interface {
        let address = address.parse().unwrap();
        Interface {
            name: "net0".into(),
            index: 2,
            address,
            multicast: true,
            up: true,
            running: true,
        }
    }

    fn addresses(texts: &[&str]) -> Vec<IpAddr> {
        texts.iter().map(|text| text.parse().unwrap()).collect()
    }

    #[test]
    fn the_first_address_that_an_interface_carries_is_taken() {
        let here = [interface("10.0.0.1"), interface("2001:db8::1")];
        let all = addresses(&["127.0.1.1", "10.0.0.9", "2001:db8::1", "10.0.0.1"]);
        let chosen = choose("n1", &all, None, &here).unwrap();
        assert_eq!(chosen.address, all[2]);
        let group = Some("239.192.0.1".parse().unwrap());
        assert_eq!(choose("n1", &all, group, &here).unwrap().address, all[3]);
    }

    #[test]
    fn a_loopback_address_is_refused_with_advice() {
        let all = addresses(&["127.0.1.1"]);
        let error = choose("n1", &all, None, &[interface("127.0.1.1")]).unwrap_err();
        assert!(error.to_string().contains("/etc/hosts"), "{error}");
        let error = own_interface("::1", None, Duration::ZERO, |_| ()).unwrap_err();
        assert!(matches!(error, ResolveError::Loopback { .. }), "{error:?}");
    }

    /// The state before the network has assigned an address.
    #[test]
    fn link_local_address_is_used_only_if_written() {
        let here = [interface("fe80::1"), interface("10.0.0.1")];
        let error = choose("n1", &addresses(&["fe80::1"]), None, &here).unwrap_err();
        assert!(matches!(error, ResolveError::LinkLocal { .. }), "{error:?}");
        let both = addresses(&["fe80::1", "10.0.0.1"]);
        assert_eq!(choose("n1", &both, None, &here).unwrap().address, both[1]);
        for written in ["fe80::1", "fe80::1%net0"] {
            assert_eq!(choose(written, &both[..1], None, &here).unwrap().address, both[0]);
        }

        let stopgap = "127.0.0.2".parse().unwrap();
        assert!(
            is_temporary_loopback("n1", stopgap) && !is_temporary_loopback("127.0.0.2", stopgap)
        );
        assert!(
            !is_temporary_loopback("n1", "127.0.1.1".parse().unwrap()),
            "that one comes from /etc/hosts"
        );
    }

    #[test]
    fn an_address_of_another_machine_is_not_ours() {
        let error = own_interface("198.51.100.9", None, Duration::ZERO, |_| ()).unwrap_err();
        assert!(error.to_string().contains("198.51.100.9"), "{error}");
        assert!(matches!(error, ResolveError::NotHere { .. }), "{error:?}");
    }

    #[test]
    fn an_interface_that_is_down_does_not_count() {
        let down = Interface { up: false, ..interface("10.0.0.1") };
        let error = choose("n1", &addresses(&["10.0.0.1"]), None, &[down]).unwrap_err();
        assert!(matches!(error, ResolveError::NotHere { .. }), "{error:?}");
    }

    #[test]
    fn an_unknown_name_is_an_error_with_the_name() {
        let error = addresses_of("no-such-node.invalid", Duration::from_secs(20)).unwrap_err();
        assert!(error.to_string().contains("no-such-node.invalid"), "{error}");
    }
}
