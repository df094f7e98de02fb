//! `cman node confirm-off`, with which the operator *declares* that absent nodes are off.
//!
//! The remaining members may then get quorum without these nodes, either from the *witness* (a
//! tie-breaker on shared storage) or by lowering the expected votes. The nodes also count as
//! fenced, so that their services can start elsewhere. A wrong declaration can corrupt shared data,
//! so the command first makes a plan, then asks the operator, and only then carries the plan out.

use super::situation;
use crate::{
    cluster::commands::voting,
    fencing::record,
    maintenance::waits,
    ui::{
        Answer, Common,
        deadline::{Deadline, timed_out},
        json::Schema,
        progress::Progress,
    },
    witness::{members::Members, take},
};
use cman_client::ipc::fencing::FencingStatus;
use cman_tool_support::Failure;
pub(crate) use cman_verdict::failover::recovery::Purpose;
use cman_verdict::failover::recovery::{Obstacle, Plan, Situation, Step, TieBreaker};
use serde::Serialize;
use std::time::Duration;

/// After a node has died or started, the members agree on a new *view* (list of members) within
/// this many failure-detection timeouts, which are called token timeouts.
const VIEW_TOKENS: u32 = 6;

/// The absent nodes do not know that this node has continued without a majority.
const RETURN_WARNING: &str = "Start the missing nodes only when they can reach this one. Otherwise \
    they may get a quorum of their own, and start the services without fencing this node first.";

#[derive(Serialize)]
struct Confirmed<'a> {
    schema: Schema,
    changed: bool,
    declared_off: &'a [String],
}

/// A declaration that nodes are off, which waits for the answer of the operator.
pub(crate) struct Declaration<'a> {
    common: &'a Common,
    named: &'a [String],
    /// Whether the nodes may return, or are about to be removed from the configuration.
    purpose: Purpose,
    /// Two lists of steps: `for_quorum` are alternative ways to get quorum, and `with_quorum` are
    /// all executed afterwards.
    plan: Plan,
    view_timeout: Duration,
    replicated_services: Vec<String>,
}

impl<'a> Declaration<'a> {
    /// Plans the declaration that the `named` nodes are off. This changes nothing yet.
    pub(crate) fn prepare(
        common: &'a Common,
        named: &'a [String],
        purpose: Purpose,
    ) -> Result<Self, Failure> {
        let view_timeout = waits::usual_token(common)?.saturating_mul(VIEW_TOKENS);
        let progress = Progress::new(common.json);
        progress.set_message("Waiting until the cluster has noticed which nodes are absent");

        // Wait until the named nodes count as absent. A majority that has no quorum is in the
        // middle of a membership change, so wait for the end of that too.
        let is_settled = |situation: Situation| {
            named.iter().all(|name| situation.absent.iter().any(|node| node.name == *name))
                && (situation.quorate || !situation.has_majority())
        };
        let has_noticed = || {
            // Views are numbered by their epoch, which is 0 until the daemon has its first view.
            let has_view = status_satisfies(common, |status| status.epoch > 0);
            Ok(has_view && situation::read(common).is_ok_and(is_settled))
        };
        let deadline = Deadline::after(Some(view_timeout));
        waits::until(common, deadline, |text| progress.line(text), has_noticed)?;

        let plan = situation::read(common)?.plan(named, purpose).map_err(refusal)?;
        let replicated_services = situation::replicated_services(common)?;
        Ok(Self { common, named, purpose, plan, view_timeout, replicated_services })
    }

    /// Whether there is anything to do. There is not if this node has quorum, and the named nodes
    /// are fenced already.
    pub(crate) const fn is_needed(&self) -> bool {
        !self.plan.with_quorum.is_empty()
    }

    /// The warning that the operator has to confirm.
    pub(crate) fn danger(&self) -> String {
        let effect = if self.plan.for_quorum.is_empty() {
            "Their services start elsewhere without fencing.".to_owned()
        } else {
            effect_of_forced_quorum(&self.replicated_services)
        };
        format!(
            "You declare that these nodes are off: {}. {effect} If one of them runs, both sides \
             may act, and damage shared data.",
            self.named.join(", ")
        )
    }

    pub(crate) fn carry_out(&self) -> Result<Answer, Failure> {
        // Without quorum, the daemon keeps silent members in its view, so that they can return
        // unharmed. They are removed only now, because the operator could have said no.
        self.common.connect_admin()?.remove_silent_members()?;
        self.regain_quorum()?;
        for &step in &self.plan.with_quorum {
            self.execute(step, &self.recheck()?)?;
        }

        let text = format!("Confirmed as off: {}. This node has quorum.\n", self.named.join(", "));
        let json =
            Confirmed { schema: Schema, changed: self.is_needed(), declared_off: self.named };
        let mut answer = Answer::new(text, json);
        if !self.plan.for_quorum.is_empty() {
            answer.messages.push(RETURN_WARNING.to_owned());
        }
        Ok(answer)
    }

