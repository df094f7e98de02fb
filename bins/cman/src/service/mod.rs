//! The commands for services. Each changes the configuration or moves a lock, and then waits until
//! the keepers have followed.

mod drain;
pub(crate) mod listing;

use crate::{
    cluster::{
        cli::Common,
        deadline::{Deadline, timed_out},
    },
    config::{answer::Answer, change, cli::Files, explain},
};
use cman_cli::Failure;
use cman_client::{
    Connection,
    ipc::{fencing::Standing, services::ServiceState},
    locks::{LockName, MoveTarget},
};
use cman_config::{Config, ServiceConfig, shown};
use cman_edit::{EditError, EditableFile, Edited, NewService};
use cman_submit::Cluster;
use cman_types::NodeId;
use listing::Snapshot;
use serde_json::json;
use std::{
    net::IpAddr,
    time::{Duration, Instant},
};

/// The pause between two questions to the daemon doubles from the first to the second.
const POLL_MIN: Duration = Duration::from_millis(5);
const POLL_MAX: Duration = Duration::from_millis(100);
/// A keeper that runs has made its request within this time.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// KP-01: the last keeper requests a new service within this time, unless it is very slow.
const HEAD_START_MAX: Duration = Duration::from_secs(4);

const ADVICE: &str = "The change stays in force, and the nodes keep trying. See `cman service \
                      list`, and `journalctl -u cman-services` on the nodes.";

/// The services of the cluster, for one command.
#[derive(Debug)]
pub(crate) struct Services<'a> {
    common: &'a Common,
    cluster: Cluster,
    deadline: Deadline,
}

/// What a command waits for.
#[derive(Clone, Copy, Debug)]
enum Goal<'a> {
    Runs,
    /// It runs under a later grant than it does here.
    RunsAnew(&'a Snapshot),
    /// No node has a request for it.
    Gone,
}

impl<'a> Services<'a> {
    pub(crate) fn new(common: &'a Common, cluster: Cluster, timeout: u64) -> Self {
        Self { common, cluster, deadline: Deadline::after(Some(timeout)) }
    }

    /// `cman service add`.
    pub(crate) fn add(&self, service: &NewService<'_>) -> Result<Answer, Failure> {
        self.refuse_address_of_node(service.address)?;
        let answer = self.change(|file| cman_edit::add_service(file, service))?;
        self.conclude(answer, &[service.name], Goal::Runs)
    }

    /// `cman service start`.
    pub(crate) fn start(&self, name: &str) -> Result<Answer, Failure> {
        let answer = self.change(|file| cman_edit::enable_service(file, name, true))?;
        self.conclude(answer, &[name], Goal::Runs)
    }

    /// `cman service stop`.
    pub(crate) fn stop(&self, name: &str) -> Result<Answer, Failure> {
        self.end(name, |file| cman_edit::enable_service(file, name, false))
    }

    /// `cman service remove`.
    pub(crate) fn remove(&self, name: &str) -> Result<Answer, Failure> {
        self.end(name, |file| cman_edit::remove_service(file, name))
    }

    /// Makes a change that ends a service. Its unit may still run on a node that is not fenced.
    fn end(
        &self,
        name: &str,
        edit: impl Fn(&EditableFile) -> Result<Edited, EditError>,
    ) -> Result<Answer, Failure> {
        // A change of the file alone would leave the service running on the other nodes.
        let (mut daemon, config) = (self.common.connect_admin()?, self.configuration()?);
        let service = config.services.iter().find(|it| it.name == name && it.fencing);
        let answer = self.conclude(self.change(edit)?, &[name], Goal::Gone)?;
        let Some(service) = service else { return Ok(answer) };
        let fencing = daemon.fencing_status()?;
        let mut lost = fencing.with(Standing::Lost).filter_map(|lost| config.node(lost.node));
        let Some(node) = lost.find(|node| service.rank(node).is_some()) else {
            return Ok(answer);
        };
        let node = &node.name;
        let sentence =
            format!("Service {name} has stopped on all members, but may still run on {node}.");
        let advice =
            format!("The change stays in force. Wait until {node} is fenced: see `cman status`.");
        Err(Failure::new(sentence, &advice))
    }

