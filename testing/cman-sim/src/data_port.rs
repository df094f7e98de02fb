//! Simulates firewalls in front of the data port of hosts. A node has two UDP ports, one for
//! control traffic and one for data. A firewall that blocks only the data port leaves a node that
//! looks alive, but receives no messages.

use core::time::Duration;
use std::collections::BTreeMap;

use crate::clock::{Real, nanos};

/// A stateful firewall admits replies for this long after the last datagram of a flow. This is
/// Linux's default for UDP.
const FLOW_TIMEOUT: Duration = Duration::from_secs(30);

/// The firewalls of all hosts. The vectors are indexed by host.
#[derive(Debug)]
pub struct DataPorts {
    /// How many faults currently close the port completely.
    cuts: Vec<u16>,
    /// Whether the host has a stateful firewall, which admits only replies.
    is_stateful: Vec<bool>,
    /// When each flow last carried a datagram, by the host with the stateful firewall and its peer.
    last_traffic: BTreeMap<(usize, usize), Real>,
    /// Whether all multicast to the data ports is blocked.
    pub unicast_alone: bool,
}

impl DataPorts {
    /// All ports are open.
    #[must_use]
    pub fn new(hosts: usize) -> Self {
        Self {
            cuts: vec![0; hosts],
            is_stateful: vec![false; hosts],
            last_traffic: BTreeMap::new(),
            unicast_alone: false,
        }
    }

    /// Closes the port of a host, until [`Self::open`] has been called equally often.
    pub fn close(&mut self, host: usize) {
        if let Some(cuts) = self.cuts.get_mut(host) {
            *cuts += 1;
        }
    }

    /// Undoes one call of [`Self::close`].
    pub fn open(&mut self, host: usize) {
        if let Some(cuts) = self.cuts.get_mut(host) {
            *cuts = cuts.saturating_sub(1);
        }
    }

    /// Puts a stateful firewall in front of the port of a host.
    pub fn guard(&mut self, host: usize) {
        if let Some(is_stateful) = self.is_stateful.get_mut(host) {
            *is_stateful = true;
        }
    }

    /// Decides whether a datagram for the data port of `to` gets through.
    pub fn carry(
        &mut self,
        now: Real,
        (from, to): (usize, usize),
        multicast: bool,
        from_control_port: bool,
    ) -> bool {
        let has_stateful_firewall = |host: usize| self.is_stateful.get(host) == Some(&true);
        // Only unicast between two data ports can open a flow, or be a reply in one.
        let belongs_to_flow = !multicast && !from_control_port;
        if has_stateful_firewall(from) && belongs_to_flow {
            self.last_traffic.insert((from, to), now);
        }

        let is_closed = self.cuts.get(to).is_some_and(|cuts| *cuts > 0);
        if is_closed || (multicast && self.unicast_alone) {
            return false;
        }
        if !has_stateful_firewall(to) {
            return true;
        }

        // The firewall admits the datagram only as a reply in a flow that the receiver has opened.
        match self.last_traffic.get_mut(&(to, from)) {
            Some(last) if belongs_to_flow && now - *last <= nanos(FLOW_TIMEOUT) => {
                *last = now;
                true
            }
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether a unicast between two data ports gets through. In the tests, the three numbers after
    /// `ports` are the time, the sending host and the receiving host.
    fn unicast(ports: &mut DataPorts, now: Real, from: usize, to: usize) -> bool {
        let is_multicast = false;
        let is_from_control_port = false;
        ports.carry(now, (from, to), is_multicast, is_from_control_port)
    }

    fn multicast(ports: &mut DataPorts, now: Real, from: usize, to: usize) -> bool {
        let is_multicast = true;
        let is_from_control_port = false;
        ports.carry(now, (from, to), is_multicast, is_from_control_port)
    }

    fn from_control_port(ports: &mut DataPorts, now: Real, from: usize, to: usize) -> bool {
        let is_multicast = false;
        let is_from_control_port = true;
        ports.carry(now, (from, to), is_multicast, is_from_control_port)
    }

    #[test]
    fn closed_ports_let_nothing_in() {
        let mut ports = DataPorts::new(3);
        ports.close(2);
        assert!(!unicast(&mut ports, 0, 0, 2) && unicast(&mut ports, 0, 2, 0));

        ports.open(2);
        assert!(unicast(&mut ports, 0, 0, 2));

        ports.unicast_alone = true;
        assert!(unicast(&mut ports, 0, 0, 2) && !multicast(&mut ports, 0, 0, 2));
    }

    #[test]
    fn stateful_firewall_admits_replies_until_the_flow_times_out() {
        let mut ports = DataPorts::new(3);
        ports.guard(2);
        assert!(!unicast(&mut ports, 0, 0, 2), "nothing was sent");

        // Neither multicast nor a datagram from the control port opens a flow.
        assert!(multicast(&mut ports, 0, 2, 0));
        assert!(from_control_port(&mut ports, 0, 2, 0));
        assert!(!unicast(&mut ports, 0, 0, 2));

        // Unicast to host 0 opens a flow for that host alone.
        assert!(unicast(&mut ports, 0, 2, 0));
        let later = nanos(FLOW_TIMEOUT);
        assert!(unicast(&mut ports, later, 0, 2));
        assert!(!unicast(&mut ports, later, 1, 2));

        assert!(unicast(&mut ports, later * 2, 0, 2), "a reply prolongs the flow");
        assert!(!multicast(&mut ports, later * 2, 0, 2));
        assert!(!from_control_port(&mut ports, later * 2, 0, 2));

        // The flow has timed out.
        assert!(!unicast(&mut ports, later * 3 + 1, 0, 2));
    }
}
