//! The alarms about the two copies of a DRBD service (DR-09).
//!
//! A copy is *current* if it provably has every acknowledged write. It is *unconfirmed* if it looks
//! in sync, but the partner has not confirmed that yet. It is *discarded*, or given up, if an
//! operator has decided to continue with the other copy. The *holder* runs the service.

use crate::copies::{Subject, override_command};
use cman_ipc::{
    copies::{CopyLink, CopyState, DataCopy},
    problems::{Outlook, Problem, ProblemCode},
};

impl Subject<'_> {
    pub(crate) fn drbd_alarm(&self, resource: &str) -> Option<Problem> {
        self.alarm(resource).or_else(|| self.discarded_alarm())
    }

    /// The alarm about the state of this copy. In `advising(a, b)`, `b` is the command that the
    /// operator should run, and `a` is the text that leads to it.
    fn alarm(&self, resource: &str) -> Option<Problem> {
        let Self { node, partner, .. } = self;
        let name = &self.service.name;
        let problem = |what: &str| {
            let text = format!("the copy of service {name} on {node} {what}");
            Problem::new(ProblemCode::CopyOutOfDate, text)
        };
        let is_other_current = self.other.state == CopyState::Current;
        Some(match self.copy.state {
            CopyState::DiskFailed => self.disk_alarm(resource),
            // Either replication works, or the other copy has an alarm that explains why it does
            // not.
            CopyState::Current if self.copy.link == CopyLink::Connected || !is_other_current => {
                return None;
            }
            // Both copies are still current, but this one is disconnected. That is reported only
            // for the standby.
            CopyState::Current if self.holder == Some(self.copy.node) => return None,
            CopyState::Current => {
                self.with_repair(resource, problem("is not connected to the other one"))
            }
            // If the partner reports too, it will confirm this copy in a moment.
            CopyState::Unconfirmed if self.other.state != CopyState::Unknown => return None,
            CopyState::Unconfirmed => problem(&format!(
                "is in sync, but cannot be used alone until {partner} confirms that. Start cman \
                 on {partner}"
            )),
            CopyState::Resynchronizing => match self.copy.synced_percent {
                Some(percent) => problem(&format!("is being resynchronized: {percent} % in sync")),
                None => problem("is being resynchronized"),
            }
            .with_outlook(Outlook::Ends),
            // The holder is using this copy, because its own disk has failed. That has an alarm.
            CopyState::OutOfDate
                if self.other.state == CopyState::DiskFailed && self.is_in_use() =>
            {
                return None;
            }
            CopyState::OutOfDate if is_other_current => {
                self.with_repair(resource, problem("is out of date"))
            }
            // Both nodes are up, so DRBD finds the newer copy as soon as they connect.
            CopyState::OutOfDate if self.other.state == CopyState::OutOfDate => {
                self.with_repair(resource, problem("may be out of date"))
            }
            CopyState::OutOfDate => {
                let lacks =
                    if self.is_discarded() { "was given up, and lacks" } else { "may lack" };
                let text = format!(
                    "{lacks} writes that {partner} has acknowledged. Bring {partner} and its disk \
                     back if you can: the service then starts by itself, and nothing is lost. To \
                     start it now, and lose every write since replication to {node} stopped, run"
                );
                let alarm = problem(&text);
                alarm.advising("", override_command(name, node))
            }
            CopyState::Incomplete if is_other_current => {
                self.with_repair(resource, problem("is incomplete"))
            }
            CopyState::Incomplete => problem(&format!(
                "is incomplete, and is of no use until it has been resynchronized from {partner}"
            )),
            // This node has not reported. That needs an alarm only if its partner is writing
            // without it. Otherwise the report follows in a second, or another alarm says why not.
            CopyState::Unknown if !is_other_current || self.other.link == CopyLink::Connected => {
                return None;
            }
            CopyState::Unknown => {
                let text = format!(
                    "is not being updated, so only {partner} has the latest data. If {node} is \
                     down, bring it back, and the copy catches up by itself. Otherwise run there"
                );
                problem(&text).advising("", format!("drbdadm status {resource}"))
            }
        })
    }

    fn is_discarded(&self) -> bool {
        self.service.discarded_copy == Some(self.copy.node)
    }

    /// Whether the service is running, and can reach this copy.
    fn is_in_use(&self) -> bool {
        self.holder.is_some() && self.copy.link == CopyLink::Connected
    }

    fn disk_alarm(&self, resource: &str) -> Problem {
        let Self { node, partner, .. } = self;
        let name = &self.service.name;
        let is_holder = self.holder == Some(self.copy.node);
        let repair = "repair or replace the disk as cman-drbd(7) describes";
        let adjust = format!("drbdadm adjust {resource}");
        let (consequence, command) = match (is_holder, self.copy.link) {
            // The service has to move first. Only then does the partner store on its disk that it
            // has the newest data, which it needs to start the service after a reboot.
            (true, CopyLink::Connected) => (
                format!(
                    "The service keeps running with the copy on {partner}, and so depends on both \
                     machines. Before you {repair}, run"
                ),
                format!("cman service move {name} {partner}"),
            ),
            (true, _) => (
                format!(
                    "The service is frozen until it reaches the copy on {partner} again. If \
                     {partner} is gone for good, no working copy is left: power-cycle {node}, and \
                     repair its disk or restore a backup. Otherwise look at the connection with"
                ),
                format!("drbdadm status {resource}"),
            ),
            (false, _) if self.other.state == CopyState::Current => (
                format!("Only {partner} has a copy now, so {repair}, and then run on {node}"),
                adjust,
            ),
            (false, _) => (
                format!(
                    "It may have writes that {partner} lacks, and a new disk would give those up \
                     for good. If you can make this disk work again, run on {node}"
                ),
                adjust,
            ),
        };
        let text = format!("the DRBD disk of service {name} on {node} has failed. {consequence}");
        Problem::new(ProblemCode::CopyDiskFailed, text).advising("", command)
    }

    /// Appends advice on how to reconnect this copy to the other one.
    fn with_repair(&self, resource: &str, mut problem: Problem) -> Problem {
        let Self { node, partner, .. } = self;
        let is_alone = |copy: &DataCopy| copy.link == CopyLink::StandAlone;
        let advice = if self.is_discarded() && self.other.state == CopyState::Current {
            format!(
                ", because it was given up. It may hold writes that exist nowhere else, so save an \
                 image of its disk if you need them. To overwrite it for good, run \
                 `drbdadm disconnect {resource}; drbdadm connect --discard-my-data {resource}` on \
                 {node}, and `drbdadm adjust {resource}` on {partner}"
            )
        } else if is_alone(&self.copy) || is_alone(&self.other) {
            let place = if is_alone(&self.copy) { node } else { partner };
            format!(
                ": DRBD is disconnected on {place}. cman reconnects it, except in a maintenance. \
                 If this lasts, `drbdadm adjust {resource}` there shows why; if `dmesg` reports a \
                 split brain, see cman-drbd(7)"
            )
        } else {
            format!(": DRBD has no connection to {partner}. Check the network that it uses")
        };
        problem.text.push_str(&advice);
        problem
    }

    /// A copy that was given up stays distrusted until an operator ends that (DR-08).
    fn discarded_alarm(&self) -> Option<Problem> {
        let name = &self.service.name;
        (self.is_discarded() && self.copy.is_in_sync()).then(|| {
            let text = format!(
                "the copy of service {name} on {} is in sync again, but is still marked as given \
                 up, so that node could not start the service alone after a reboot",
                self.node
            );
            let alarm = Problem::new(ProblemCode::CopyDiscarded, text);
            alarm.advising("; run", format!("cman service start {name}"))
        })
    }
}