    /// `cman service move`.
    pub(crate) fn move_to(&self, name: &str, node: Option<&str>) -> Result<Answer, Failure> {
        let (mut daemon, config) = (self.common.connect_admin()?, self.configuration()?);
        let Some(service) = config.services.iter().find(|service| service.name == name) else {
            let sentence = format!("There is no service {}.", shown(name));
            return Err(Failure::new(sentence, "`cman service list` shows all services."));
        };
        let target = node.map(|node| explain::node(&config, node)).transpose()?;
        let (before, answer) = (Snapshot::read(&mut daemon)?, Answer::new("", json!({})));
        let Some(holder) = before.status(name).node else {
            let sentence = before.row(name).sentence() + ".";
            return Err(Failure::new(sentence, "Only a service that runs can move."));
        };
        if target == Some(holder) {
            return self.conclude(answer, &[name], Goal::Runs);
        }
        if let Some(why) = refusal(&before, &config, service, target) {
            return Err(Failure::new(format!("Service {name} cannot move: {why}."), ""));
        }
        let lock = LockName::of_service(name).map_err(Failure::of)?;
        daemon.move_lock(&lock, target.map_or(MoveTarget::Elsewhere, MoveTarget::Node))?;
        let after = self.wait(&mut daemon, &[name], Goal::RunsAnew(&before))?;
        let node = after.status(name).node;
        if target.map_or(node == Some(holder), |target| node != Some(target)) {
            let row = after.row(name);
            let sentence = format!("The move has failed. {}.", row.sentence());
            return Err(Failure::new(sentence, row.obstacles.join("\n")));
        }
        let mut answer = after.report(answer, &[name]);
        if service.failback {
            answer.messages.push("With `failback` it returns to a better node in a minute.".into());
        }
        Ok(answer)
    }

    /// `None` if no daemon runs here, so that a change only goes into the file.
    fn daemon(&self) -> Result<Option<Connection>, Failure> {
        Ok(self.cluster.membership().map(|_| self.common.connect_admin()).transpose()?)
    }

    /// Its messages are printed at once, because the wait may take long, or fail.
    fn change(
        &self,
        change: impl Fn(&EditableFile) -> Result<Edited, EditError>,
    ) -> Result<Answer, Failure> {
        let mut answer = change::run(&self.cluster, &Files::default(), change)?;
        if !self.common.json {
            answer.messages.drain(..).for_each(|message| cman_cli::message(&message));
        }
        Ok(answer)
    }

    fn configuration(&self) -> Result<Config, Failure> {
        let present = self.cluster.configuration()?.config;
        Ok(cman_config::parse(present.name(), present.bytes())?.config)
    }

    /// The configuration has host names, so only the daemon knows the addresses of the nodes.
    fn refuse_address_of_node(&self, address: Option<&str>) -> Result<(), Failure> {
        let address = address.and_then(|text| text.trim().parse::<IpAddr>().ok());
        let Some((address, mut daemon)) = address.zip(self.daemon()?) else { return Ok(()) };
        match daemon.nodes()?.nodes.iter().find(|node| node.addresses.contains(&address)) {
            Some(node) => Err(Failure::new(
                format!("{address} is the address of {}.", node.name),
                "Choose a free address of the network in which clients reach the nodes.",
            )),
            None => Ok(()),
        }
    }

    fn conclude(&self, answer: Answer, names: &[&str], goal: Goal<'_>) -> Result<Answer, Failure> {
        let Some(mut daemon) = self.daemon()? else { return Ok(answer) };
        Ok(self.wait(&mut daemon, names, goal)?.report(answer, names))
    }

