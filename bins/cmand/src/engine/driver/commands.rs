//! Executes the commands that other threads send to the *node*, which is the state machine of the
//! cluster protocol. Each input of the node is also recorded, so that it can be replayed.

use super::NodeDriver;
use crate::engine::{EngineCommand, Snapshot, requests::group_list};
use cman_io::{clock, interface::Interface};
use cman_node::{Command, CommandError, Links, VoteChangeError};
use cman_record::Record;
use cman_types::{Instant, VoteChange};
use std::net::IpAddr;
use tokio::sync::oneshot;

/// The most commands that are executed before datagrams are read again.
const COMMANDS_BUDGET: usize = 32;

impl NodeDriver {
    pub(super) fn handle_commands(&mut self) {
        for _ in 0..COMMANDS_BUDGET {
            let Some(command) = self.commands.take() else { return };
            self.handle_command(command);
        }
        // Commands may be left, so do not wait before the next run.
        self.waker.wake();
    }

    /// Tells the node which clients read their messages too slowly, so that it makes their senders
    /// wait.
    pub(super) fn report_slow_readers(&mut self) {
        let now = clock::now();
        if let Some(sessions) = self.dispatcher.check_readers(now) {
            // The node accepts this command in every state.
            let _never = self.run_command(now, Command::SetSlowReaders(sessions));
        }
    }

    fn handle_command(&mut self, command: EngineCommand) {
        let now = clock::now();
        // The client may have given up, so a reply that cannot be sent is dropped.
        match command {
            EngineCommand::ChangeVotes { change, answer } => self.change_votes(now, change, answer),
            EngineCommand::Command { command, answer } => {
                let result = self.run_command(now, command);
                // The command may have changed the lease (the time until which this node may act),
                // and the client must see that when it gets the answer.
                self.publish_lease();
                let _gave_up = answer.send(result);
            }
            EngineCommand::ReadRecorder(answer) => {
                let chunks = super::lock(&self.recorder).chunks(now);
                let _gave_up = answer.send(chunks);
            }
            EngineCommand::PeerResolved { node, address } => {
                self.enable_multicast_loop_if_local(address.ip());
                if let Err(why) = self.run_command(now, Command::Resolved { node, address }) {
                    tracing::debug!("the address {address} of node {node} is ignored: {why}");
                }
            }
            EngineCommand::Status(answer) => {
                let _gave_up = answer.send(self.snapshot(now));
            }
            EngineCommand::FenceRecord(node, answer) => {
                let _gave_up = answer.send(self.node.fence_record(node).cloned());
            }
            EngineCommand::PrepareNetwork { id, config, answer } => {
                let _gave_up = answer.send(self.network.prepare(id, &config));
            }
            EngineCommand::SetLinks { links, passive, answer } => {
                let problems = self.network.set_links(links).into_iter();
                let problems = problems.map(|(link, problem)| format!("link {link}: {problem}"));
                let links = Links { numbers: self.network.links(), passive };
                let _gave_up = answer.send((links.numbers.clone(), problems.collect()));
                // The node accepts this command in every state.
                let _never = self.run_command(now, Command::SetLinks(links));
            }
            EngineCommand::InterfaceRecreated(interface) => self.rejoin_multicast(&interface),
            EngineCommand::Remembered(number) => {
                // The node accepts this command in every state.
                let _never = self.run_command(now, Command::Remembered { number });
            }
            EngineCommand::StateStored(stored) => {
                self.record(now, &Record::Stored(stored));
                self.node.handle_stored(now, stored);
            }
        }
    }

    fn snapshot(&self, now: Instant) -> Snapshot {
        let mut status = self.node.status(now);
        // The node lists a path to each member on every link (network), even where that member has
        // no address.
        self.network.retain_paths(&mut status);
        let own = status.me.node;
        Snapshot {
            at: now,
            status,
            ports: self.node.ports_bound().collect(),
            stream: self.node.stream_stats(),
            lockspaces: group_list::lockspaces(self.node.groups(), own),
            held_locks: self.node.held_locks().map(|terms| terms.name.clone()).collect(),
            slow_member: self.node.bottleneck(now),
            slow_program: self.dispatcher.slow_program().map(str::to_owned),
            service_holders: self.node.service_holders(now),
            has_attended_unit: self.node.has_attended_unit(),
            last_contact: self.node.last_contact(),
        }
    }

    /// Starts a change of votes. The reply is sent when the node returns
    /// [`cman_node::Event::VoteChangeDone`].
    fn change_votes(
        &mut self,
        now: Instant,
        change: VoteChange,
        answer: oneshot::Sender<Result<(), VoteChangeError>>,
    ) {
        // The ticket identifies the change in that event. It only has to differ from the tickets
        // that are still waiting.
        let ticket =
            self.progress.vote_changes.last_key_value().map_or(1, |(last, _)| last.wrapping_add(1));
        self.progress.vote_changes.insert(ticket, answer);
        if self.run_command(now, Command::ChangeVotes { ticket, change }).is_err() {
            self.progress.vote_changes.remove(&ticket);
        }
    }

    fn run_command(&mut self, now: Instant, command: Command) -> Result<(), CommandError> {
        self.record(now, &Record::Command(command.clone()));
        let answer = self.node.handle_command(now, command);
        self.record_output(|| Record::answer(&answer));
        answer
    }

    /// Multicasts reach a peer on this machine only if the socket loops them back.
    fn enable_multicast_loop_if_local(&mut self, peer: IpAddr) {
        if !self.local_addresses.contains(&peer) {
            return;
        }
        if let Err(error) = self.network.set_multicast_loop(true) {
            tracing::warn!("nodes on this machine do not receive each other's multicasts: {error}");
        }
    }

    fn rejoin_multicast(&mut self, interface: &Interface) {
        let name = &interface.name;
        match self.network.rebind_interface(interface) {
            Ok(()) => {
                tracing::info!("interface {name} was recreated; multicast works again")
            }
            Err(error) => tracing::warn!(
                "interface {name} was recreated, but multicast cannot use it: {error}; restart \
                 the daemon when services may stop"
            ),
        }
    }
}
