//! The commands for services, such as `cman service start` and `cman node drain`.
//!
//! A *service* is a set of addresses and *steps* (DRBD resources, mounts, systemd units and OCF
//! agents) that runs on one node at a time. These commands never run a service themselves. That is
//! the job of the *keeper*, the program `cman-services` on each node. The keepers compete for one
//! lock per service, and the *holder* of that lock runs it. Each keeper publishes a *report* about
//! the service in its request for the lock.
//!
//! So a command changes the cluster's configuration or moves a lock, and then watches the reports
//! until the keepers have followed. This file has `start`, `stop` and `remove`, and what all
//! commands share.

pub(crate) mod agent_option;
mod check_trial;
mod composition;
mod copies;
mod data_safety;
mod database;
mod drain;
mod free_address;
mod inquiry;
pub(crate) mod listing;
mod maintenance;
mod moving;
pub(crate) mod outages;
mod pacemaker_words;
mod placement;
mod proof;
mod rebalance;
mod restart;
mod round_trip;
mod settings;
mod show;
pub(crate) mod step_options;
mod trial;
pub(crate) mod unblock;
mod undo;
mod waiting;

use crate::{
    config::{change, options::Files},
    submit::Cluster,
    ui::{Answer, Common, deadline::Deadline, output},
};
use cman_client::{Connection, ipc::fencing::Standing};
use cman_config::{Config, ServiceConfig, Step, shown};
use cman_edit::{EditError, EditableFile, Edited};
use cman_reports::HolderState;
use cman_service::inquiry::Question;
use cman_tool_support::Failure;
use composition::Description;
use listing::Snapshot;
use std::cell::Cell;
use std::time::Duration;
use waiting::Goal;

/// The context of one command. The modules of this directory add the commands as methods.
#[derive(Debug)]
pub(crate) struct Services<'a> {
    common: &'a Common,
    cluster: Cluster,
    /// When the command stops waiting for the keepers.
    deadline: Deadline,
}

impl<'a> Services<'a> {
    pub(crate) fn new(common: &'a Common, cluster: Cluster, timeout: Duration) -> Self {
        Self { common, cluster, deadline: Deadline::after(Some(timeout)) }
    }

    /// `cman service start`.
    pub(crate) fn start(&self, name: &str) -> Result<Answer, Failure> {
        // An unknown name is reported by the change below.
        let config = self.configuration().ok();
        let existing = config.as_ref().and_then(|config| find(config, name).ok());
        // Undo whatever holds the service back: a DRBD copy that was given up and is in sync again,
        // the wait after a failure, and a stop during a maintenance.
        if let Some(service) = existing {
            self.trust_resynchronized_copy(service)?;
        }
        self.end_back_off(name)?;
        let goal = if self.end_pause(name)? { Goal::RunsAfterRestart } else { Goal::Runs };

        match existing {
            // An enabled service is running or failing over already. It is not moved to its
            // preferred node, because that would only add an outage.
            Some(service) if service.enabled && self.cluster.membership().is_some() => {
                self.wait_for_fresh_check(service)?;
                // The message that nothing was changed would read like a refusal to start.
                self.conclude(Answer { messages: Vec::new(), ..change::unchanged() }, &[name], goal)
            }
            _ => {
                let enabled = true;
                let answer = self.change(|file| cman_edit::enable_service(file, name, enabled))?;
                self.conclude_start(answer, name)
            }
        }
    }

    /// `cman service stop`.
    pub(crate) fn stop(&self, name: &str) -> Result<Answer, Failure> {
        let enabled = false;
        self.take_down(name, |file| cman_edit::enable_service(file, name, enabled))
    }

    /// `cman service remove`.
    pub(crate) fn remove(&self, name: &str) -> Result<Answer, Failure> {
        let before = self.configuration();
        let was_missing = Cell::new(false);
        let edit = |file: &EditableFile| {
            let edited = cman_edit::remove_service(file, name);
            was_missing.set(edited.is_err());
            edited
        };
        let mut answer = match self.take_down(name, edit) {
            Err(failure) if was_missing.get() => {
                return self.already_removed(name, before.as_ref().ok()).ok_or(failure);
            }
            result => result?,
        };
        // An operator may unblock the units next, which is possible once the keepers have followed.
        if let Ok(before) = &before {
            let version = Question::Version(self.configuration()?.config_version);
            self.ask_keepers(find(before, name)?, before, &version)?;
            self.describe(before, name)?;
        }
        answer.text = format!("Service {name} has been stopped and removed.\n").into_bytes();
        answer.messages.extend(still_blocked(find(&before?, name)?, &[]));
        Ok(answer)
    }

