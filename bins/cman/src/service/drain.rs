//! `cman node drain` and `cman node resume`.

use super::{Goal, Services, listing::Snapshot, waiting::POLL_MAX};
use crate::{
    config::explain,
    locks::job_mark::{LockNote, enclosing_token},
    ui::{
        Answer,
        deadline::{Deadline, timed_out},
        output,
    },
};
use cman_client::{Connection, locks::ListedLock};
use cman_tool_support::Failure;
use cman_types::{NodeId, text::one_line};
use serde::Serialize;
use std::time::Duration;

/// How often the locks are listed while jobs run.
const JOB_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// How long `resume` waits for the keeper. A node that cannot run one of its services uses it up.
const OFFER_WAIT_MAX: Duration = Duration::from_secs(3);

const JOB_ADVICE: &str = "The node stays drained, and its jobs keep running. Repeat this with \
    `--timeout 0` to wait without a limit, or stop those jobs.";

/// The locks that a node holds, without those of services.
struct HeldLocks {
    jobs: Vec<ListedLock>,
    /// CTDB and programs with the library may hold theirs for ever.
    others: Vec<ListedLock>,
}

impl HeldLocks {
    fn read(daemon: &mut Connection, node: NodeId) -> Result<Self, Failure> {
        let mut held = daemon.locks()?;
        held.retain(|it| it.node == node && it.token.is_some() && !it.terms.name.is_reserved());
        // A job that drains its own node would wait for itself.
        let own = enclosing_token();
        let is_awaited = |it: &ListedLock| LockNote::of(it).is_job && it.token != own;
        let (jobs, others) = held.into_iter().partition(is_awaited);
        Ok(Self { jobs, others })
    }
}

fn described(locks: &[ListedLock]) -> String {
    let one = |it: &ListedLock| format!("{} ({})", it.terms.name, one_line(LockNote::of(it).text));
    locks.iter().map(one).collect::<Vec<_>>().join(", ")
}

#[derive(Serialize)]
struct LocksJson<'a> {
    jobs: Vec<&'a str>,
    locks: Vec<&'a str>,
}

fn names(locks: &[ListedLock]) -> Vec<&str> {
    locks.iter().map(|it| it.terms.name.as_str()).collect()
}

impl Services<'_> {
    /// `cman node drain`.
    pub(crate) fn drain(&self, node: &str) -> Result<Answer, Failure> {
        let config = self.configuration()?;
        let id = explain::node(&config, node)?;
        let mut daemon = self.common.connect_admin()?;
        let before = Snapshot::read(&mut daemon)?;
        let answer = self.change(|file| cman_edit::drain_node(file, node, true))?;
        let jobs = HeldLocks::read(&mut daemon, id)?.jobs;
        if !jobs.is_empty() && !self.common.json {
            output::message(&format!("Waiting for the jobs on {node}: {}.", described(&jobs)));
        }
        let enabled = config.services.iter().filter(|it| it.enabled).map(|it| it.name.as_str());
        let moving: Vec<_> = enabled.filter(|name| before.status(name).node == Some(id)).collect();
        let mut answer =
            self.conclude(answer, &moving, Goal::RunsAnew(&before)).map_err(|failure| {
                failure.then(&format!("To undo the drain: cman node resume {node}"))
            })?;
        let others = self.wait_for_jobs(&mut daemon, id, node)?.others;
        if !others.is_empty() {
            let locks = described(&others);
            answer.messages.push(format!("A drain does not wait for these locks: {locks}."));
        }
        let drained = format!(
            "{node} is drained. It will not run services until `cman node resume {node}`.\n"
        );
        answer.text.extend(drained.bytes());
        Ok(answer.with_fields(LocksJson { jobs: names(&jobs), locks: names(&others) }))
    }

    fn wait_for_jobs(
        &self,
        daemon: &mut Connection,
        id: NodeId,
        node: &str,
    ) -> Result<HeldLocks, Failure> {
        loop {
            let held = HeldLocks::read(daemon, id)?;
            let obstacle = if !held.jobs.is_empty() {
                format!("Jobs are still running on {node}: {}", described(&held.jobs))
            } else if !daemon.status()?.quorum.quorate {
                format!("Without quorum this node cannot list the jobs on {node}")
            } else {
                return Ok(held);
            };
            if self.deadline.has_passed() {
                return Err(timed_out(format!("Timed out. {obstacle}."), JOB_ADVICE));
            }
            self.deadline.sleep(JOB_POLL_INTERVAL);
        }
    }

    /// `cman node resume`.
    pub(crate) fn resume(&self, node: &str) -> Result<Answer, Failure> {
        let answer = self.change(|file| cman_edit::drain_node(file, node, false))?;
        // The change is saved, so a failure to watch its effect is not a failure of the command.
        let _unknown = self.wait_for_offers(node);
        Ok(Answer { text: format!("{node} can run services again.\n").into_bytes(), ..answer })
    }

    /// Gives a resumed node a moment to become a standby again. The next command is often the drain
    /// of another node, whose services would otherwise have nowhere to go.
    fn wait_for_offers(&self, node: &str) -> Result<(), Failure> {
        let Some(mut daemon) = self.daemon()? else { return Ok(()) };
        let config = self.configuration()?;
        let id = explain::node(&config, node)?;
        let Some(node) = config.node(id) else { return Ok(()) };
        let limit = Deadline::after(Some(OFFER_WAIT_MAX));
        while !limit.has_passed() {
            let now = Snapshot::read(&mut daemon)?;
            let has_offered = config
                .services
                .iter()
                .filter(|service| service.enabled && service.is_meant_for(node))
                .map(|service| now.status(&service.name))
                .all(|status| status.node == Some(id) || status.standby.contains(&id));
            if has_offered || !now.is_quorate || !now.is_member(id) {
                break;
            }
            limit.sleep(POLL_MAX);
        }
        Ok(())
    }
}
