//! `cman node confirm-off`. The plan is that of the real command, and this module carries it out.

use cman_failover_plan::recovery::{AbsentNode, Purpose, Situation, Step, TieBreaker};
use cman_node::Command;
use cman_replicated::fencing::{NodeFencing, Standing};
use cman_types::VoteChange;

use super::{Deployment, GLANCE};
use crate::{
    fencing::observe,
    scenarios::helpers::{status, token},
    violation::Check,
};

/// For how many token timeouts and periods of the witness the command waits after each step.
const WAIT_FACTOR: u32 = 6;

impl Deployment<'_> {
    /// Runs the command on a host, for all nodes that are absent there.
    pub(super) fn confirm_absent_off(&mut self, on: usize, purpose: Purpose) -> Check {
        let Some(situation) = self.situation(on) else { return Ok(()) };
        let named: Vec<_> = situation.absent.iter().map(|node| node.name.clone()).collect();
        let Ok(plan) = situation.plan(&named, purpose) else { return Ok(()) };
        self.world.log(on, || format!("runs `cman node confirm-off`: {plan:?}"));
        let hosts = situation.absent.iter().filter_map(|node| self.world.host_of(node.id));
        self.declared_off.extend(hosts);
        // A declaration proves nothing about what the members have stored.
        self.keepers.machines.known_off.clear();

        for (steps, needs_quorum) in [(plan.for_quorum, false), (plan.with_quorum, true)] {
            for step in steps {
                // A node may have joined or failed during an earlier step.
                let current = self.situation(on).filter(|now| now.plan(&named, purpose).is_ok());
                let Some(current) = current else { return Ok(()) };
                if current.quorate == needs_quorum {
                    self.take_step(on, step, &current, &named)?;
                }
            }
        }
        Ok(())
    }

    fn take_step(&mut self, on: usize, step: Step, current: &Situation, named: &[String]) -> Check {
        match step {
            Step::TakeWitness => self.world.witness.iter_mut().for_each(|witness| witness.take(on)),
            Step::LowerVotes => {
                let change = VoteChange::Expected { votes: current.votes };
                _ = self.world.command(on, Command::ChangeVotes { ticket: 1, change });
            }
            Step::RecordFencing => {
                for (node, _) in current.unfenced(named) {
                    self.confirm(on, node, false);
                }
            }
        }
        self.pass(GLANCE)?;
        // Like the real command, this asks the daemon, whose token includes the tolerance.
        let token = status(self.world, on).map_or(token(self.world), |own| own.timing.token);
        let period = token.max(self.world.hosts[on].in_force().device_poll);
        let has_quorum =
            |this: &Self| observe(this.world, on).is_some_and(|now| now.quorate && now.is_synced);
        self.wait(period * WAIT_FACTOR, has_quorum).map(drop)
    }

    fn situation(&self, on: usize) -> Option<Situation> {
        let (fencing, own) = (observe(self.world, on)?, status(self.world, on)?);
        let cluster = self.world.hosts[on].in_force();
        let config = &cluster.parsed()?.config;
        let describe = |absent: &NodeFencing| AbsentNode {
            id: absent.node,
            name: absent.node.to_string(),
            votes: cluster.votes_of(absent.node),
            unfenced_period: (absent.standing != Standing::Fenced).then_some(absent.period),
        };
        let absent = fencing.nodes.iter().filter(|node| node.standing != Standing::Member);
        let members = fencing.with(Standing::Member).map(|member| member.node).collect();
        let witness = config.voting_witness().map(|_| TieBreaker::Witness);
        let tie_breaker = witness.or(config.survivor_acts.then_some(TieBreaker::Fencing));
        Some(Situation {
            absent: absent.map(describe).collect(),
            quorate: fencing.quorate,
            votes: fencing.with(Standing::Member).map(|member| cluster.votes_of(member.node)).sum(),
            expected_votes: fencing.expected_votes,
            tie_breaker: tie_breaker.filter(|_| !own.abstains),
            rests_on_witness: witness.is_some()
                && own.quorate
                && !own.view_votes.is_majority(&members, 0),
        })
    }
}