    /// Carries out the declaration for nodes that are about to be removed from the configuration.
    ///
    /// If the members are not a majority, this then waits until the witness votes for the members,
    /// because an absent node could otherwise still get quorum from it. `force` skips that wait.
    pub(crate) fn retire(&self, force: bool) -> Result<(), Failure> {
        for message in &self.carry_out()?.messages {
            self.common.tell(message);
        }
        if force || self.recheck()?.has_majority() {
            return Ok(());
        }
        take::wait_for_record(self.common)
    }

    /// Reads the situation again, and fails if the declaration is no longer possible. A node may
    /// have joined or failed while the operator was asked, or during an earlier step.
    fn recheck(&self) -> Result<Situation, Failure> {
        let situation = situation::read(self.common)?;
        situation.plan(self.named, self.purpose).map_err(refusal)?;
        Ok(situation)
    }

    /// Tries the planned steps in order until this node has quorum. If a step fails, its error is
    /// shown as a message when the next step is tried. The error of the last step is returned.
    fn regain_quorum(&self) -> Result<(), Failure> {
        let mut result: Result<(), Failure> = Ok(());
        for &step in &self.plan.for_quorum {
            let situation = self.recheck()?;
            if situation.quorate {
                return Ok(());
            }
            if let Err(failure) = result {
                self.common.tell(&failure.sentence);
            }
            result = self.execute(step, &situation);
        }
        result
    }

    /// Executes a step, and waits until this node has quorum.
    fn execute(&self, step: Step, situation: &Situation) -> Result<(), Failure> {
        let common = self.common;
        match step {
            Step::TakeWitness => take::run(common, &Members::connect(common)?.voting_witness()?)?,
            Step::LowerVotes
                if situation.quorate && situation.votes == situation.expected_votes =>
            {
                // The expected votes are already as low as needed.
            }
            Step::LowerVotes => {
                voting::connect(common)?.set_expected_votes(situation.votes)?;
                common.tell("The cluster expects only the votes of its members.");
            }
            Step::RecordFencing => {
                for (node, period) in situation.unfenced(self.named) {
                    record::confirmed(&common.run_dir, node, Some(period))?;
                }
            }
        }

        let has_quorum =
            || Ok(status_satisfies(common, |status| status.quorate && status.is_synced));
        let deadline = Deadline::after(Some(self.view_timeout));
        if waits::until(common, deadline, |text| common.tell(text), has_quorum)? {
            return Ok(());
        }
        Err(timed_out("This node has no quorum yet.", "`cman status` shows why."))
    }
}

/// Describes the risks of getting quorum without the absent nodes. One concerns replicated data:
/// while this node was away, a service may have been forced to start without its copy of the data.
/// This node cannot know that, and would use its outdated copy (DR-08).
fn effect_of_forced_quorum(replicated_services: &[String]) -> String {
    let mut effect =
        "This node gets quorum without them, starts their services, and may lack what \
                      they did last."
            .to_owned();
    for name in replicated_services {
        effect += &format!(
            " If {name} was started there with --accept-data-loss, this node may start it with \
             the old copy, and every write since then is lost."
        );
    }
    effect
}

fn refusal(obstacle: Obstacle) -> Failure {
    match obstacle {
        Obstacle::Member(name) => Failure::new(
            format!("{name} is a member of the cluster, so it is not off."),
            "Switch it off, and repeat the command on another node.",
        ),
        Obstacle::NotAllNamed(absent) => Failure::new(
            format!("That is not enough: the absent nodes are {}.", absent.join(", ")),
            format!(
                "Start the others. Or make sure that all are off, and run `cman node \
                     confirm-off {}`.",
                absent.join(" ")
            ),
        ),
    }
}

fn status_satisfies(common: &Common, condition: impl FnOnce(FencingStatus) -> bool) -> bool {
    common.connect_admin().and_then(|mut daemon| daemon.fencing_status()).is_ok_and(condition)
}

/// Whether the node must be declared off before it can be removed. That is so if it is the only
/// absent node, and the members have quorum without a majority in a cluster with a witness. The
/// absent node could otherwise still get quorum from that witness.
pub(crate) fn is_needed_to_remove(common: &Common, name: &str) -> bool {
    let is_needed = |situation: Situation| {
        situation.quorate
            && situation.tie_breaker == Some(TieBreaker::Witness)
            && !situation.has_majority()
            && matches!(&*situation.absent, [only] if only.name == name)
    };
    situation::read(common).is_ok_and(is_needed)
}
