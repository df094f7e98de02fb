//! Fences lost nodes by itself until it is ended, as [`Automatic`] decides.

use crate::{
    cli::Cli,
    messages::Messages,
    signals::{Signals, unhandled, wait_for},
};
use cman_cli::Failure;
use cman_client::{
    Connection, Error, Events, Socket,
    ipc::{
        StatusReply,
        classic::FencingState,
        nodes::{NodeState, NodeStatus},
    },
};
use cman_config::Parsed;
use cman_io::clock;
use cman_services::fencing::automatic::{Action, Automatic, Cluster, Settings};
use cman_types::{Incarnation, Instant, NodeId};
use std::{
    collections::BTreeMap,
    os::fd::AsFd,
    process::{Child, Command, Stdio},
    time::{self, Duration},
};

/// This program, also after its file was replaced.
const SELF: &str = "/proc/self/exe";
/// How often this program looks whether an agent has ended, or tries again what was refused.
const BUSY_INTERVAL: Duration = Duration::from_millis(200);
/// The same while nothing happens: events come at once.
const IDLE_INTERVAL: Duration = Duration::from_secs(60);
/// The reason for a loss if only the daemon of the node has ended.
const DAEMON_ENDED: &str = "ended";
/// The pause before the next attempt to reach the daemon.
const CONNECT_PAUSE: Duration = Duration::from_secs(1);

/// Runs until a signal arrives.
///
/// # Errors
/// If signals cannot be handled.
pub(crate) fn run(cli: &Cli, messages: &Messages) -> Result<(), Failure> {
    let signals = Signals::catch().map_err(unhandled)?;
    let (mut said, mut daemon) = (None, None);
    loop {
        let result =
            Watch::start(cli, messages, &mut daemon).and_then(|mut watch| watch.run(&signals));
        match result {
            Ok(Next::End) => return Ok(()),
            Ok(Next::Restart) => said = None,
            Err(problem) => {
                let text = format!("No node is fenced automatically. {problem}");
                if said.as_ref() != Some(&text) {
                    messages.write(&text);
                    said = Some(text);
                }
            }
        }
        if signals.interrupt(CONNECT_PAUSE).map_err(unhandled)? {
            return Ok(());
        }
    }
}

/// Why the watch of one daemon ended.
enum Next {
    End,
    /// The daemon restarts, or has another configuration.
    Restart,
}

/// A daemon with one configuration.
struct Watch<'a> {
    cli: &'a Cli,
    messages: &'a Messages,
    daemon: Connection,
    events: Events,
    own: NodeId,
    version: u64,
    names: BTreeMap<NodeId, String>,
    /// `None` if the configuration does not switch it on.
    automatic: Option<Automatic>,
    /// The nodes that this program fences.
    running: BTreeMap<NodeId, Child>,
}

impl<'a> Watch<'a> {
    /// `known` is the incarnation of the daemon that was watched before. Another one may have
    /// started with the cluster.
    fn start(
        cli: &'a Cli,
        messages: &'a Messages,
        known: &mut Option<Incarnation>,
    ) -> Result<Self, Error> {
        let open = || Connection::open(&cli.run_dir, Socket::Admin, "fence_node");
        let (events, mut daemon) = (open()?.subscribe()?, open()?);
        let StatusReply { node: own, config_version: version, incarnation, .. } =
            daemon.status()?;
        let content = daemon.configuration()?;
        let parsed = cman_config::parse("cluster.conf", &content).ok();
        let names = parsed.iter().flat_map(|parsed| &parsed.config.nodes);
        let names = names.map(|node| (node.id, node.name.clone())).collect();
        let is_start = known.replace(incarnation) != Some(incarnation);
        let automatic = parsed.as_ref().and_then(|parsed| automatic(parsed, is_start));
        if automatic.is_some() {
            messages.write("Lost nodes are fenced automatically.");
        }
        let running = BTreeMap::new();
        Ok(Self { cli, messages, daemon, events, own, version, names, automatic, running })
    }

    fn run(&mut self, signals: &Signals) -> Result<Next, Error> {
        loop {
            if self.daemon.version()?.config_version != self.version && self.running.is_empty() {
                return Ok(Next::Restart);
            }
            self.reap()?;
            let next = time::Instant::now() + self.act()?.since(clock::now());
            let descriptors = [signals.as_fd(), self.events.as_fd()];
            let [is_ended, has_event] = wait_for(descriptors, next).map_err(|_| Error::Closed)?;
            if is_ended {
                self.end();
                return Ok(Next::End);
            }
            if has_event && !self.take_events()? {
                return Ok(Next::Restart);
            }
        }
    }

    /// Reads the events that have arrived: they only say that something changed. Returns whether
    /// the daemon goes on.
    fn take_events(&mut self) -> Result<bool, Error> {
        loop {
            match self.events.next_within(Some(Duration::ZERO)) {
                Ok(Some(_)) => {}
                Ok(None) => return Ok(false),
                Err(Error::TimedOut { .. }) => return Ok(true),
                Err(error) => return Err(error),
            }
        }
    }

