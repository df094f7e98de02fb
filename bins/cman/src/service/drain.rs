//! `cman node drain` and `cman node resume`.
//!
//! An operator *drains* a node to free it of all work, for example before a reboot. The command
//! records that in the cluster's configuration. It then waits until the node's services run
//! elsewhere, and until its *jobs*, the commands that `cman run` runs under a lock, have finished.
//! `resume` lets the node take work again.

use super::{Goal, Services, listing::Snapshot};
use crate::{
    config::node_names,
    locks::job_mark::{enclosing_token, is_job},
    ui::{
        Answer,
        deadline::{Deadline, timed_out},
        output,
    },
};
use cman_client::{
    Connection,
    locks::{ListedLock, LockScope},
};
use cman_tool_support::Failure;
use cman_types::{NodeId, text::one_line};
use serde::Serialize;
use std::time::Duration;

/// How often the locks are listed while jobs run.
/// How long `resume` waits for the node to become a *standby*, which is a node that is ready to
/// take a service over. If it cannot run one of its services, the command takes this whole time.
const RESUME_WAIT_MAX: Duration = Duration::from_secs(3);

const JOB_ADVICE: &str = "The node stays drained, and its jobs keep running. Repeat this with \
    `--timeout 0` to wait without a limit, or stop those jobs.";

/// The locks that a node holds, without those of services.
struct HeldLocks {
    jobs: Vec<ListedLock>,
    /// A drain does not wait for these, because Samba's CTDB and programs that use cman's library
    /// may hold a lock for ever.
    others: Vec<ListedLock>,
}

impl HeldLocks {
    fn read(daemon: &mut Connection, node: NodeId) -> Result<Self, Failure> {
        let mut held = daemon.locks()?;
        // Only a granted lock has a token. The reserved names are those of services, and cman's
        // internal ones.
        held.retain(|lock| {
            lock.node == node && lock.token.is_some() && !lock.terms.name.is_reserved()
        });
        // A job that drains its own node would wait for itself, so its lock is not awaited.
        let own_token = enclosing_token();
        let is_awaited = |lock: &ListedLock| is_job(lock) && lock.token != own_token;
        let (jobs, others) = held.into_iter().partition(is_awaited);
        Ok(Self { jobs, others })
    }
}

fn describe_locks(locks: &[ListedLock]) -> String {
    let describe =
        |lock: &ListedLock| format!("{} ({})", lock.terms.name, one_line(&lock.terms.note));
    locks.iter().map(describe).collect::<Vec<_>>().join(", ")
}

#[derive(Serialize)]
struct LocksJson<'a> {
    jobs: Vec<&'a str>,
    locks: Vec<&'a str>,
}

fn names(locks: &[ListedLock]) -> Vec<&str> {
    locks.iter().map(|lock| lock.terms.name.as_str()).collect()
}

impl Services<'_> {
    /// `cman node drain`.
    pub(crate) fn drain(&self, node: &str) -> Result<Answer, Failure> {
        let config = self.configuration()?;
        let id = node_names::node(&config, node)?;
        let mut daemon = self.common.connect_admin()?;
        // A database can move only to a standby that has caught up.
        for service in config.services.iter().filter(|service| service.postgresql().is_some()) {
            self.await_catching_up(&mut daemon, service)?;
        }
        let before = Snapshot::read(&mut daemon)?;
        let is_drained = true;
        let answer = self.change(|file| cman_edit::drain_node(file, node, is_drained))?;

        let jobs = HeldLocks::read(&mut daemon, id)?.jobs;
        if !jobs.is_empty() && !self.common.json {
            output::message(&format!("Waiting for the jobs on {node}: {}.", describe_locks(&jobs)));
        }

        let enabled = config
            .services
            .iter()
            .filter(|service| service.enabled)
            .map(|service| service.name.as_str());
        let moving: Vec<_> = enabled.filter(|name| before.status(name).node == Some(id)).collect();
        let mut answer =
            self.conclude(answer, &moving, Goal::RunsAnew(&before)).map_err(|failure| {
                failure.then(&format!("To undo the drain: cman node resume {node}"))
            })?;

        let others = self.wait_for_jobs(&mut daemon, id, node)?.others;
        if !others.is_empty() {
            let locks = describe_locks(&others);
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
        let mut changes = self.common.watch_locks(LockScope::All)?;
        loop {
            let held = HeldLocks::read(daemon, id)?;
            let obstacle = if !held.jobs.is_empty() {
                format!("Jobs are still running on {node}: {}", describe_locks(&held.jobs))
            } else if !daemon.status()?.quorum.quorate {
                format!("Without quorum this node cannot list the jobs on {node}")
            } else {
                return Ok(held);
            };
            if self.deadline.has_passed() {
                return Err(timed_out(format!("Timed out. {obstacle}."), JOB_ADVICE));
            }
            changes.wait(self.deadline.left())?;
        }
    }

    /// `cman node resume`.
    pub(crate) fn resume(&self, node: &str) -> Result<Answer, Failure> {
        let is_drained = false;
        let answer = self.change(|file| cman_edit::drain_node(file, node, is_drained))?;
        // The change is saved, so a failure to watch its effect is not a failure of the command.
        let _ignored = self.wait_until_standby(node);
        Ok(Answer { text: format!("{node} can run services again.\n").into_bytes(), ..answer })
    }

    /// Gives a resumed node a moment to become a standby again. The next command is often the drain
    /// of another node, whose services would otherwise have nowhere to go.
    fn wait_until_standby(&self, node: &str) -> Result<(), Failure> {
        let Some(mut daemon) = self.daemon()? else { return Ok(()) };
        let config = self.configuration()?;
        let id = node_names::node(&config, node)?;
        let Some(node) = config.node(id) else { return Ok(()) };

        let mut changes = self.common.watch_locks(LockScope::Services)?;
        let limit = Deadline::after(Some(RESUME_WAIT_MAX));
        while !limit.has_passed() {
            let snapshot = Snapshot::read(&mut daemon)?;
            let is_ready = config
                .services
                .iter()
                .filter(|service| service.enabled && service.is_meant_for(node))
                .map(|service| snapshot.status(&service.name))
                .all(|status| status.node == Some(id) || status.standby.contains(&id));
            if is_ready || !snapshot.is_quorate || !snapshot.is_member(id) {
                break;
            }
            changes.wait(limit.left())?;
        }
        Ok(())
    }
}
