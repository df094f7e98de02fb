//! Lets an operator start a service with replicated data that is out of date (DR-08, PG-08).
//!
//! Such a service has a *copy* of its data on each of two nodes, and normally starts only with a
//! copy that has missed no write. If the node with that copy is gone for good, the operator can run
//! `cman service start --accept-data-loss NODE`. That records in the configuration that the other
//! copy is given up, and lets `NODE` start the service. With DRBD, a later `cman service start`
//! removes that record if the copy has been resynchronized by then.
//!
//! The states of the copies are reported by the *keepers*, the programs that run the services on
//! each node.

use super::{Services, find, inquiry, listing::Snapshot};
use cman_client::{
    ipc::copies::{CopyState, DataCopy},
    locks::LockScope,
};
use cman_config::ServiceConfig;
use cman_overview::time;
use cman_service::inquiry::Question;
use cman_tool_support::Failure;
use cman_types::NodeId;
use std::time::{Duration, Instant};

/// How long a keeper's report may lag behind DRBD. It reads the state once a second, and on a busy
/// machine a reading can take a few seconds.
const REPORT_DELAY_MAX: Duration = Duration::from_secs(5);

/// Whether a change gives a service a copy that its keepers have not been watching.
pub(super) fn has_new_copy(old: Option<&ServiceConfig>, new: &ServiceConfig) -> bool {
    let is_known = |old: &ServiceConfig| {
        old.drbd() == new.drbd() && new.nodes.iter().all(|node| old.nodes.contains(node))
    };
    new.drbd().is_some() && !old.is_some_and(is_known)
}

