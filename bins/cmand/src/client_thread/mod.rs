//! The main loop of the *client thread*, which serves the local programs that use the daemon.
//!
//! The cluster protocol runs on another thread, the *engine thread*, which must never block. It
//! puts its messages for clients and its events into a queue, the *outbox*. The client thread
//! delivers them. It also accepts clients, handles signals, pings systemd's watchdog, and runs the
//! periodic tasks in the submodules.

mod event_log;
mod file_checks;
mod free_memory;
mod gfs2_checks;
mod link_upkeep;
pub(crate) mod managed_services;
mod monitor;
mod neighbours;
mod other_family;
pub(crate) mod wall_clock;

use crate::{
    clients::{
        access::{
            client_limits::{ClientLimits, Place, Places},
            client_sockets::{Access, ClientProtocol, ClientSocket},
            peer::Peer,
        },
        queue::error_replies::error_reply,
    },
    configuration::ConfigTask,
    connections::{connection, handshake, legacy_connection},
    context::Context,
    engine::{
        EngineEvent, Outcome,
        requests::outbox::{Outbox, Outgoing, QueuedEvent},
    },
    events::{membership_log::explain_withdrawals, notifications},
    flag_files::removal_mark::{RemovalMark, proves_removal},
    handlers::{
        config_changes, device_state, fencing, member_events, replacement, shutdown, voting,
    },
    log::{debug, rate_limit::RateLimitedLog},
};
use cman_diagnosis::announcement::Announcement;
use cman_io::systemd::Systemd;
use cman_io::{clock, signals::while_blocked};
use cman_ipc::{
    ErrorCode, Message, Notice, Reply,
    event::{Event as ClientEvent, EventMessage, PortEvent, ShutdownEvent},
};
use cman_node::Event;
use cman_replicated::Session;
use std::{
    cell::Cell,
    convert::Infallible,
    future::{pending, poll_fn},
    io,
    os::unix::net::UnixListener as StdUnixListener,
    pin::pin,
    rc::Rc,
    sync::Arc,
    task::Poll,
    time::Duration,
};
use tokio::{
    net::{UnixListener, UnixStream},
    signal::unix::{Signal, SignalKind, signal},
    sync::{
        oneshot::{self, error::TryRecvError},
        watch,
    },
    task::{JoinError, JoinHandle, JoinSet, yield_now},
    time::{Instant, MissedTickBehavior, interval, sleep_until, timeout},
};

/// How many rejected clients may have a task that sends them the reason, at the same time.
const REJECTIONS_MAX: usize = 32;
/// When the daemon ends, clients have this many time slices to read their last messages. A single
/// timeout would be used up by a pause of the machine, which costs only one slice.
const SHUTDOWN_SLICES: u32 = 50;
const SHUTDOWN_SLICE: Duration = Duration::from_millis(10);

/// How long the disk may take to store the last configuration when the daemon ends.
const CONFIG_TASKS_MAX: Duration = Duration::from_secs(2);
/// The pause after a client could not be accepted, usually because no descriptor was free.
const ACCEPT_RETRY_AFTER: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(crate) struct ClientThread {
    context: Arc<Context>,
    systemd: Rc<Systemd>,
    listeners: ClientListeners,
    /// The flag file that tells other programs that this node was removed from the cluster.
    removal_mark: RemovalMark,
    /// The task of each connection. It returns the connection's place, so that it can be freed.
    clients: JoinSet<Place>,
    /// Counts the connections against their limits. Each connection takes one *place*.
    places: Places,
    /// The tasks that send rejected clients the reason.
    rejected: JoinSet<()>,
    /// No client is accepted before this time, because accepting failed.
    accept_after: Option<Instant>,
    accept_errors: RateLimitedLog,
    /// Set when all connections must close.
    stopping: watch::Sender<bool>,
    /// Whether SIGTERM or SIGINT was received.
    stop_requested: bool,
    /// Whether this node had quorum according to the last quorum event.
    was_quorate: Cell<bool>,
}