    /// Does what is due. Returns when to look again if no event comes before.
    fn act(&mut self) -> Result<Instant, Error> {
        let now = clock::now();
        let (soon, late) = (now + BUSY_INTERVAL, now + IDLE_INTERVAL);
        if self.automatic.is_none() {
            return Ok(late);
        }
        let Some(cluster) = self.observe()? else { return Ok(soon) };
        let actions = self.automatic.as_mut().map(|it| it.decide(now, cluster));
        for action in actions.into_iter().flatten() {
            match action {
                Action::Fence(node) => self.fence(node)?,
                Action::Settle(unknown) => {
                    let own = self.own;
                    self.refusable(|daemon| daemon.settle_fencing(own, unknown))?;
                }
                Action::ActAlone => {
                    self.messages.write("The other node is off: this one continues alone.");
                    self.refusable(|daemon| daemon.set_expected_votes(1))?;
                }
                Action::ActTogether => {
                    self.refusable(|daemon| daemon.set_expected_votes(2))?;
                }
            }
        }
        if !self.running.is_empty() {
            return Ok(soon);
        }
        Ok(self.automatic.as_ref().and_then(|it| it.next_decision(soon)).unwrap_or(late).min(late))
    }

    /// The members come first: what is known about a node that is no member then is newer.
    fn observe(&mut self) -> Result<Option<Cluster>, Error> {
        let status = self.daemon.status()?;
        let Some(view) = status.view else { return Ok(None) };
        let nodes = self.daemon.nodes()?.nodes;
        let open = self.daemon.open_fencings()?;
        // Quorum of an earlier view says nothing about nodes that were lost since.
        let now = self.daemon.status()?;
        if now.view.map(|now| now.epoch) != Some(view.epoch) {
            return Ok(None);
        }
        let never_seen = nodes.iter().filter(|node| node.state == NodeState::NeverSeen);
        let ended = |node: &&NodeStatus| node.left_reason.as_deref() == Some(DAEMON_ENDED);
        let fenced = nodes.iter().filter(|node| node.last_fenced.is_some());
        Ok(Some(Cluster {
            me: self.own,
            quorate: status.quorum.quorate && now.quorum.quorate,
            expected_votes: status.quorum.expected_votes,
            members: view.members.into_iter().collect(),
            never_seen: never_seen.map(|node| node.id).collect(),
            restarting: nodes.iter().filter(ended).map(|node| node.id).collect(),
            fenced: fenced.map(|node| node.id).collect(),
            open: open.iter().map(|it| (it.node, it.state == FencingState::Running)).collect(),
        }))
    }

    /// Fences a node, if no other program does.
    fn fence(&mut self, node: NodeId) -> Result<(), Error> {
        if !self.refusable(|daemon| daemon.start_fencing(node, true))? {
            return Ok(());
        }
        let cluster = self.observe()?;
        let may_begin = |it: &Automatic| cluster.is_some_and(|now| it.may_begin(node, &now));
        if !self.automatic.as_ref().is_some_and(may_begin) {
            return self.daemon.fencing_failed(node, "");
        }
        let name = self.names.get(&node).cloned().unwrap_or_else(|| node.to_string());
        self.messages.write(&format!("{name} was lost, and is fenced now."));
        let mut command = Command::new(SELF);
        if let Some(config) = &self.cli.config {
            command.arg("--config").arg(config);
        }
        command.arg("--run-dir").arg(&self.cli.run_dir);
        command.args(["--verbose", "--", &name]).stdin(Stdio::null()).stdout(Stdio::null());
        match command.spawn() {
            Ok(child) => {
                self.running.insert(node, child);
                Ok(())
            }
            Err(error) => self.report_failure(node, &format!("cannot start fence_node: {error}")),
        }
    }

    /// Looks which fencings have ended. `fence_node` reports a success itself.
    fn reap(&mut self) -> Result<(), Error> {
        let ended = |child: &mut Child| match child.try_wait() {
            Ok(None) => None,
            Ok(Some(status)) => Some(status.success()),
            Err(_) => Some(false),
        };
        let results: Vec<(NodeId, bool)> = self
            .running
            .iter_mut()
            .filter_map(|(node, child)| Some((*node, ended(child)?)))
            .collect();
        for (node, is_fenced) in results {
            self.running.remove(&node);
            if !is_fenced {
                self.report_failure(node, "no method succeeded")?;
            }
        }
        Ok(())
    }

    fn report_failure(&mut self, node: NodeId, problem: &str) -> Result<(), Error> {
        if let Some(automatic) = &mut self.automatic {
            automatic.failed(clock::now(), node);
        }
        self.daemon.fencing_failed(node, problem)
    }

    /// Sends a request that the daemon may refuse. Returns whether it was accepted.
    fn refusable(
        &mut self,
        request: impl FnOnce(&mut Connection) -> Result<(), Error>,
    ) -> Result<bool, Error> {
        match request(&mut self.daemon) {
            Ok(()) => Ok(true),
            Err(error) if error.code().is_some() => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Lets agents that run end by themselves: they get the signal, too, or the service manager
    /// ends them.
    fn end(&mut self) {
        for child in self.running.values_mut() {
            let _ended = child.wait();
        }
    }
}

fn automatic(parsed: &Parsed, is_start: bool) -> Option<Automatic> {
    let automatic = parsed.fencing.automatic?;
    let nodes = parsed.config.nodes.iter().map(|node| node.id);
    let has_method =
        |node: &NodeId| parsed.fencing.of(*node).is_some_and(|fencing| !fencing.methods.is_empty());
    let settings = Settings {
        after_loss: automatic.after_loss,
        after_start: automatic.after_start,
        fences_unknown: automatic.fences_unknown,
        token: parsed.config.token,
        survivor_acts: parsed.config.survivor_acts,
        fenceable: nodes.filter(has_method).collect(),
    };
    Some(Automatic::new(clock::now(), settings, is_start))
}