    /// Waits until each service has reached the goal, or is not expected to.
    fn wait(
        &self,
        daemon: &mut Connection,
        names: &[&str],
        goal: Goal<'_>,
    ) -> Result<Snapshot, Failure> {
        let began = Instant::now();
        let (mut pause, mut active_at) = (POLL_MIN, began);
        loop {
            let now = Snapshot::read(daemon)?;
            let missed: Vec<_> = names.iter().filter(|name| !goal.is_reached(&now, name)).collect();
            // The next command may move the service, so the other nodes get a moment to be ready.
            let is_over = began.elapsed() > HEAD_START_MAX || self.deadline.has_passed();
            let is_complete = names.iter().all(|name| have_all_answered(&now, name));
            if missed.is_empty() && (is_complete || is_over) {
                return Ok(now);
            }
            if missed.is_empty() {
                self.deadline.sleep(pause);
                continue;
            }
            if !missed.iter().all(|name| has_no_candidate(&now, name)) {
                active_at = Instant::now();
            }
            let is_late = active_at.elapsed() > REQUEST_TIMEOUT;
            let sentences = missed.iter().map(|name| now.row(name).sentence() + ".");
            let sentences = sentences.collect::<Vec<_>>().join(" ");
            if is_late || missed.iter().all(|name| has_failed(&now, name)) {
                return Err(Failure::new(sentences, ADVICE));
            }
            if self.deadline.has_passed() {
                return Err(timed_out(format!("The time is over. {sentences}"), ADVICE));
            }
            self.deadline.sleep(pause);
            pause = (pause * 2).min(POLL_MAX);
        }
    }
}

impl Goal<'_> {
    fn is_reached(self, now: &Snapshot, name: &str) -> bool {
        let token = |snapshot: &Snapshot| snapshot.holder(name).and_then(|it| it.token);
        match self {
            Self::Runs => now.status(name).state == ServiceState::Running,
            Self::RunsAnew(before) => {
                token(now) > token(before) && Self::Runs.is_reached(now, name)
            }
            Self::Gone => now.is_quorate && now.requests(name).next().is_none(),
        }
    }
}

fn has_no_candidate(now: &Snapshot, name: &str) -> bool {
    let status = now.status(name);
    status.state == ServiceState::Down && status.standby.is_empty()
}

/// Whether its holder cannot stop it, or each of its nodes has said why it cannot run it.
fn has_failed(now: &Snapshot, name: &str) -> bool {
    let status = now.status(name);
    status.state == ServiceState::Stopping && status.reason.starts_with("cannot stop")
        || has_no_candidate(now, name) && have_all_answered(now, name)
}

/// Whether each member for which a service is meant has a request for it.
fn have_all_answered(now: &Snapshot, name: &str) -> bool {
    let declines = |node| now.requests(name).any(|it| it.node == node && !it.terms.is_candidate);
    now.status(name).obstacles.iter().all(|obstacle| declines(obstacle.node))
}

/// Why a service cannot move to this node, or to any other one.
fn refusal(
    now: &Snapshot,
    config: &Config,
    service: &ServiceConfig,
    target: Option<NodeId>,
) -> Option<String> {
    let status = now.status(&service.name);
    let Some(target) = target else {
        let why = ["no other node is ready for it".to_owned()].into_iter();
        let why = why.chain(now.row(&service.name).obstacles).collect::<Vec<_>>().join("; ");
        return status.standby.is_empty().then_some(why);
    };
    let node = now.name(target);
    if let Some(obstacle) = status.obstacles.iter().find(|it| it.node == target) {
        Some(format!("{node}: {}", obstacle.text))
    } else if config.node(target).and_then(|node| service.rank(node)).is_none() {
        Some(format!("{node} is not one of its nodes"))
    } else {
        (!now.is_member(target)).then(|| format!("{node} is no member"))
    }
}