/// Listening sockets and signals.
#[derive(Debug)]
pub(crate) struct ClientListeners {
    sockets: Vec<(UnixListener, ClientSocket)>,
    signals: Signals,
}

/// Signals are handled from the creation of this value on.
#[derive(Debug)]
pub(crate) struct Signals {
    terminate: Signal,
    interrupt: Signal,
    hangup: Signal,
}

impl Signals {
    /// Must be called within a runtime.
    pub(crate) fn catch() -> io::Result<Self> {
        while_blocked(|| {
            Ok(Self {
                terminate: signal(SignalKind::terminate())?,
                interrupt: signal(SignalKind::interrupt())?,
                hangup: signal(SignalKind::hangup())?,
            })
        })
    }
}

impl ClientListeners {
    /// Must be called within a runtime.
    pub(crate) fn open(
        signals: Signals,
        sockets: Vec<(StdUnixListener, ClientSocket)>,
    ) -> io::Result<Self> {
        let mut registered = Vec::new();
        for (listener, socket) in sockets {
            registered.push((UnixListener::from_std(listener)?, socket));
        }
        Ok(Self { sockets: registered, signals })
    }
}

/// Waits for the end of a pause, and then for a client. Earlier sockets have priority.
async fn next_client(
    sockets: &[(UnixListener, ClientSocket)],
    paused_until: Option<Instant>,
) -> (io::Result<UnixStream>, ClientSocket) {
    if let Some(end) = paused_until.filter(|end| Instant::now() < *end) {
        sleep_until(end).await;
    }
    poll_fn(|context| {
        for (listener, socket) in sockets {
            if let Poll::Ready(client) = listener.poll_accept(context) {
                return Poll::Ready((client.map(|(stream, _)| stream), *socket));
            }
        }
        Poll::Pending
    })
    .await
}

impl ClientThread {
    /// Must be called within the runtime of `listeners`.
    pub(crate) fn new(
        context: Arc<Context>,
        systemd: Systemd,
        listeners: ClientListeners,
        removal_mark: RemovalMark,
    ) -> Self {
        Self {
            context,
            systemd: Rc::new(systemd),
            listeners,
            removal_mark,
            clients: JoinSet::new(),
            places: Places::new(ClientLimits::for_this_process()),
            rejected: JoinSet::new(),
            accept_after: None,
            accept_errors: RateLimitedLog::default(),
            stopping: watch::Sender::new(false),
            stop_requested: false,
            was_quorate: Cell::new(false),
        }
    }

