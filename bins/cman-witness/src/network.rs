//! Checks that this node has a carrier, and that a configured address answers its pings.
//!
//! When a cluster splits into equal halves, the first half that writes to the witness (a log on
//! shared storage) wins. A node whose own network is faulty delays that write, so that the half
//! which clients can still reach wins the tie (W-17).
//!
//! The checks have a thread of their own: listing the interfaces blocks while a driver hangs, and
//! that must not delay a vote.

use crate::ping::Ping;
use cman_io::{
    clock,
    interface::{Interface, interfaces},
    lock::Lock,
};
use cman_types::Instant;
use cman_witness_log::NetworkFaults;
use std::{
    io,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    thread,
    time::Duration,
};

const INTERVAL_MIN: Duration = Duration::from_millis(50);
const INTERVAL_MAX: Duration = Duration::from_secs(1);
/// One lost ping means nothing. This many in a row are a fault.
const MISSED_PINGS_MIN: u32 = 2;

/// What to check.
#[derive(Clone, Default)]
pub(crate) struct Targets {
    /// The addresses of this node on its cluster links, in the order of the links.
    pub(crate) links: Vec<IpAddr>,
    pub(crate) ping: Option<IpAddr>,
    /// How long a member may be silent before it counts as dead. The tie is decided after that
    /// time, so a fault has to be detected within it.
    pub(crate) token: Duration,
}

/// The result of one check.
#[derive(Clone, PartialEq, Eq, Default)]
pub(crate) struct Finding {
    pub(crate) faults: NetworkFaults,
    /// What is wrong with the ping, for the operator.
    pub(crate) ping_problem: Option<String>,
}

/// A handle to the checking thread, which ends soon after the handle is dropped.
pub(crate) struct NetworkWatch(Arc<Lock<Targets>>);

impl NetworkWatch {
    /// Calls `report` after each check that finds a problem, and after the first one that does not.
    pub(crate) fn start(report: impl Fn(Finding) + Send + 'static) -> io::Result<Self> {
        let shared = Arc::<Lock<Targets>>::default();
        let weak = Arc::downgrade(&shared);
        thread::Builder::new().spawn(move || {
            let mut missed_pings = 0;
            let mut was_healthy = true;
            while let Some(targets) = weak.upgrade().map(|targets| targets.lock().clone()) {
                let end = clock::now() + interval(targets.token);
                let finding = check(&targets, end, &mut missed_pings);
                let is_healthy = finding == Finding::default();
                if !is_healthy || !was_healthy {
                    report(finding);
                }
                was_healthy = is_healthy;
                thread::sleep(end.since(clock::now()));
            }
        })?;
        Ok(Self(shared))
    }

    pub(crate) fn set_targets(&self, targets: Targets) {
        *self.0.lock() = targets;
    }
}

/// The time between two checks. A fault may begin just after a ping, and then two more must go
/// unanswered. That takes three intervals, which fit into the token timeout if each is a quarter of
/// it.
fn interval(token: Duration) -> Duration {
    (token / 4).clamp(INTERVAL_MIN, INTERVAL_MAX)
}

fn check(targets: &Targets, deadline: Instant, missed_pings: &mut u32) -> Finding {
    let mut finding = Finding::default();
    // What cannot be checked is not a fault.
    let Ok(interfaces) = interfaces() else { return finding };
    finding.faults.no_carrier = lacks_carrier(&targets.links, &interfaces);

    let Some(address) = targets.ping else { return finding };
    let mut target = SocketAddr::new(address, 0);
    // An IPv6 gateway often has a link-local address, which needs an interface. That of the first
    // link is used.
    if let Some(first_link) = targets.links.first()
        && let Some(own) = interfaces.iter().find_map(|interface| interface.with(*first_link))
    {
        target = own.scope(target);
    }

    match Ping::open(target) {
        Ok(ping) if ping.is_answered(deadline) => *missed_pings = 0,
        Ok(_) => *missed_pings = missed_pings.saturating_add(1),
        Err(error) => {
            finding.ping_problem = Some(format!(
                "{address} cannot be pinged, so a dead switch port would go unnoticed: {error}; \
                 cman-witness needs the capability CAP_NET_RAW"
            ));
            return finding;
        }
    }
    if *missed_pings >= MISSED_PINGS_MIN {
        finding.faults.no_ping = true;
        finding.ping_problem = Some(format!(
            "{address} does not answer pings, so this node would lose a tie; check its network, \
             or choose another address with `cman witness add --ping`"
        ));
    }
    finding
}

/// Whether no link works. The kernel passes a lost carrier up to bonds and VLANs. An interface
/// that is set down, or that has lost its address, counts as one without a carrier.
fn lacks_carrier(links: &[IpAddr], interfaces: &[Interface]) -> bool {
    let working = || interfaces.iter().filter(|interface| interface.up && interface.running);
    let works = |own: &IpAddr| working().any(|interface| interface.with(*own).is_some());
    !links.is_empty() && !links.iter().any(works)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A node counts as having no carrier only if all its cluster links have none (W-17).
    #[test]
    fn one_working_link_is_enough() {
        let links: [IpAddr; 2] = ["10.0.0.1", "2001:db8::1"].map(|text| text.parse().unwrap());
        let interface =
            |address, up, running| Interface { up, running, ..Interface::absent(address) };
        // An interface is `up` if it is enabled, and `running` if it has a carrier.
        let working = |address| interface(address, true, true);
        let unplugged = interface(links[0], true, false);
        let disabled = interface(links[1], false, false);
        let not_a_link = working("10.9.0.1".parse().unwrap());

        assert!(!lacks_carrier(&links, &[unplugged.clone(), working(links[1])]));
        assert!(lacks_carrier(&links, &[unplugged, disabled, not_a_link.clone()]));
        assert!(lacks_carrier(&links, &[not_a_link]), "the addresses are gone");
        assert!(!lacks_carrier(&[], &[]), "the links are not known yet");
    }
}