    /// The answer if another command has removed the service, as when a playbook runs the removal
    /// on all nodes. A name that the cluster has not known is still an error, because it may be a
    /// typo.
    fn already_removed(&self, name: &str, before: Option<&Config>) -> Option<Answer> {
        let mut daemon = self.common.connect_admin().ok()?;
        let state = daemon.cluster_state(false).ok()?;
        let was_known = before.is_some_and(|before| find(before, name).is_ok())
            || state.outages.iter().any(|outage| outage.service == name)
            || state.services.iter().any(|service| service.name == name);
        if !was_known || find(&self.configuration().ok()?, name).is_ok() {
            return None;
        }
        self.wait(&mut daemon, &[name], Goal::Gone).ok()?;
        let text = format!("Service {name} has already been removed.\n");
        Some(Answer { text: text.into_bytes(), ..listing::empty_answer() })
    }

    /// After a failure, a node waits for a while before it tries the service again. This ends that
    /// wait. Once it returns, the reports of the nodes that have answered no longer describe their
    /// earlier attempts.
    fn end_back_off(&self, name: &str) -> Result<(), Failure> {
        let Some(mut daemon) = self.daemon()? else { return Ok(()) };
        let snapshot = Snapshot::read(&mut daemon)?;
        let is_troubled =
            snapshot.holder_state(name).is_some_and(|state| state != HolderState::Running);

        // If the holder is in trouble, all nodes are asked to retry. Otherwise only those are asked
        // whose own report shows a problem.
        let nodes: Vec<_> = snapshot
            .reports(name)
            .iter()
            .filter(|report| {
                is_troubled
                    || report.is_unproven()
                    || !report.is_eligible()
                    || report.failed_start().is_some()
            })
            .map(|report| report.node())
            .collect();
        inquiry::ask(self.common, &nodes, &Question::Retry(name.to_owned())).map(drop)
    }

    /// Asks the keepers which systemd units make up a service on their nodes.
    fn describe(&self, config: &Config, name: &str) -> Result<Description, Failure> {
        let unit = find(config, name).ok().and_then(ServiceConfig::unit);
        let service = config.services.iter().find(|service| service.name == name);
        let (Some(service), Some(unit)) = (service, unit) else {
            return Ok(Description::default());
        };
        let Some(mut answers) = self.ask_keepers(service, config, &Question::Describe(unit))?
        else {
            return Ok(Description::default());
        };

        for lines in answers.values_mut() {
            lines.retain(|line| composition::applies(line, service));
        }
        let nodes = config.nodes.iter().filter(|node| service.is_meant_for(node));
        Ok(Description::new(nodes.map(|node| (node.id, node.name.clone())).collect(), answers))
    }

    /// Asks the keepers of the members that a service may run on. Returns `None` if this command
    /// only edits a file.
    fn ask_keepers(
        &self,
        service: &ServiceConfig,
        config: &Config,
        question: &Question,
    ) -> Result<Option<inquiry::Answers>, Failure> {
        let Some(mut daemon) = self.daemon()? else { return Ok(None) };
        let snapshot = Snapshot::read(&mut daemon)?;
        let nodes = config.nodes.iter().filter(|node| service.is_meant_for(node));
        let members: Vec<_> =
            nodes.map(|node| node.id).filter(|id| snapshot.is_member(*id)).collect();
        inquiry::ask(self.common, &members, question).map(Some)
    }