    /// Serves clients until the engine thread has ended.
    pub(crate) async fn run(
        mut self,
        outbox: Outbox,
        mut outcome: oneshot::Receiver<Outcome>,
    ) -> Outcome {
        let context = self.context.clone();
        let mut tasks = JoinSet::new();
        tasks.spawn(monitor::run(context.clone()));
        tasks.spawn(other_family::run(context.clone()));
        tasks.spawn(wall_clock::follow(context.clone()));
        // This task and `history` are not in the set, because they have work to finish when the
        // daemon ends, after the set has been aborted.
        let configuration = tokio::spawn(config_changes::run(context.clone()));
        tasks.spawn(config_changes::maintenance_end::run(context.clone()));
        tasks.spawn(file_checks::run(context.clone()));
        tasks.spawn(free_memory::run(context.clone()));
        tasks.spawn(gfs2_checks::run(context.clone()));
        tasks.spawn(link_upkeep::run(context.clone()));
        tasks.spawn(neighbours::run(context.clone()));
        tasks.spawn(managed_services::run(context.clone()));
        tasks.spawn(replacement::spread_overlaps(context.clone()));
        tasks.spawn(device_state::run(context.clone()));
        tasks.spawn(voting::request_startup_votes(context.clone()));
        let outages_context = context.clone();
        tasks.spawn(async move { outages_context.outages.run().await });
        let mut watchdog = pin!(run_watchdog(context.clone(), self.systemd.clone()));
        let history = tokio::spawn(async move { context.events.history.run().await });

        let outcome = loop {
            tokio::select! {
                // The branches are checked in this order.
                biased;
                _ = self.listeners.signals.terminate.recv() => self.on_stop_signal("SIGTERM"),
                _ = self.listeners.signals.interrupt.recv() => self.on_stop_signal("SIGINT"),
                _ = self.listeners.signals.hangup.recv() => tracing::info!(
                    "SIGHUP has no effect; use `cman config apply FILE` to apply a new \
                     configuration"
                ),
                // The watchdog comes before new clients, because any local user can keep that
                // branch ready by connecting again and again. Without its pings, systemd would kill
                // the daemon.
                never = &mut watchdog => match never {},
                (client, socket) = next_client(&self.listeners.sockets, self.accept_after) => {
                    self.accept(client, socket);
                    // Such a flood must not starve the other sockets or the branches below either.
                    // So change the order of the sockets, and do the work of those branches here.
                    self.listeners.sockets.rotate_left(1);
                    self.deliver(outbox.take());
                    match outcome.try_recv() {
                        Ok(ended) => break ended,
                        Err(TryRecvError::Closed) => break Outcome::Stopped,
                        Err(TryRecvError::Empty) => {}
                    }
                }
                Some(ended) = self.clients.join_next() => self.on_connection_ended(ended),
                // During a flood of messages this is always ready, so it has a low priority.
                outgoing = outbox.next() => {
                    self.deliver(outgoing);
                    // Lets the tasks run that write to the clients.
                    yield_now().await;
                }
                // The engine thread sends its outcome before it ends.
                ended = &mut outcome => break ended.unwrap_or(Outcome::Stopped),
            }
        };

        tasks.abort_all();
        // Clients may be voting on a request to shut down. Cancel that vote, which must not succeed
        // just because the voters are disconnected below.
        self.context.events.shutdown.decide_to_leave();
        self.deliver(outbox.take());
        self.finish_config_tasks(configuration).await;
        self.mark_removal(&outcome);
        self.notify_shutdown(&outcome).await;
        history.abort();
        outcome
    }

    /// Waits for pending writes of the configuration. A node that a new configuration removes
    /// leaves the cluster at once, and must still store that configuration.
    async fn finish_config_tasks(&self, mut tasks: JoinHandle<()>) {
        self.context.configuration.add_task(ConfigTask::End);
        if timeout(CONFIG_TASKS_MAX, &mut tasks).await.is_err() {
            tasks.abort();
        }
    }

    /// Creates the flag file if this node has left because the configuration no longer lists it.
    /// This must happen before the clients are told of the shutdown.
    fn mark_removal(&self, outcome: &Outcome) {
        let Context { configuration, startup, .. } = &*self.context;
        let has_left = matches!(outcome, Outcome::Left | Outcome::LeftWithVotes(_));
        if has_left && configuration.config().node(startup.own_node.id).is_none() {
            self.removal_mark.set();
        }
    }

    /// Delivers the messages and events of the engine thread. They arrive in two lists, and
    /// `messages_before` of each event restores their common order.
    fn deliver(&self, Outgoing { messages, events, .. }: Outgoing) {
        let mut events = events.into_iter().peekable();
        for (index, (recipients, message)) in messages.into_iter().enumerate() {
            while let Some(event) = events.next_if(|event| event.messages_before <= index) {
                self.publish(event);
            }

            match (&*recipients, message) {
                // This message is not for a client: it comes from the daemon of another member.
                ([Session::DAEMON], Message::Notice(Notice::PortMessage { node, payload, .. })) => {
                    member_events::on_message(&self.context, node, &payload);
                }
                (recipients, message) => self.context.clients.sessions.send(recipients, message),
            }
        }
        for event in events {
            self.publish(event);
        }
    }

