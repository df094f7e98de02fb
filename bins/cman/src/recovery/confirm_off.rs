//! `cman node confirm-off`.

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
pub(crate) use cman_failover_plan::recovery::Purpose;
use cman_failover_plan::recovery::{Obstacle, Plan, Situation, Step, TieBreaker};
use cman_tool_support::Failure;
use serde::Serialize;
use std::time::Duration;

/// A view follows a death or a start within this many token timeouts, also with a witness.
const VIEW_TOKENS: u32 = 6;

/// The absent nodes do not know that this one has gone on without a majority.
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
    purpose: Purpose,
    plan: Plan,
    view_timeout: Duration,
    drbd_services: Vec<String>,
}

impl<'a> Declaration<'a> {
    /// Plans it for the nodes with these configured names, and changes nothing.
    pub(crate) fn prepare(
        common: &'a Common,
        named: &'a [String],
        purpose: Purpose,
    ) -> Result<Self, Failure> {
        let view_timeout = waits::usual_token(common)?.saturating_mul(VIEW_TOKENS);
        let progress = Progress::new(common.json);
        progress.set_message("Waiting until the cluster has noticed which nodes are absent");
        // A majority without quorum is in the middle of a change.
        let is_settled = |it: Situation| {
            named.iter().all(|name| it.absent.iter().any(|node| node.name == *name))
                && (it.quorate || !it.has_majority())
        };
        let has_noticed = || {
            Ok(holds(common, |it| it.epoch > 0) && situation::read(common).is_ok_and(is_settled))
        };
        let usual = Deadline::after(Some(view_timeout));
        waits::until(common, usual, |text| progress.line(text), has_noticed)?;
        let plan = situation::read(common)?.plan(named, purpose).map_err(refusal)?;
        let drbd_services = situation::drbd_services(common)?;
        Ok(Self { common, named, purpose, plan, view_timeout, drbd_services })
    }

    pub(crate) const fn is_needed(&self) -> bool {
        !self.plan.with_quorum.is_empty()
    }

    /// What is at stake.
    pub(crate) fn danger(&self) -> String {
        let effect = if self.plan.for_quorum.is_empty() {
            "Their services start elsewhere without fencing.".to_owned()
        } else {
            effect_of_forced_quorum(&self.drbd_services)
        };
        format!(
            "You declare that these nodes are off: {}. {effect} If one of them runs, both sides \
             may act, and damage shared data.",
            self.named.join(", ")
        )
    }

    pub(crate) fn carry_out(&self) -> Result<Answer, Failure> {
        // Only now: if the operator says no, silent members can still return unharmed.
        self.common.connect_admin()?.remove_silent_members()?;
        self.regain_quorum()?;
        for &step in &self.plan.with_quorum {
            self.take(step, &self.recheck()?)?;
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

    /// The same before ids leave the configuration. With `force`, the witness may still name them.
    pub(crate) fn retire(&self, force: bool) -> Result<(), Failure> {
        self.carry_out()?.messages.iter().for_each(|message| self.common.tell(message));
        if force || self.recheck()?.has_majority() {
            return Ok(());
        }
        take::wait_for_record(self.common)
    }

    /// A node may have joined or failed during the question, or during an earlier step.
    fn recheck(&self) -> Result<Situation, Failure> {
        let situation = situation::read(self.common)?;
        situation.plan(self.named, self.purpose).map_err(refusal)?;
        Ok(situation)
    }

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
            result = self.take(step, &situation);
        }
        result
    }

    /// Succeeds if this node has quorum after the step.
    fn take(&self, step: Step, situation: &Situation) -> Result<(), Failure> {
        let common = self.common;
        match step {
            Step::TakeWitness => take::run(common, &Members::connect(common)?.voting_witness()?)?,
            Step::LowerVotes
                if situation.quorate && situation.votes == situation.expected_votes => {}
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
        let has_quorum = || Ok(holds(common, |it| it.quorate && it.is_synced));
        let usual = Deadline::after(Some(self.view_timeout));
        if waits::until(common, usual, |text| common.tell(text), has_quorum)? {
            return Ok(());
        }
        Err(timed_out("This node has no quorum yet.", "`cman status` shows why."))
    }
}

/// A node that was absent does not know whether its DRBD copy has been given up meanwhile (DR-08).
fn effect_of_forced_quorum(drbd_services: &[String]) -> String {
    let mut effect =
        "This node gets quorum without them, starts their services, and may lack what \
                      they did last."
            .to_owned();
    for name in drbd_services {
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

fn holds(common: &Common, condition: impl FnOnce(FencingStatus) -> bool) -> bool {
    common.connect_admin().and_then(|mut daemon| daemon.fencing_status()).is_ok_and(condition)
}

/// Whether the removal of this node needs a declaration, and that would concern no other node.
pub(crate) fn is_needed_to_remove(common: &Common, name: &str) -> bool {
    let is_needed = |it: Situation| {
        it.quorate
            && it.tie_breaker == Some(TieBreaker::Witness)
            && !it.has_majority()
            && matches!(&*it.absent, [only] if only.name == name)
    };
    situation::read(common).is_ok_and(is_needed)
}