    /// Makes a change that stops a service, and waits until it has stopped on all members. Fails if
    /// the service may still be running on a lost node that has not been fenced yet.
    fn take_down(
        &self,
        name: &str,
        edit: impl Fn(&EditableFile) -> Result<Edited, EditError>,
    ) -> Result<Answer, Failure> {
        // A daemon is required. Changing only the local file would leave the service running on the
        // other nodes.
        let mut daemon = self.common.connect_admin()?;
        let config = self.configuration()?;
        let service_with_fencing =
            config.services.iter().find(|service| service.name == name && service.fencing);
        let answer = self.conclude(self.change(edit)?, &[name], Goal::Gone)?;

        let Some(service) = service_with_fencing else { return Ok(answer) };
        let fencing = daemon.fencing_status()?;
        let mut lost = fencing.with(Standing::Lost).filter_map(|lost| config.node(lost.node));
        let Some(node) = lost.find(|node| service.is_meant_for(node)) else {
            return Ok(answer);
        };
        let node = &node.name;
        let sentence = format!(
            "Service {name} has stopped on all members, but may still be running on {node}."
        );
        let advice =
            format!("The change has been saved. Wait until {node} is fenced: see `cman status`.");
        Err(Failure::new(sentence, &advice))
    }

    /// Connects to the local daemon. Returns `None` if none runs, in which case a command only
    /// edits the configuration file.
    fn daemon(&self) -> Result<Option<Connection>, Failure> {
        Ok(self.cluster.membership().map(|_| self.common.connect_admin()).transpose()?)
    }

    /// Changes the configuration. The messages of the change are printed at once, because the wait
    /// that follows may take long, or fail.
    fn change(
        &self,
        change: impl Fn(&EditableFile) -> Result<Edited, EditError>,
    ) -> Result<Answer, Failure> {
        let mut answer = change::run(&self.cluster, &Files::default(), change)?;
        self.tell(answer.messages.drain(..));
        Ok(answer)
    }

    /// Prints messages for the operator, unless the output is JSON.
    fn tell(&self, messages: impl IntoIterator<Item = String>) {
        if !self.common.json {
            for message in messages {
                output::message(&message);
            }
        }
    }

    fn configuration(&self) -> Result<Config, Failure> {
        let present = self.cluster.configuration()?.config;
        Ok(cman_config::parse(present.name(), present.bytes())?.config)
    }

    /// Waits until these services have reached the goal, and adds their states to the answer.
    fn conclude(&self, answer: Answer, names: &[&str], goal: Goal<'_>) -> Result<Answer, Failure> {
        let Some(mut daemon) = self.daemon()? else { return Ok(answer) };
        Ok(self.wait(&mut daemon, names, goal)?.report(answer, names))
    }
}

/// Fails if all nodes say that they have no program with this name, so that a guard which is to
/// protect it would protect nothing.
pub(crate) fn refuse_unknown_program(
    common: &Common,
    config: &Config,
    program: &str,
) -> Result<(), Failure> {
    // A path or a list is split into names only when the configuration is read.
    if program.contains(|c: char| c.is_whitespace() || ",;/".contains(c)) {
        return Ok(());
    }
    let nodes: Vec<_> = config.working_nodes().map(|node| node.id).collect();
    let answers = inquiry::ask(common, &nodes, &Question::Process(program.to_owned()))?;
    if nodes.iter().any(|&node| inquiry::obstacle(&answers, node).is_none()) {
        return Ok(());
    }
    Err(Failure::new(
        format!("No node has a program {}, so this would protect nothing.", shown(program)),
        "Nothing was changed. Give the name that `ps -e` shows, and install or start the program \
         first.",
    ))
}

/// Says what becomes of the units that a change takes out of a service. `kept` are the steps that
/// the service still has.
fn still_blocked(before: &ServiceConfig, kept: &[Step]) -> Option<String> {
    let gone = before.steps.iter().filter(|step| !kept.contains(step));
    let units: Vec<_> = gone.filter_map(Step::unit).collect();
    (!units.is_empty()).then(|| {
        format!(
            "No node can start {} now. To allow that on one node, run `cman service unblock {}` \
             there.",
            units.join(" or "),
            units.join(" ")
        )
    })
}

fn find<'c>(config: &'c Config, name: &str) -> Result<&'c ServiceConfig, Failure> {
    config.services.iter().find(|service| service.name == name).ok_or_else(|| {
        let sentence = format!("There is no service {}.", shown(name));
        Failure::new(sentence, "`cman service list` shows all services.")
    })
}