    /// Passes an event of the engine thread on to the clients that have subscribed to events.
    fn publish(&self, QueuedEvent { wall_ns, at, event, .. }: QueuedEvent) {
        let Context { events, startup, .. } = &*self.context;
        let publish = |event| {
            events.publish(EventMessage { at: wall_ns, monotonic_ns: at.as_nanos(), event });
        };
        match event {
            EngineEvent::Node(event) => {
                self.on_node_event(&event);
                let mut messages = events.membership_log().record(wall_ns, at, &event);
                explain_withdrawals(&mut messages, &self.context.announcements.withdrawals());
                for message in messages {
                    events.publish(message);
                }

                let quorate = self.context.lease_is_valid();
                // *Ring* is corosync's word for a list of members. `rings` informs the programs
                // that were written for corosync.
                events.rings.on_event(&event, quorate);
                notifications::on_event(&events.subscribers, &event, quorate);
            }
            EngineEvent::Port { port, bound } => {
                publish(ClientEvent::Port(PortEvent { node: startup.own_node.id, port, bound }));
            }
            EngineEvent::Fencing { node, step } => {
                if let Some(event) = fencing::event(&self.context, node, step) {
                    publish(ClientEvent::Fencing(event));
                }
            }
            EngineEvent::Synced(view) => events.rings.on_synced(view),
            EngineEvent::Dropped => {
                tracing::warn!(
                    "event queue overflowed; disconnecting all event subscribers, which must \
                     reconnect"
                );
                let quorate = self.context.lease_is_valid();
                events.subscribers.on_events_lost();
                events.rings.on_events_lost(quorate);
                notifications::notify_state(&events.subscribers, quorate);
            }
        }
    }

    /// Passes an event to the parts of the daemon that it concerns.
    fn on_node_event(&self, event: &Event) {
        let Context { configuration, key_map, health, announcements, startup, .. } = &*self.context;
        event_log::log_event(event, self.was_quorate.get(), &configuration.config());
        if let Event::Quorum { quorate, .. } = *event {
            self.was_quorate.set(quorate);
        }
        debug::log_event(event);

        match *event {
            // A *view* is a new list of members. One that only switches to another configuration
            // changes nothing for systemd's status line. `key_map` has the values that programs
            // written for corosync read.
            Event::View(ref view) => {
                if !view.is_switch() {
                    self.systemd.status(&view.text);
                }
                key_map.on_view(&view.view, |first| health.further_links.addresses_of(first));
            }
            // Members announce their state to each other. This node's own announcement is skipped,
            // because a newer one may be stored already.
            Event::Announced { node, ref value } if node != startup.own_node.id => {
                let announcement = Announcement::decode(value);
                key_map.set_device(node, announcement.device.as_ref());
                if let Some(outages) = &announcement.outages {
                    self.context.outages.receive(&outages.page);
                }
                if let Some(overlaps) = &announcement.overlaps {
                    self.context.overlaps.add(overlaps.page.clone(), &configuration.config());
                }
                announcements.set(node, announcement);
            }
            Event::Quorum { quorate: true, .. } => {
                key_map.on_quorum_gained();
                configuration.add_task(ConfigTask::Agreed);
            }
            // The other nodes have rejected this one, because a newer configuration no longer lists
            // it.
            Event::Fatal { rejection: Some(ref rejection), .. }
                if proves_removal(rejection, configuration.version()) =>
            {
                self.removal_mark.set()
            }
            Event::Job(ref news) => self.context.events.on_job(news.clone()),
            Event::LockConflict(ref conflict) => {
                health.lock_conflicts.report(clock::now(), conflict, &configuration.config());
            }
            // This node is back among members that have fenced it, or granted locks, in its
            // absence.
            Event::Returned(ref news) => replacement::on_return(&self.context, news),
            Event::ConfigReceived { ref file, adopts, is_voter } => {
                configuration.add_task(ConfigTask::Store { file: file.clone(), adopts, is_voter });
            }
            Event::ConfigSwitched { id, agreed } => {
                configuration.add_task(ConfigTask::Switched { id, agreed });
            }
            Event::ConfigRefused { id, by, ref reason } => {
                configuration.add_task(ConfigTask::Refused { id, by, reason: reason.clone() });
            }
            _ => {}
        }
    }

