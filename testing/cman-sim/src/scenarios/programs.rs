//! Simulated client programs for the scenarios about load.
//!
//! Each host runs two programs. The *bulk* program is a member of a group that some hosts flood
//! with messages. The *bystander* sends small messages to another group, and measures how long each
//! takes to come back. That shows whether the flood delays unrelated programs.

use cman_node::{Backlog, Command, GroupName, GroupRequest, Readers, Session};
use core::time::Duration;

use super::helpers::{expect, nothing_changed, settle};
use crate::{
    clock::{Real, nanos},
    violation::{Check, Violation},
    world::{World, clients::pid},
};

const BULK: Session = Session(101);
const BYSTANDER: Session = Session(102);

/// The programs run once in each step of this length.
const STEP: Duration = Duration::from_millis(1);

/// The size of a bystander's messages.
const BYSTANDER_BYTES: usize = 64;

/// The time between two messages of a bystander.
const BYSTANDER_PAUSE: Duration = Duration::from_millis(50);

/// The programs of all hosts.
pub(super) struct Programs {
    flooded: GroupName,
    quiet: GroupName,
    pub(super) hosts: Vec<HostPrograms>,
    /// The longest time that a bystander has waited for its own message.
    pub(super) longest_wait: Duration,
}

/// The two programs of one host.
#[derive(Default)]
pub(super) struct HostPrograms {
    /// The size of the messages with which the bulk program floods its group, if it does.
    pub(super) message_bytes: Option<usize>,
    /// How many bytes of the flood the node has delivered to the bulk program.
    pub(super) delivered_bytes: u64,
    /// How many of the delivered bytes this host has sent itself.
    pub(super) own_bytes: u64,
    /// How fast the bulk program reads. With `None` it keeps up, and reading is not simulated.
    pub(super) read_bytes_per_ms: Option<u64>,
    /// How many of the delivered bytes the bulk program has read so far.
    pub(super) read_bytes: u64,
    /// The largest backlog that the bulk program has had.
    pub(super) unread_bytes_max: usize,
    /// The daemon's logic that detects slow clients.
    pub(super) readers: Readers,
    /// When the bystander's current or next message is due.
    bystander_due: Real,
    /// Whether the node has accepted the bystander's current message.
    bystander_has_sent: bool,
}

impl Programs {
    /// Forms the cluster, and lets the programs join their groups.
    pub(super) fn start(world: &mut World) -> Result<Self, Violation> {
        settle(world)?;
        let flooded = join(world, BULK, b"flood")?;
        let quiet = join(world, BYSTANDER, b"quiet")?;
        world.run_for(Duration::from_secs(1))?;

        let idle = |_| HostPrograms { bystander_due: world.now, ..HostPrograms::default() };
        let hosts = world.hosts.iter().map(idle).collect();
        // From now on the world collects the delivered messages for `receive`.
        world.group_messages = Some(Vec::new());
        Ok(Self { flooded, quiet, hosts, longest_wait: Duration::ZERO })
    }

    /// Lets these hosts send messages of this size, as fast as their nodes accept them.
    pub(super) fn flood(&mut self, senders: &[usize], message_bytes: usize) {
        for &host in senders {
            self.hosts[host].message_bytes = Some(message_bytes);
        }
    }

    /// Runs the world together with the programs.
    pub(super) fn run_for(&mut self, world: &mut World, span: Duration) -> Check {
        let end = world.now + nanos(span);
        while world.now < end {
            for host in world.running_hosts() {
                self.read(world, host);
                self.send(world, host);
            }
            world.run_for(STEP)?;
            self.receive(world);
        }
        Ok(())
    }

    /// Checks that no view has changed, no quorum was lost, and no bystander has waited for longer
    /// than `wait_max`.
    pub(super) fn expect_undisturbed(&self, world: &mut World, wait_max: Duration) -> Check {
        let what = format!("a bystander has waited for {:?}", self.longest_wait);
        world.log_world(&what);
        nothing_changed(world)?;
        expect(world, self.longest_wait <= wait_max, what)
    }

    /// Lets both programs of `host` send. The bulk program goes first, so the bystander always
    /// finds the send queue as full as it can be.
    fn send(&mut self, world: &mut World, host: usize) {
        let programs = &mut self.hosts[host];
        if let Some(bytes) = programs.message_bytes {
            let message = message(&self.flooded, bytes);
            while world.client_request(host, BULK, message.clone()) {}
        }

        // The bystander pauses until its message is due. From then on it counts as waiting, whether
        // for room in the send queue or for the delivery.
        let Some(waited) = world.now.checked_sub(programs.bystander_due) else { return };
        self.longest_wait = self.longest_wait.max(Duration::from_nanos(waited));
        if !programs.bystander_has_sent {
            let message = message(&self.quiet, BYSTANDER_BYTES);
            programs.bystander_has_sent = world.client_request(host, BYSTANDER, message);
        }
    }

    /// Lets the bulk program of `host` read for one step. Then tells the node whether the program
    /// is slow, as the daemon would.
    fn read(&mut self, world: &mut World, host: usize) {
        let programs = &mut self.hosts[host];
        let Some(portion) = programs.read_bytes_per_ms else { return };
        let read_bytes = programs.delivered_bytes.min(programs.read_bytes + portion);
        let unread_bytes =
            usize::try_from(programs.delivered_bytes - read_bytes).unwrap_or(usize::MAX);
        programs.read_bytes = read_bytes;
        programs.unread_bytes_max = programs.unread_bytes_max.max(unread_bytes);

        let backlog = if unread_bytes > 0 {
            Some(Backlog { session: BULK, unread_bytes, read_bytes })
        } else {
            None
        };
        let now = world.hosts[host].clock.local(world.now);
        if let Some(slow) = programs.readers.observe(now, backlog.as_slice()) {
            // A running node never refuses this command.
            _ = world.command(host, Command::SetSlowReaders(slow));
        }
    }

    /// Counts the messages that were delivered in the last step. A bystander that gets its own
    /// message back schedules the next one.
    fn receive(&mut self, world: &mut World) {
        for (host, message) in world.group_messages.replace(Vec::new()).unwrap_or_default() {
            let programs = &mut self.hosts[host];
            let is_own = message.sender.node == world.hosts[host].node;
            if message.group == self.flooded {
                programs.delivered_bytes += message.payload.len() as u64;
                if is_own {
                    programs.own_bytes += message.payload.len() as u64;
                }
            } else if is_own {
                programs.bystander_due = world.now + nanos(BYSTANDER_PAUSE);
                programs.bystander_has_sent = false;
            }
        }
    }
}

/// Lets the program `session` on each running host join the group `name`.
fn join(world: &mut World, session: Session, name: &[u8]) -> Result<GroupName, Violation> {
    let group =
        GroupName::new(name).map_err(|error| Violation::new("scenario", &[], error.to_string()))?;
    for host in world.running_hosts() {
        let join = GroupRequest::Join { group: group.clone(), pid: pid(session) };
        let has_joined = world.client_request(host, session, join);
        expect(world, has_joined, format!("a program on host {host} joins {group:?}"))?;
    }
    Ok(group)
}

fn message(group: &GroupName, bytes: usize) -> GroupRequest {
    GroupRequest::Send { group: group.clone(), payload: vec![0; bytes].into(), safe: false }
}
