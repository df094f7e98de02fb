//! Passes each [`Command`] to the part of the node that carries it out.
//!
//! The main parts are the `engine`, which runs the membership protocol, and `replicated`, the state
//! that all members share, such as locks. The commands themselves are documented at [`Command`].

use crate::{
    input::{Command, CommandError},
    node::Node,
};
use bytes::Bytes;
use cman_types::{Instant, NodeId};

/// The reason for killing a node is cut off after this many characters.
const KILL_REASON_MAX: usize = 1024;

impl Node {
    /// Carries out a command.
    ///
    /// # Errors
    /// The command is not possible in the present state, and has changed nothing. The error can be
    /// shown to whoever gave the command.
    pub fn handle_command(&mut self, now: Instant, command: Command) -> Result<(), CommandError> {
        self.begin_input(now);
        let answer = self.run_command(now, command);
        self.collect(now);
        answer
    }

    fn run_command(&mut self, now: Instant, command: Command) -> Result<(), CommandError> {
        match command {
            Command::Leave { remove } => self.leave(now, remove),
            Command::SetDepartureNotice { notice, is_given } => {
                self.replicated.set_departure_notice(notice, is_given);
                Ok(())
            }
            Command::HandOverLocks => {
                self.hand_over_locks();
                Ok(())
            }
            Command::Kill { node, because } => self.kill(now, node, &because),
            Command::ChangeVotes { ticket, change } => {
                self.engine.request_vote_change(now, ticket, change);
                Ok(())
            }
            Command::DeviceRegister { name, votes } => Ok(self.register_device(now, name, votes)?),
            Command::DeviceUpdate { name, votes } => Ok(self.update_device(now, name, votes)?),
            Command::DeviceUnregister => Ok(self.unregister_device()?),
            Command::WitnessRegister => Ok(self.register_witness(now)?),
            Command::WitnessVote { ring, confirmed_at, clear_at, is_sole } => {
                Ok(self.count_witness_vote(now, ring, confirmed_at, clear_at, is_sole)?)
            }
            Command::WitnessShare => Ok(self.end_sole_vote(now)?),
            Command::WitnessStreak { streak } => {
                self.witness_streak = streak;
                Ok(())
            }
            Command::WitnessDetach => Ok(self.detach_witness(now)?),
            Command::DevicePoll { available, ring } => Ok(self.poll_device(now, available, ring)?),
            Command::DevicePollDated { ring, confirmed_at } => {
                Ok(self.poll_device_dated(now, ring, confirmed_at)?)
            }
            Command::SetDirty => self.engine.set_dirty(now).map_err(CommandError::Refused),
            Command::ProposeConfig(file) => {
                self.engine.request_config(now, file).map_err(CommandError::Refused)
            }
            Command::AcceptConfig(config) => {
                self.accept_config(now, *config);
                Ok(())
            }
            Command::RefuseConfig { id, reason } => {
                self.engine.config_refused(now, id, &reason);
                Ok(())
            }
            Command::RetireKeys { version, config_content } => {
                self.retire_keys(version, config_content).map_err(CommandError::Refused)
            }
            Command::SetLinks(links) => {
                // With several links, the same datagram arrives more than once.
                self.session_layer.expect_copies(links.numbers.len() > 1);
                self.paths.set_links(now, links);
                Ok(())
            }
            Command::Remembered { number } => {
                self.replicated.on_remembered(number);
                Ok(())
            }
            Command::SetWallClock { seconds } => {
                self.replicated.set_wall_clock(now, seconds);
                Ok(())
            }
            Command::RemoveSilent => {
                self.engine.cancel_silence_wait(now);
                Ok(())
            }
            Command::SetSlowReaders(sessions) => {
                self.replicated.set_slow_readers(sessions);
                Ok(())
            }
            Command::MeasurePaths => {
                self.paths.measure(now);
                Ok(())
            }
            Command::Announce { value } => self.announce(value),
            Command::Resolved { node, address } => {
                self.setup.config.addresses.insert((node, address));
                Ok(())
            }
        }
    }

    fn announce(&mut self, value: Bytes) -> Result<(), CommandError> {
        let size = value.len();
        let refusal = || format!("{size} bytes are too many for an announcement");
        self.replicated.announce(value).ok_or_else(refusal).map_err(CommandError::Refused)
    }

    fn kill(&mut self, now: Instant, node: NodeId, because: &str) -> Result<(), CommandError> {
        let because = because.chars().take(KILL_REASON_MAX).collect();
        self.engine.kill(now, node, because).map_err(CommandError::Refused)
    }
}
