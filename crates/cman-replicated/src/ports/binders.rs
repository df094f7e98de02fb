//! The clients of this node that have bound ports.

use super::PortError;
use crate::output::Session;
use std::collections::BTreeMap;

/// The ports of this node's clients, from the request to bind until the session ends (PT-03).
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Binders {
    by_port: BTreeMap<u8, Session>,
    by_session: BTreeMap<Session, u8>,
    /// How many `open` of a port were not delivered yet. All but the last are of earlier binders.
    opening: BTreeMap<u8, usize>,
}

impl Binders {
    /// Binds a port for a client.
    pub(super) fn bind(&mut self, session: Session, port: u8) -> Result<(), PortError> {
        if port == 0 {
            return Err(PortError::Zero);
        }
        if let Some(&port) = self.by_session.get(&session) {
            return Err(PortError::HasPort { port });
        }
        if self.by_port.contains_key(&port) {
            return Err(PortError::Taken { port });
        }
        self.by_port.insert(port, session);
        self.by_session.insert(session, port);
        *self.opening.entry(port).or_default() += 1;
        Ok(())
    }

    /// Ends the session of a client. Returns its port.
    pub(super) fn close(&mut self, session: Session) -> Option<u8> {
        let port = self.by_session.remove(&session)?;
        self.by_port.remove(&port);
        Some(port)
    }

    /// An `open` of this node was delivered. They come in the order of the requests.
    pub(super) fn opened(&mut self, port: u8) {
        if let Some(count @ 2..) = self.opening.remove(&port) {
            self.opening.insert(port, count - 1);
        }
    }

    /// The port of a client; 0 if it has none.
    pub(super) fn port_of(&self, session: Session) -> u8 {
        self.by_session.get(&session).copied().unwrap_or(0)
    }

    /// The client that has bound the port. The daemon has port 0 (PT-17).
    pub(super) fn binder(&self, port: u8) -> Option<Session> {
        if port == 0 { Some(Session::DAEMON) } else { self.by_port.get(&port).copied() }
    }

    /// The client that receives events of the port: its binder, once its own `open` was delivered.
    pub(super) fn listener(&self, port: u8) -> Option<Session> {
        self.binder(port).filter(|_| !self.opening.contains_key(&port))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_binder_waits_for_the_end_of_the_one_before() {
        let mut binders = Binders::default();
        let (one, two) = (Session(1), Session(2));
        binders.bind(one, 11).unwrap();
        assert_eq!(binders.listener(11), None, "its open was not delivered");
        assert_eq!(binders.bind(two, 11), Err(PortError::Taken { port: 11 }));
        assert_eq!(binders.bind(one, 12), Err(PortError::HasPort { port: 11 }));
        assert_eq!(binders.bind(two, 0), Err(PortError::Zero));
        assert_eq!(binders.close(one), Some(11));
        assert_eq!(binders.close(one), None, "once");
        binders.bind(two, 11).unwrap();
        binders.opened(11);
        assert_eq!(binders.listener(11), None, "that was the first one's");
        binders.opened(11);
        assert_eq!(binders.listener(11), Some(two));
        binders.close(two);
        assert_eq!(binders.listener(11), None, "the client has disconnected");
        assert_eq!(binders, Binders::default());
    }
}
