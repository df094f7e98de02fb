//! `cman service add --postgresql`, which turns a database into a pair, and the removal of such a
//! service, which leaves one ordinary database (PG-01, PG-09).
//!
//! The *source* is the node that has the database, and the other node gets a *copy* of it. The
//! keepers, which are the programs that run the services, do all the work on their machines. These
//! commands tell them which copy counts, and wait for their reports.

mod trial;

use super::{
    Goal, Services, find, free_address, inquiry,
    listing::Snapshot,
    settings::{Confirm, preview, refuse_unused},
};
use crate::{
    config::node_names,
    ui::{Answer, deadline::timed_out},
};
use cman_client::{Connection, ipc::copies::CopyState, locks::LockScope};
use cman_config::{
    Config, ServiceConfig, postgresql_unit,
    service_settings::{GENERATION, REPLICATION_PASSWORD, Value},
};
use cman_edit::{EditableFile, NewService};
use cman_service::inquiry::Question;
use cman_tool_support::Failure;
use cman_types::NodeId;
use std::time::Duration;

impl Services<'_> {
    /// `from` names the source. `timeout` applies to each step, except to the copy itself.
    pub(crate) fn add_database(
        &self,
        given: &NewService<'_>,
        from: Option<&str>,
        timeout: Duration,
        confirm: Confirm<'_>,
    ) -> Result<Answer, Failure> {
        refuse_unused(given, None, &[])?;
        let mut daemon = self.common.connect_admin()?;
        let config = self.configuration()?;
        let Some(from) = from else {
            let sentence = "`--postgresql` needs `--from`.";
            return Err(Failure::new(sentence, "Name the node that has the database."));
        };
        let source = node_names::node(&config, from)?;
        let nodes = nodes_of_pair(given, &config, source)?;
        let given = NewService { nodes: &nodes, ..*given };
        if let Ok(existing) = find(&config, given.name) {
            return self.add_again(&given, existing);
        }

        // Copies of earlier services have lower generations, because those came from the clock too.
        let generation = cman_io::clock::wall().as_secs().to_string();
        let password = new_password()?;
        let mut values = given.values.to_vec();
        values.push((&GENERATION, Value::Text(&generation)));
        values.push((&REPLICATION_PASSWORD, Value::Text(&password)));
        let given = NewService { values: &values, ..given };
        let edit = |file: &EditableFile| cman_edit::add_service(file, &given);

        let file = self.cluster.configuration()?.config;
        let next = preview(&file, &edit(&file)?)?;
        let service = find(&next, given.name)?;
        free_address::check(&mut daemon, service)?;
        self.try_check(None, service, &next, &Snapshot::read(&mut daemon)?)?;
        confirm(&self.try_database(service, &next, source)?)?;

        let answer = self.change(edit)?;
        self.with_timeout(timeout).set_up_pair(answer, service, source, timeout).map_err(
            |failure| {
                let undone = self.with_timeout(timeout).dissolve(service, Some(source));
                let node = next.node_name(source);
                failure.with_advice(match undone {
                    Ok(_) => format!(
                        "The service was removed again, and the database runs on {node} as before. \
                     Correct that, and repeat the command."
                    ),
                    Err(other) => format!("Undoing the changes has failed too. {other}"),
                })
            },
        )
    }

    pub(super) fn with_timeout(&self, timeout: Duration) -> Self {
        Self::new(self.common, self.cluster.clone(), timeout)
    }

    fn set_up_pair(
        &self,
        answer: Answer,
        service: &ServiceConfig,
        source: NodeId,
        timeout: Duration,
    ) -> Result<Answer, Failure> {
        let name = service.name.as_str();
        let mut daemon = self.common.connect_admin()?;
        if !self.choose_copy(name, source)? {
            let node = Snapshot::read(&mut daemon)?.name(source);
            return Err(Failure::of(format!("cman-services on {node} does not answer.")));
        }
        self.await_current_copy(service, source)?;
        let snapshot = self.wait(&mut daemon, &[name], Goal::Runs)?;

        let standby = service.partner_of(source).unwrap_or(source);
        self.tell([format!(
            "{}. Copying it to {}, which goes on if you interrupt this command.",
            snapshot.row(name).sentence(),
            snapshot.name(standby)
        )]);
        self.await_first_copy(&mut daemon, service, standby, timeout)?;

        let snapshot = self.with_timeout(timeout).await_catching_up(&mut daemon, service)?;
        let mut answer = snapshot.report(answer, &[name]);
        if let Some(sentence) = snapshot.row(name).copies_sentence() {
            answer.text.extend(format!("{sentence}\n").bytes());
        }
        Ok(answer)
    }

    /// Shows the progress of the first copy until that is current. The timeout starts anew for as
    /// long as the copy is under way.
    fn await_first_copy(
        &self,
        daemon: &mut Connection,
        service: &ServiceConfig,
        standby: NodeId,
        timeout: Duration,
    ) -> Result<(), Failure> {
        let mut changes = self.common.watch_locks(LockScope::Services)?;
        let mut step = self.with_timeout(timeout);
        let mut shown_tenths = 0;
        loop {
            let snapshot = Snapshot::read(daemon)?;
            let copy = snapshot.copy_report(&service.name, standby).map(|report| report.copy);
            if copy.is_some_and(|copy| copy.state == CopyState::Resynchronizing) {
                step = self.with_timeout(timeout);
            }
            if step.has_current_copy(&snapshot, service, standby)? {
                return Ok(());
            }

            if let Some(percent) = copy.and_then(|copy| copy.synced_percent)
                && percent / 10 > shown_tenths
            {
                shown_tenths = percent / 10;
                self.tell([format!("{} has {percent} % of the data.", snapshot.name(standby))]);
            }
            changes.wait(step.deadline.left())?;
        }
    }

    /// Waits until the keeper of a node has made its copy current.
    pub(super) fn await_current_copy(
        &self,
        service: &ServiceConfig,
        node: NodeId,
    ) -> Result<(), Failure> {
        let mut daemon = self.common.connect_admin()?;
        let mut changes = self.common.watch_locks(LockScope::Services)?;
        while !self.has_current_copy(&Snapshot::read(&mut daemon)?, service, node)? {
            changes.wait(self.deadline.left())?;
        }
        Ok(())
    }

    /// Fails if there is no point in waiting for the copy any longer.
    fn has_current_copy(
        &self,
        snapshot: &Snapshot,
        service: &ServiceConfig,
        node: NodeId,
    ) -> Result<bool, Failure> {
        let report = snapshot.copy_report(&service.name, node);
        let report = report.filter(|report| report.generation == service.generation);
        let status = snapshot.status(&service.name);
        let is_ready = status.node == Some(node) || status.standby.contains(&node);
        let obstacle = status.obstacles.iter().find(|obstacle| obstacle.node == node);
        if report.is_some_and(|report| report.copy.state == CopyState::Current)
            && (is_ready || obstacle.is_none() || !service.enabled)
        {
            return Ok(true);
        }

        let why = obstacle.map_or("it does not report", |obstacle| &obstacle.text);
        let sentence =
            format!("Service {} cannot run on {}: {why}.", service.name, snapshot.name(node));
        if report.is_some_and(|report| report.has_failed) {
            return Err(Failure::new(sentence, "See `journalctl -u cman-services` there."));
        }
        if self.deadline.has_passed() {
            return Err(timed_out(format!("Timed out. {sentence}"), "See `cman status`."));
        }
        Ok(false)
    }

    /// Returns the state of the cluster once no copy of a database is catching up, as one does for
    /// a moment after each move. A new copy may take hours, and is not awaited.
    pub(super) fn await_catching_up(
        &self,
        daemon: &mut Connection,
        service: &ServiceConfig,
    ) -> Result<Snapshot, Failure> {
        if service.postgresql().is_none() {
            return Snapshot::read(daemon);
        }
        let mut changes = self.common.watch_locks(LockScope::Services)?;
        loop {
            let snapshot = Snapshot::read(daemon)?;
            let is_catching_up = snapshot.copies(service).iter().any(|copy| {
                copy.state == CopyState::Resynchronizing && copy.synced_percent.is_none()
            });
            if !is_catching_up || self.deadline.has_passed() {
                return Ok(snapshot);
            }
            changes.wait(self.deadline.left())?;
        }
    }

    /// `cman service remove`. The database lives on where it has every commit.
    pub(crate) fn remove_database(&self, service: &ServiceConfig) -> Result<Answer, Failure> {
        let name = &service.name;
        let mut daemon = self.common.connect_admin()?;
        let last_holder = Snapshot::read(&mut daemon)?.holder(name).map(|holder| holder.node);
        // Which copy is current can change for as long as the service may run.
        self.stop(name)?;

        let mut copies = self.await_catching_up(&mut daemon, service)?.copies(service);
        copies.retain(|copy| copy.state == CopyState::Current);
        copies.sort_by_key(|copy| Some(copy.node) != last_holder);
        self.dissolve(service, copies.first().map(|copy| copy.node))
    }

    /// Removes the service, and makes the copy on the node `heir` an ordinary database.
    fn dissolve(&self, service: &ServiceConfig, heir: Option<NodeId>) -> Result<Answer, Failure> {
        let name = &service.name;
        let instance = service.postgresql().unwrap_or_default();
        let config = self.configuration()?;
        let mut answer = self.remove(name)?;

        let unblock = format!("`cman service unblock {}`", postgresql_unit(instance));
        let Some(heir) = heir else {
            answer.messages.push(format!(
                "No running node is known to have every commit, so both copies stay read-only. A \
                 node that is off may have the latest one. Run {unblock} on the node whose copy is \
                 to live on."
            ));
            return Ok(answer);
        };

        let question = Question::DissolvePair { instance: instance.to_owned(), heir: heir.get() };
        let answers = inquiry::ask(self.common, &service.nodes, &question)?;
        let node = config.node_name(heir);
        let silence = (!answers.contains_key(&heir)).then_some("cman-services does not answer");
        if let Some(problem) = inquiry::obstacle(&answers, heir).or(silence) {
            return Err(Failure::new(
                format!(
                    "Service {name} is removed, but its database is not ready on {node}: {problem}."
                ),
                format!("If it stays read-only, run {unblock} there."),
            ));
        }

        let other = config.node_name(service.partner_of(heir).unwrap_or(heir));
        answer.text = format!(
            "Service {name} has been removed. PostgreSQL {instance} is an ordinary database on \
             {node}.\n"
        )
        .into_bytes();
        answer.messages.push(format!(
            "{other} keeps its copy, which cannot start as a primary. To delete it, run {unblock} \
             and `pg_dropcluster --stop {}` there.",
            instance.replace('/', " ")
        ));
        Ok(answer)
    }
}

/// The names of the two nodes. Without `--nodes`, they are all that can run services.
fn nodes_of_pair(
    given: &NewService<'_>,
    config: &Config,
    source: NodeId,
) -> Result<Vec<String>, Failure> {
    let mut nodes = given.nodes.to_vec();
    if nodes.is_empty() {
        let mut all: Vec<_> = config.working_nodes().collect();
        all.sort_by_key(|node| node.id != source);
        nodes = all.into_iter().map(|node| node.name.clone()).collect();
    }

    let source = config.node_name(source);
    if nodes.len() != 2 || !nodes.contains(&source) {
        let sentence = format!("A replicated database needs two nodes, of which {source} is one.");
        return Err(Failure::new(sentence, "Name them with `--nodes`."));
    }
    Ok(nodes)
}

fn new_password() -> Result<String, Failure> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes)
        .map_err(|error| Failure::of(format!("The system gives no random numbers: {error}.")))?;
    Ok(format!("{:032x}", u128::from_ne_bytes(bytes)))
}
