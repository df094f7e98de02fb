//! Fuzzes the code for invitations, by which a new machine joins a cluster.
//!
//! A member prints an *invitation*: one line with an address and a secret, which the operator
//! copies to the new machine. The machine then connects to that address. Anybody else can connect
//! there too, or can answer in the member's place.

use crate::seeds;
use cman_invitation::{Channel, Connection, Invitation};
use std::{
    io::{self, Read, Write},
    str,
    time::Duration,
};

/// The other end of a connection, which does not know the invitation's secret.
struct Stranger<'a> {
    sends: &'a [u8],
    /// How many bytes have been written to the stranger.
    received: usize,
}

impl Read for Stranger<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.sends.read(buffer)
    }
}

impl Write for Stranger<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.received += bytes.len();
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Connection for &mut Stranger<'_> {
    fn limit(&mut self, _time: Duration) {}
}

/// Tries the input as the line of an invitation, and as what a stranger sends in the handshake.
pub fn invitation(data: &[u8]) {
    if let Ok(text) = str::from_utf8(data)
        && let Ok(invitation) = Invitation::parse(text)
    {
        assert_eq!(Invitation::parse(&invitation.to_line()), Ok(invitation));
    }

    // A stranger poses as the new machine.
    let Some(ours) = seeds::invitation() else { return };
    let mut machine = Stranger { sends: data, received: 0 };
    assert!(Channel::to_machine(&mut machine, &ours).is_err(), "a stranger got in");
    assert_eq!(machine.received, 0, "a stranger got an answer");

    // A stranger poses as the member.
    let mut member = Stranger { sends: data, received: 0 };
    assert!(Channel::to_member(&mut member, &ours).is_err(), "a stranger passes for a member");
}
