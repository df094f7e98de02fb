//! Lets the clients of the nodes use numbered ports. A client binds a port to receive messages, and
//! sends messages to a port on one node or on all nodes. `index` is always the index of a host.

use cman_node::{PortRequest, Session};
use cman_types::NodeId;
use std::collections::BTreeMap;

use super::World;
use crate::checkers::ports::PortMessage;

/// The ports that the clients use in random runs.
const PORTS: [u8; 3] = [1, 11, 255];

/// Longest message to a port, in bytes.
const LENGTH_MAX: u64 = 1492;

/// Ports and messages of the clients of one running node.
#[derive(Debug, Default)]
pub(super) struct PortClients {
    /// The port that each client has bound.
    bound: BTreeMap<Session, u8>,
    /// Number of messages from each client to each port, by receiver.
    sent: BTreeMap<(Session, u8, Option<NodeId>), u64>,
}

impl World {
    /// Lets a random client of a host bind a port, in one case of eight, or else send to a port.
    pub(super) fn random_port_request(&mut self, index: usize) {
        let Some(session) = self.draw_client(index) else { return };
        let at = self.draw_below(PORTS.len());
        let Some(&port) = PORTS.get(at) else { return };
        if self.prng.below(8) == 0 {
            self.bind_port(index, session, port);
        } else {
            let to = self.draw_receiver();
            let length = usize::try_from(self.prng.below(LENGTH_MAX + 1)).unwrap_or(0);
            self.send_to_port(index, session, to, port, length);
        }
    }

    /// Draws a single node, or in half of the cases `None`, which stands for all nodes.
    fn draw_receiver(&mut self) -> Option<NodeId> {
        // Half of these indices are beyond the last host.
        let at = self.draw_below(2 * self.hosts.len());
        self.hosts.get(at).map(|host| host.node)
    }

    /// A client of a host binds a port. Returns whether the node accepted that.
    pub fn bind_port(&mut self, index: usize, session: Session, port: u8) -> bool {
        let host = &mut self.hosts[index];
        let local = host.clock.local(self.now);
        let Some(running) = &mut host.running else { return false };

        let is_accepted =
            running.node.handle_client(local, session, PortRequest::Bind { port }.into()).is_ok();
        if is_accepted {
            running.clients.ports.bound.insert(session, port);
            self.ports.bind(running.me, session, port);
        }
        self.settle(index);
        is_accepted
    }

    /// A client of a host sends a message to a port. Returns whether the node accepted it.
    pub fn send_to_port(
        &mut self,
        index: usize,
        session: Session,
        to: Option<NodeId>,
        port: u8,
        length: usize,
    ) -> bool {
        let host = &mut self.hosts[index];
        let Some(running) = &mut host.running else { return false };

        let port_clients = &mut running.clients.ports;
        // The payload names its sender and is numbered, so that the checker can detect a lost or
        // reordered message. A client without a bound port sends from port 0.
        let from = port_clients.bound.get(&session).copied().unwrap_or(0);
        let sent = port_clients.sent.entry((session, port, to)).or_default();
        let message = PortMessage { session, from, number: *sent + 1, to };
        let request = PortRequest::Send { to, port, payload: message.encode(length).into() };
        let local = host.clock.local(self.now);
        let is_accepted = running.node.handle_client(local, session, request.into()).is_ok();
        *sent += u64::from(is_accepted);
        self.settle(index);
        is_accepted
    }
}
