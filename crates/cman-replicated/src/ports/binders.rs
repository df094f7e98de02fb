//! Tracks which client of this node has bound which port. That client is the port's *binder*.
//!
//! A bind is granted at once, and the node then multicasts an `open` operation for the port. The
//! binder receives events only from the delivery of that `open` on. So a client that takes over a
//! port sees nothing that was meant for the previous binder, such as that binder's `close`.

use super::PortError;
use crate::output::Session;
use std::collections::BTreeMap;

/// A client has its port from the request to bind until it disconnects (PT-03).
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Binders {
    by_port: BTreeMap<u8, Session>,
    by_session: BTreeMap<Session, u8>,
    /// How many `open` operations of each port have been sent but not delivered. There are several
    /// if the port changes hands quickly, and only the last is that of the latest binder.
    undelivered_opens: BTreeMap<u8, usize>,
}

impl Binders {
    /// Binds a port for a client. A port has at most one binder, and a client at most one port.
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
        *self.undelivered_opens.entry(port).or_default() += 1;
        Ok(())
    }

    /// Frees and returns the port of a client that has disconnected.
    pub(super) fn close(&mut self, session: Session) -> Option<u8> {
        let port = self.by_session.remove(&session)?;
        self.by_port.remove(&port);
        Some(port)
    }

    /// Records that the oldest undelivered `open` of this node for the port has been delivered.
    pub(super) fn on_open_delivered(&mut self, port: u8) {
        // The entry stays removed if this was the last one.
        if let Some(count @ 2..) = self.undelivered_opens.remove(&port) {
            self.undelivered_opens.insert(port, count - 1);
        }
    }

    /// Returns the port of a client, or 0 if it has none.
    pub(super) fn port_of(&self, session: Session) -> u8 {
        self.by_session.get(&session).copied().unwrap_or(0)
    }

    /// Returns the client that has bound the port. Port 0 belongs to the daemon (PT-17).
    pub(super) fn binder(&self, port: u8) -> Option<Session> {
        if port == 0 { Some(Session::DAEMON) } else { self.by_port.get(&port).copied() }
    }

    /// Returns the client that receives the port's events: the binder, once its `open` is
    /// delivered.
    pub(super) fn listener(&self, port: u8) -> Option<Session> {
        if self.undelivered_opens.contains_key(&port) { None } else { self.binder(port) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIRST: Session = Session(1);
    const SECOND: Session = Session(2);

    #[test]
    fn conflicting_binds_are_refused() {
        let mut binders = Binders::default();
        binders.bind(FIRST, 11).unwrap();
        let before = binders.clone();

        assert_eq!(binders.bind(SECOND, 11), Err(PortError::Taken { port: 11 }));
        assert_eq!(binders.bind(FIRST, 12), Err(PortError::HasPort { port: 11 }));
        assert_eq!(binders.bind(SECOND, 0), Err(PortError::Zero));
        assert_eq!(binders, before);
    }

    #[test]
    fn a_binder_receives_events_only_after_its_own_open() {
        let mut binders = Binders::default();
        binders.bind(FIRST, 11).unwrap();
        assert_eq!(binders.listener(11), None);

        // The port changes hands before the first `open` is delivered.
        assert_eq!(binders.close(FIRST), Some(11));
        assert_eq!(binders.close(FIRST), None, "a port is freed only once");
        binders.bind(SECOND, 11).unwrap();

        binders.on_open_delivered(11);
        assert_eq!(binders.listener(11), None, "this open belongs to the first client");
        binders.on_open_delivered(11);
        assert_eq!(binders.listener(11), Some(SECOND));

        binders.close(SECOND);
        assert_eq!(binders.listener(11), None, "the client has disconnected");
        assert_eq!(binders, Binders::default());
    }
}
