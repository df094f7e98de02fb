//! The *engine thread*, and the [`EngineHandle`] by which other threads reach it.
//!
//! The engine thread runs the *node*: the state machine of the cluster protocol, which does no I/O
//! itself. The thread must never block, or the other members would miss its heartbeats. So other
//! threads put an [`EngineCommand`] into a bounded queue, and wait for the answer on a channel that
//! they send along. In the other direction, the engine thread publishes [`EngineEvent`]s.

pub(crate) mod command_queue;
pub(crate) mod companion;
pub(crate) mod disk;
pub(crate) mod driver;
pub(crate) mod further_links;
mod lock_changes;
pub(crate) mod network;
pub(crate) mod peers;
pub(crate) mod record_file;
pub(crate) mod requests;
pub(crate) mod thread;
pub(crate) mod transmit;

use cman_io::{
    interface::Interface,
    udp::{UdpConfig, UdpError},
    waker::Waker,
};
use cman_ipc::{ErrorCode, ErrorReply, Reply};
use cman_node::{
    Command, CommandError, Event, FenceProgress, FenceRecord, Status, StreamStats, VoteChangeError,
};
use cman_record::Chunk;
use cman_replicated::locks::ServiceHolders;
use cman_types::{ConfigId, Instant, NodeId, ViewId, VoteChange, VoteVersion, lock::LockName};
use command_queue::{CommandSender, SendError};
use further_links::LinkSetup;
use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::{
    sync::{Notify, oneshot},
    time::{sleep, timeout},
};

/// An engine thread that does not reply within this time counts as stalled.
const REPLY_TIMEOUT: Duration = Duration::from_secs(2);
/// The pause before a command is put into a full queue again.
const QUEUE_RETRY_INTERVAL: Duration = Duration::from_millis(1);

/// Commands for the engine thread. It executes them between datagrams.
#[derive(Debug)]
pub(crate) enum EngineCommand {
    /// Replies when the votes are changed or cannot be changed.
    ChangeVotes {
        change: VoteChange,
        answer: oneshot::Sender<Result<(), VoteChangeError>>,
    },
    /// Replies whether the node accepts the command.
    Command {
        command: Command,
        answer: oneshot::Sender<Result<(), CommandError>>,
    },
    /// Replies with the contents of the flight recorder, which keeps the node's latest inputs.
    ReadRecorder(oneshot::Sender<Vec<Chunk>>),
    /// The name of another node was resolved.
    PeerResolved {
        node: NodeId,
        address: SocketAddr,
    },
    /// Opens the sockets that a new configuration needs, before it takes effect. Replies with
    /// warnings, or with the error that makes this impossible.
    PrepareNetwork {
        id: ConfigId,
        config: UdpConfig,
        answer: oneshot::Sender<Result<Vec<UdpError>, UdpError>>,
    },
    /// Opens and closes sockets so that exactly these links (networks) are open besides the first.
    SetLinks {
        links: Vec<LinkSetup>,
        /// Whether messages travel on one link at a time instead of all.
        passive: bool,
        /// Receives the numbers of the open links, and the problems.
        answer: oneshot::Sender<(Vec<u8>, Vec<String>)>,
    },
    /// The interface with this node's address was recreated, so multicast must be set up again.
    InterfaceRecreated(Interface),
    Status(oneshot::Sender<Snapshot>),
    /// Replies with what is known about the fencing of a node. Clients ask this for each node, so
    /// it must be cheaper than a whole status.
    FenceRecord(NodeId, oneshot::Sender<Option<FenceRecord>>),
    /// The disk thread has written the state file, with this version of the votes.
    StateStored(VoteVersion),
    /// The disk thread has handled the request with this number to store the node's *memory*, which
    /// is what it must know about fencing after a restart.
    Remembered(u64),
}

