//! The I/O that `cman-services`, the *keeper*, does for the DRBD resource of a service. The real
//! [`Service`] makes all decisions.
//!
//! The keeper reads DRBD's state from the kernel. It also answers the *handler*, the program that
//! DRBD calls before it continues without its peer.

use cman_service::{
    Input, Service,
    copies::CopyInput,
    drbd::{Chore, DrbdAction, DrbdInput, ResourceState},
};
use cman_types::Instant;
use core::time::Duration;

use super::Mirror;
use crate::{coverage::CoveragePoint, locks::Surroundings};

/// `drbdsetup` takes at most this long, and may read the kernel at the very beginning of that time.
const READING_TIME_MAX: Duration = Duration::from_millis(400);

/// The state of that I/O for one service.
#[derive(Debug, Default)]
pub(in crate::locks) struct KeeperCopy {
    /// The results of the reading that is in progress, and when they arrive.
    reading: Option<(Instant, Vec<DrbdInput>)>,
}

impl KeeperCopy {
    /// Passes on a finished reading, new calls of the handler, and the operator's choice.
    pub(in crate::locks) fn poll(
        &mut self,
        service: &mut Service,
        host: usize,
        around: &mut Surroundings<'_>,
    ) {
        let now = around.now;
        for input in self.reading.take_if(|(end, _)| now >= *end).unwrap_or_default().1 {
            service.handle(now, Input::Drbd(input));
        }

        let Some(mirror) = &mut around.mirror else { return };
        let side = &mut mirror.sides[host];
        for call in side.calls.iter_mut().filter(|call| !call.is_delivered) {
            call.is_delivered = true;
            let input = DrbdInput::PeerLost { call: call.number, is_primary: !call.is_promotion };
            service.handle(now, Input::Drbd(input));
        }
        // An operator has agreed to use this copy, and to lose the writes that it lacks.
        if core::mem::take(&mut side.has_new_acceptance) {
            service.handle(now, Input::Copy(CopyInput::AcceptLoss));
        }
    }

    /// Carries out an action of the service.
    pub(in crate::locks) fn perform(
        &mut self,
        action: DrbdAction,
        host: usize,
        around: &mut Surroundings<'_>,
    ) {
        let Some(mirror) = &mut around.mirror else { return };
        match action {
            DrbdAction::Read(chore) => {
                let end = around.now + around.chance.at_most(READING_TIME_MAX);
                self.reading = Some((end, read(mirror, host, chore)));
            }
            DrbdAction::Answer { call, may_continue } => {
                if mirror.sides[host].answer(call, may_continue) {
                    around.world.coverage.count_one(CoveragePoint::LoneWriters);
                }
            }
        }
    }
}

/// Runs the `drbdadm` command that goes with a reading, if there is one, and then reads DRBD's
/// state.
fn read(mirror: &mut Mirror, host: usize, chore: Option<Chore>) -> Vec<DrbdInput> {
    let mut results = Vec::new();
    match chore {
        Some(Chore::Examine) => {
            let is_up = mirror.sides[host].bring_up();
            let result =
                if is_up { Ok(Vec::new()) } else { Err("`drbdadm up r0` has failed".to_owned()) };
            results.push(DrbdInput::Examined(result));
        }
        Some(Chore::Disconnect) => mirror.disconnect(host),
        Some(Chore::Connect) => mirror.reconnect(host),
        None => {}
    }

    let side = &mirror.sides[host];
    let state = ResourceState {
        is_primary: side.is_primary,
        minor: Some(0),
        disk: side.disk,
        link: side.link,
        peer_disk: side.peer_disk,
        synced_percent: None,
        suspension: None,
        is_resync_paused: false,
        has_differences: false,
    };
    results.push(DrbdInput::Read(Ok(if side.is_up { Some(state) } else { None })));
    results
}