    fn on_stop_signal(&mut self, signal: &'static str) {
        let is_repeated = std::mem::replace(&mut self.stop_requested, true);
        tokio::spawn(shutdown::on_stop_signal(self.context.clone(), signal, is_repeated));
    }

    fn accept(&mut self, client: io::Result<UnixStream>, socket: ClientSocket) {
        self.accept_after = client.is_err().then(|| Instant::now() + ACCEPT_RETRY_AFTER);
        match client {
            Ok(stream) => self.serve(stream, socket),
            Err(error) => {
                let what = || format!("cannot accept a client: {error}");
                self.accept_errors.warn(clock::now(), what);
            }
        }
    }

    /// Serves a client, or rejects it.
    fn serve(&mut self, stream: UnixStream, socket: ClientSocket) {
        let ClientSocket { access, protocol, .. } = socket;
        // Free the places of clients that have disconnected, before the limits are checked.
        while let Some(ended) = self.clients.try_join_next() {
            self.on_connection_ended(ended);
        }

        let peer = Peer::of(&stream, access);
        if peer.needs_admission() && !self.context.key_map.permits(peer.user, peer.group) {
            return self.refuse_unauthorized(stream, &peer);
        }
        let place = Place { user: peer.user, party: peer.party(), size: protocol.slots() };
        if let Err(limit) = self.places.take(place, access == Access::Admin) {
            return self.refuse_at_limit(stream, &peer, protocol, limit);
        }

        let stopping = self.stopping.subscribe();
        let context = self.context.clone();
        self.clients.spawn(async move {
            match protocol {
                ClientProtocol::Current => connection::serve(stream, peer, context, stopping).await,
                ClientProtocol::Legacy => {
                    legacy_connection::serve(stream, peer, context, stopping).await
                }
            }
            place
        });
    }

    fn refuse_unauthorized(&mut self, stream: UnixStream, peer: &Peer) {
        let Peer { user, group, .. } = peer;
        let reason = format!("neither this user nor its group {group} is admitted to users.sock");
        self.context.clients.access_log.on_refused_connection(peer, &reason);

        let text = format!("user {user} with group {group} may not use this daemon");
        let advice = format!("as root, set the key uidgid.uid.{user} or uidgid.gid.{group} to 1");
        self.reject(stream, error_reply(ErrorCode::NotPermitted, text, &advice));
    }

    fn refuse_at_limit(
        &mut self,
        stream: UnixStream,
        peer: &Peer,
        protocol: ClientProtocol,
        limit: usize,
    ) {
        let reason = format!("the limit of {limit} connections is reached");
        self.context.clients.access_log.on_refused_connection(peer, &reason);
        let alarm = format!(
            "the daemon rejects clients of user {}, because {reason}; end the program that keeps \
             so many connections",
            peer.user
        );
        self.context.health.client_limit.set(clock::now(), alarm);

        // The legacy protocol has no message for a rejection, so that client is just disconnected.
        if protocol == ClientProtocol::Current {
            let text = "too many clients are connected to this daemon";
            let advice = "close some of them, or try again";
            self.reject(stream, error_reply(ErrorCode::Busy, text, advice));
        }
    }

    fn on_connection_ended(&mut self, result: Result<Place, JoinError>) {
        // The task cannot have failed, because a panic ends the whole daemon.
        if let Ok(place) = result {
            self.places.free(place);
        }
    }