/// The state of the node at one moment.
#[derive(Debug)]
pub(crate) struct Snapshot {
    pub(crate) at: Instant,
    pub(crate) status: Status,
    /// Statistics of the messages. `None` before the first view (agreed list of members).
    pub(crate) stream: Option<StreamStats>,
    /// The member that has been slowing this node's messages down for a while.
    pub(crate) slow_member: Option<NodeId>,
    /// The program on this node that has been holding senders back for a while.
    pub(crate) slow_program: Option<String>,
    /// The ports that clients have bound at this node, in order to exchange messages with other
    /// nodes.
    pub(crate) ports: Vec<u8>,
    /// The lockspaces of the kernel's lock manager (DLM) that are in use on this node.
    pub(crate) lockspaces: Vec<String>,
    /// The cluster-wide locks under which a service or a job may run on this node.
    pub(crate) held_locks: Vec<LockName>,
    /// The requests of all members for the locks of services.
    pub(crate) service_holders: ServiceHolders,
    /// Whether a systemd unit of a service may be running on this node, and a connected client is
    /// responsible for stopping it.
    pub(crate) has_attended_unit: bool,
    /// When this node's lease (its time-limited permission to act) was last renewed in a view whose
    /// members had finished exchanging their state.
    pub(crate) last_contact: cman_replicated::locks::Contact,
}

/// Events of the node that concern the whole daemon.
#[derive(Debug)]
pub(crate) enum EngineEvent {
    Node(Box<Event>),
    /// The members of this view have finished exchanging their state, and all resulting changes of
    /// process groups have been reported.
    Synced(ViewId),
    /// A client bound a port of this node, or released it.
    Port {
        port: u8,
        bound: bool,
    },
    /// The fencing of a node was requested, began or ended.
    Fencing {
        node: NodeId,
        step: FencingStep,
    },
    /// The queue of events was full, so events before this one are missing.
    Dropped,
}

/// What happened to the fencing of a node.
#[derive(Debug)]
pub(crate) enum FencingStep {
    /// The node still has to be fenced. The value says how far that has got.
    Open(FenceProgress),
    /// It was fenced.
    Done(FenceRecord),
}

/// Why the engine thread ended.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Outcome {
    /// The node left the cluster cleanly.
    Left,
    /// The node left, but its votes are still expected although a client requested their removal.
    /// The text is one sentence.
    LeftWithVotes(String),
    /// The thread was ended without leaving the cluster.
    Stopped,
    /// The node was killed or refused for good. The text is one sentence.
    Fatal(String),
}

/// Why the engine thread does not reply.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum EngineError {
    #[error("the daemon is overloaded")]
    Busy,
    #[error("the protocol thread of the daemon is stalled")]
    Stalled,
    #[error("the daemon is stopping")]
    Ended,
}

/// Signals between the threads that work even while the command queue is full.
#[derive(Debug, Default)]
pub(crate) struct EngineControl {
    /// Incremented with each run of the thread's loop.
    pub(crate) progress: AtomicU64,
    /// The thread must end now, without leaving the cluster.
    pub(crate) stopping: AtomicBool,
    /// Notified when the locks of services may have changed.
    pub(crate) services_changed: Notify,
    /// For the clients that wait for changes of the locks.
    pub(crate) lock_changes: lock_changes::LockChanges,
}

/// Sends commands to the engine thread. Clones reach the same thread.
#[derive(Clone, Debug)]
pub(crate) struct EngineHandle {
    pub(crate) commands: CommandSender<EngineCommand>,
    pub(crate) waker: Waker,
    pub(crate) control: Arc<EngineControl>,
}

impl EngineHandle {
    pub(crate) async fn status(&self) -> Result<Snapshot, EngineError> {
        self.request(EngineCommand::Status).await
    }

    pub(crate) async fn fence_record(
        &self,
        node: NodeId,
    ) -> Result<Option<FenceRecord>, EngineError> {
        self.request(|answer| EngineCommand::FenceRecord(node, answer)).await
    }

    /// Runs a command of the node. The inner error is the node's refusal.
    pub(crate) async fn run_command(
        &self,
        command: Command,
    ) -> Result<Result<(), CommandError>, EngineError> {
        self.request(|answer| EngineCommand::Command { command, answer }).await
    }

    /// Changes votes. This takes as long as the cluster needs. The inner error is the reason why
    /// the votes stay as they are.
    pub(crate) async fn change_votes(
        &self,
        change: VoteChange,
    ) -> Result<Result<(), VoteChangeError>, EngineError> {
        let (answer, outcome) = oneshot::channel();
        self.enqueue(EngineCommand::ChangeVotes { change, answer }).await?;
        outcome.await.map_err(|_| EngineError::Ended)
    }