impl Services<'_> {
    /// Lets a node start the service with its copy, which may be out of date.
    pub(crate) fn accept_data_loss(
        &self,
        name: &str,
        node: &str,
        confirm: impl Fn(&str) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let config = self.configuration()?;
        let service = find(&config, name)?;
        let read = || {
            let mut daemon = self.common.connect_admin()?;
            let snapshot =
                self.with_timeout(REPORT_DELAY_MAX).await_catching_up(&mut daemon, service)?;
            Choice::read(&snapshot, service, node)
        };
        confirm(&read()?.danger(name))?;
        // The other node may have come back while the operator was reading the question.
        let choice = read()?;

        // The other copy has to be marked as given up first. Otherwise its node could start the
        // service later, and would lose everything that this one has written by then.
        let wall_seconds = cman_io::clock::wall().as_secs();
        self.change(|file| cman_edit::discard_copy(file, name, &choice.partner, wall_seconds))?;

        let id = choice.copy.node;
        if !self.choose_copy(name, id)? {
            let partner = &choice.partner;
            return Err(Failure::new(
                format!(
                    "cman-services on {node} does not answer, so {name} was not started. No data \
                     has been lost yet, but the copy on {partner} is marked as given up, so \
                     {partner} cannot start {name} alone."
                ),
                "See `systemctl status cman-services` there, and repeat the command.",
            ));
        }
        if service.postgresql().is_some() {
            self.await_current_copy(find(&self.configuration()?, name)?, id)?;
        }
        Ok(())
    }

    /// Tells the keeper of a node that its copy has been chosen. Returns whether it has answered.
    pub(super) fn choose_copy(&self, name: &str, id: NodeId) -> Result<bool, Failure> {
        // The keeper must have seen the change of the configuration before it gets the permission
        // to start. It answers the first question once it has this version.
        let version = Question::Version(self.configuration()?.config_version);
        for question in [version, Question::AcceptLoss { service: name.to_owned(), node: id.get() }]
        {
            if inquiry::ask(self.common, &[id], &question)?.is_empty() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Removes the mark from a copy that was given up, once that copy is in sync again.
    pub(super) fn trust_resynchronized_copy(&self, service: &ServiceConfig) -> Result<(), Failure> {
        let Some(node) = service.discarded_copy else { return Ok(()) };
        let Some(mut daemon) = self.daemon()? else { return Ok(()) };
        let name = Snapshot::read(&mut daemon)?.name(node);

        // Half of the command's time is left for the start itself.
        let half = self.deadline.left().map_or(Duration::MAX, |left| left / 2);
        let mut changes = self.common.watch_locks(LockScope::Services)?;
        let copy = wait_for_sync(half.min(REPORT_DELAY_MAX), |wait| {
            changes.wait(Some(wait))?;
            let copies = Snapshot::read(&mut daemon)?.copies(service);
            Ok(copies.into_iter().find(|copy| copy.node == node).unwrap_or(DataCopy::unknown(node)))
        })?;

        if copy.is_in_sync() {
            self.change(|file| cman_edit::trust_both_copies(file, &service.name))?;
            self.tell([format!("The copy on {name} is trusted again.")]);
        } else {
            self.tell([format!(
                "The copy on {name} stays marked as given up until it has been resynchronized. \
                 Then run `cman service start {}`.",
                service.name
            )]);
        }
        Ok(())
    }
}

/// Returns the report about a copy once it shows that the copy is in sync, or after `patience`.
/// A script gets here as soon as `drbdsetup wait-sync` returns, before the keeper has noticed.
/// `read` waits for a change, for at most the time that it is given, and returns the report.
fn wait_for_sync(
    patience: Duration,
    mut read: impl FnMut(Duration) -> Result<DataCopy, Failure>,
) -> Result<DataCopy, Failure> {
    let began = Instant::now();
    let mut wait = Duration::ZERO;
    loop {
        let copy = read(wait)?;
        // A node that does not report is usually off, and must not delay the start.
        if copy.is_in_sync() || copy.state == CopyState::Unknown || began.elapsed() >= patience {
            return Ok(copy);
        }
        wait = patience.saturating_sub(began.elapsed());
    }
}

/// A copy with which an operator may start the service, and the node whose copy is then given up.
struct Choice {
    copy: DataCopy,
    node: String,
    partner: String,
}

impl Choice {
    /// Fails if the service can run without a loss, or cannot run with this copy at all.
    fn read(snapshot: &Snapshot, service: &ServiceConfig, node: &str) -> Result<Self, Failure> {
        let name = &service.name;
        let refuse = |sentence: String, advice: &str| {
            Err(Failure::new(sentence, format!("Nothing was changed. {advice}")))
        };

        let (copy, other) = match snapshot.copies(service)[..] {
            [first, second] if snapshot.name(first.node) == node => (first, second),
            [first, second] if snapshot.name(second.node) == node => (second, first),
            [first, second] => {
                let first = snapshot.name(first.node);
                let second = snapshot.name(second.node);
                let advice = format!("The copies are on {first} and {second}.");
                return refuse(format!("{node} has no copy of {name}."), &advice);
            }
            _ => {
                return refuse(
                    format!("Service {name} has no replicated data."),
                    "Leave the option out.",
                );
            }
        };
        let partner = snapshot.name(other.node);
        if !snapshot.is_quorate {
            let advice = "`cman status` says what it needs. Then repeat this command.";
            return refuse("This node has no quorum.".to_owned(), advice);
        }

        let see_why = format!("`cman why {name}` shows the state of the service.");
        let is_complete = |copy: &DataCopy| copy.state == CopyState::Current || copy.is_in_sync();
        if let Some(complete) = [copy, other].into_iter().find(is_complete) {
            let place = snapshot.name(complete.node);
            return refuse(
                format!("No data has to be lost: the copy on {place} is current."),
                &see_why,
            );
        }
        if let Some(holder) = snapshot.holder(name) {
            let holder = snapshot.name(holder.node);
            return refuse(format!("Service {name} is not down: it is on {holder}."), &see_why);
        }
        if copy.state != CopyState::OutOfDate {
            let reason = match copy.state {
                CopyState::Unknown => "that node is off, or the data cannot be used there",
                CopyState::DiskFailed => "its disk has failed",
                CopyState::Resynchronizing => "it is still catching up, or starting",
                _ => "it is incomplete",
            };
            return refuse(format!("The copy on {node} cannot be used: {reason}."), &see_why);
        }
        Ok(Self { copy, node: node.to_owned(), partner })
    }

    fn danger(&self, service: &str) -> String {
        let Self { node, partner, .. } = self;
        let since = match self.copy.interrupted_at_ns() {
            Some(at) => format!("since about {}, when replication stopped", time::local(at)),
            None => format!("since replication stopped ({node} does not know when that was)"),
        };
        format!(
            "This starts {service} with the copy on {node}. Every write that {partner} has \
             acknowledged {since} will be lost, and the copy on {partner} will have to be \
             replaced. If {partner} can come back with its disk, wait for it instead."
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_client::ipc::copies::CopyLink;

    fn copy(state: CopyState, link: CopyLink) -> DataCopy {
        DataCopy { state, link, ..DataCopy::unknown(NodeId::new(1).unwrap()) }
    }

    /// Fails the test if more than these reports are read.
    fn wait_with(patience: Duration, reports: &[DataCopy]) -> DataCopy {
        let mut reports = reports.iter().copied();
        wait_for_sync(patience, |_| Ok(reports.next().expect("the wait should have ended")))
            .unwrap()
    }

    #[test]
    fn a_report_that_lags_behind_the_resynchronization_is_awaited() {
        let reports = [
            copy(CopyState::OutOfDate, CopyLink::StandAlone),
            copy(CopyState::Resynchronizing, CopyLink::Connected),
            copy(CopyState::Unconfirmed, CopyLink::Connected),
        ];
        assert!(wait_with(Duration::MAX, &reports).is_in_sync());
    }

    #[test]
    fn a_node_that_is_off_is_not_awaited() {
        let off = copy(CopyState::Unknown, CopyLink::Connecting);
        assert_eq!(wait_with(Duration::MAX, &[off]), off);
    }

    #[test]
    fn a_long_resynchronization_is_not_awaited() {
        let behind = copy(CopyState::Resynchronizing, CopyLink::Connected);
        assert_eq!(wait_with(Duration::ZERO, &[behind]), behind);
    }
}