    /// Sends the reason to a rejected client. If too many rejections are in progress, it is sent
    /// without waiting, and the connection closes at once.
    fn reject(&mut self, stream: UnixStream, error: Reply) {
        while self.rejected.try_join_next().is_some() {}
        if self.rejected.len() < REJECTIONS_MAX {
            self.rejected.spawn(handshake::reject(stream, error));
        } else {
            handshake::send_rejection(&stream, error);
        }
    }

    /// Informs clients that the daemon ends, and gives them time to read it.
    async fn notify_shutdown(&mut self, outcome: &Outcome) {
        self.systemd.stopping();
        let text = match outcome {
            Outcome::Left | Outcome::LeftWithVotes(_) => ShutdownEvent::LEFT.to_owned(),
            Outcome::Stopped => "this daemon was forced to stop".to_owned(),
            Outcome::Fatal(text) => text.clone(),
        };
        self.context.events.shutdown.set_last_reply(final_reply(outcome));
        self.context.events.publish_now(ClientEvent::Shutdown(ShutdownEvent { text }));

        self.stopping.send_replace(true);
        let all = async { while self.clients.join_next().await.is_some() {} };
        // Clients that do not read in time are disconnected.
        let _cut_off = tokio::join!(
            wait_in_slices(all),
            self.context.events.history.finish(),
            self.context.outages.finish()
        );
    }
}

/// Pings systemd's watchdog twice within the time that systemd allows, but only if the engine
/// thread is alive. Reading its `progress` counter also wakes that thread, so the counter must have
/// changed by the next tick.
async fn run_watchdog(context: Arc<Context>, systemd: Rc<Systemd>) -> Infallible {
    let Some(limit) = systemd.watchdog() else { return pending().await };
    let mut ticks = interval(limit / 2);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut last_progress = 0;
    loop {
        ticks.tick().await;
        let progress = context.engine.progress();
        if std::mem::replace(&mut last_progress, progress) != progress {
            systemd.ping_watchdog();
            // If quorum ends when this node leaves, it first waits for the services on the other
            // nodes to stop. That may take longer than systemd allows for a stop.
            if context.events.shutdown.awaits_others() {
                systemd.extend_timeout(limit * 2);
            }
        }
    }
}

/// Waits until all clients have received their last messages. Returns false on timeout.
async fn wait_in_slices(all: impl Future<Output = ()>) -> bool {
    let mut all = pin!(all);
    for _ in 0..SHUTDOWN_SLICES {
        if timeout(SHUTDOWN_SLICE, all.as_mut()).await.is_ok() {
            return true;
        }
    }
    false
}

/// The reply to the client that requested the shutdown.
fn final_reply(outcome: &Outcome) -> Reply {
    match outcome {
        Outcome::Left | Outcome::Stopped => Reply::Done,
        Outcome::Fatal(text) | Outcome::LeftWithVotes(text) => {
            error_reply(ErrorCode::Failed, text, "")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leave_fails_if_the_votes_stay_expected() {
        assert_eq!(final_reply(&Outcome::Left), Reply::Done);
        let reply = final_reply(&Outcome::LeftWithVotes("the disk is full".to_owned()));
        assert!(matches!(reply, Reply::Error(error) if error.text == "the disk is full"));
    }

    #[tokio::test(flavor = "current_thread")]
    async fn machine_pause_does_not_cut_off_last_messages() {
        let mut clients = JoinSet::new();
        // Blocking the only thread simulates a pause that is longer than all slices together.
        clients.spawn(async { std::thread::sleep(SHUTDOWN_SLICE * (SHUTDOWN_SLICES + 10)) });
        // This client needs a few more turns after the pause, which a single timeout would not give
        // it.
        clients.spawn(async {
            for _ in 0..5 {
                yield_now().await;
            }
        });
        let all = async { while clients.join_next().await.is_some() {} };

        assert!(wait_in_slices(all).await);
        assert!(!wait_in_slices(pending()).await, "the wait is limited");
    }
}