    /// Ends the thread without leaving the cluster. A stalled thread ends when it runs again.
    pub(crate) fn stop(&self) {
        self.control.stopping.store(true, Ordering::Relaxed);
        self.waker.wake();
    }

    /// Sends a command that must not be lost. Blocks while the queue is full, so the thread that
    /// serves the clients must not call this.
    pub(crate) fn send_blocking(&self, mut command: EngineCommand) {
        while let Err(SendError::Full(returned)) = self.commands.try_send(command) {
            command = returned;
            std::thread::sleep(QUEUE_RETRY_INTERVAL);
        }
        self.waker.wake();
    }

    /// Returns how often the thread's loop has run, and wakes the thread so that it runs again. So
    /// if the next call returns the same number, the thread has not been able to run.
    pub(crate) fn progress(&self) -> u64 {
        let progress = self.control.progress.load(Ordering::Relaxed);
        self.waker.wake();
        progress
    }

    /// Sends a command and returns its answer.
    pub(crate) async fn request<T>(
        &self,
        command: impl FnOnce(oneshot::Sender<T>) -> EngineCommand,
    ) -> Result<T, EngineError> {
        let (sender, answer) = oneshot::channel();
        self.enqueue(command(sender)).await?;
        match timeout(REPLY_TIMEOUT, answer).await {
            Ok(Ok(answer)) => Ok(answer),
            Ok(Err(_)) => Err(EngineError::Ended),
            Err(_) => Err(EngineError::Stalled),
        }
    }

    /// Sends a command. Waits while the queue is full, because many clients may send requests at
    /// the same moment, and the thread takes them all when it wakes up.
    pub(crate) async fn enqueue(&self, mut command: EngineCommand) -> Result<(), EngineError> {
        let since = std::time::Instant::now();
        loop {
            command = match self.commands.try_send(command) {
                Ok(()) => {
                    self.waker.wake();
                    return Ok(());
                }
                Err(SendError::Closed) => return Err(EngineError::Ended),
                Err(SendError::Full(command)) => command,
            };
            if since.elapsed() > REPLY_TIMEOUT {
                return Err(EngineError::Busy);
            }
            sleep(QUEUE_RETRY_INTERVAL).await;
        }
    }
}

impl From<EngineError> for Reply {
    fn from(error: EngineError) -> Self {
        Self::Error(engine_unavailable(error))
    }
}

/// The reply to a client when the engine thread does not reply.
pub(crate) fn engine_unavailable(error: EngineError) -> ErrorReply {
    let (code, advice) = match error {
        EngineError::Busy => (ErrorCode::Busy, "try again"),
        EngineError::Stalled => {
            (ErrorCode::Failed, "check whether this machine is overloaded, and try again")
        }
        EngineError::Ended => (ErrorCode::Ending, "start it again with `cman start`"),
    };
    ErrorReply { code, text: error.to_string(), advice: advice.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(flavor = "current_thread")]
    async fn full_queue_blocks_the_caller() {
        let (commands, received) = command_queue::bounded(1);
        let engine =
            EngineHandle { commands, waker: Waker::new().unwrap(), control: Arc::default() };

        // The first command fills the queue, so the second one has to wait.
        engine.send_blocking(EngineCommand::Status(oneshot::channel().0));
        let request =
            tokio::spawn(async move { engine.request(EngineCommand::ReadRecorder).await });
        tokio::task::yield_now().await;

        // Once there is room, the second command arrives, and its caller gets the answer.
        assert!(matches!(received.take(), Some(EngineCommand::Status(_))));
        let answer = async {
            loop {
                match received.take() {
                    Some(EngineCommand::ReadRecorder(answer)) => {
                        break drop(answer.send(Vec::new()));
                    }
                    Some(other) => panic!("{other:?}"),
                    None => sleep(QUEUE_RETRY_INTERVAL).await,
                }
            }
        };
        timeout(REPLY_TIMEOUT, answer).await.expect("the caller tries again");
        assert!(request.await.unwrap().is_ok());
    }
}
