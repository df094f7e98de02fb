//! Simulates `cman node confirm-off`, with which an operator declares that the absent nodes are
//! off, so that the remaining nodes can continue without them.
//!
//! The steps are planned by the code of the real command. This module carries them out. A parameter
//! `on` is the host on which the operator gives the command.

use cman_node::Command;
use cman_replicated::fencing::{NodeFencing, Standing};
use cman_types::VoteChange;
use cman_verdict::failover::recovery::{AbsentNode, Purpose, Situation, Step, TieBreaker};

use super::{Deployment, POLL_INTERVAL, operator::FencedMachine};
use crate::{
    fencing::observe,
    scenarios::helpers::{status, token_timeout},
    violation::Check,
};

/// After each step, the command waits for quorum. Its timeout is this multiple of the token
/// timeout, or of the polling period of the witness (a tie-breaker on shared storage) if that is
/// longer.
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
        // A checker forbids fencing a host that the members have stored as off. After a
        // declaration, the nodes that continue may never have stored that, so the checker must
        // forget those hosts.
        self.keepers.machines.known_off.clear();

        // The steps in `for_quorum` gain quorum, and are skipped once the node has it. Those in
        // `with_quorum` are skipped unless it has quorum.
        for (steps, needs_quorum) in [(plan.for_quorum, false), (plan.with_quorum, true)] {
            for step in steps {
                // A node may have joined or failed during an earlier step.
                let Some(current) = self.situation(on) else { return Ok(()) };
                if current.plan(&named, purpose).is_err() {
                    return Ok(());
                }
                if current.quorate == needs_quorum {
                    self.take_step(on, step, &current, &named)?;
                }
            }
        }
        Ok(())
    }

    fn take_step(&mut self, on: usize, step: Step, current: &Situation, named: &[String]) -> Check {
        match step {
            Step::TakeWitness => {
                if let Some(witness) = &mut self.world.witness {
                    witness.take(on);
                }
            }
            Step::LowerVotes => {
                // The ticket only matches a reply to its command, and no reply is read here.
                let change = VoteChange::Expected { votes: current.votes };
                _ = self.world.command(on, Command::ChangeVotes { ticket: 1, change });
            }
            Step::RecordFencing => {
                for (node, _) in current.unfenced(named) {
                    self.confirm_fenced(on, node, FencedMachine::Current);
                }
            }
        }

        self.run_for(POLL_INTERVAL)?;
        // The real command asks the daemon for the token timeout, because the setting `tolerance`
        // may have made it longer than the configured one.
        let token =
            status(self.world, on).map_or(token_timeout(self.world), |own| own.timing.token);
        let period = token.max(self.world.hosts[on].in_force().device_poll);
        let has_quorum =
            |this: &Self| observe(this.world, on).is_some_and(|now| now.quorate && now.is_synced);
        self.wait_until(period * WAIT_FACTOR, has_quorum).map(drop)
    }

    /// What the real command would learn from the daemon of a host. `None` if no daemon answers.
    fn situation(&self, on: usize) -> Option<Situation> {
        let fencing = observe(self.world, on)?;
        let own = status(self.world, on)?;
        let cluster = self.world.hosts[on].in_force();
        let config = &cluster.parsed()?.config;

        let describe = |absent: &NodeFencing| AbsentNode {
            id: absent.node,
            name: absent.node.to_string(),
            votes: cluster.votes_of(absent.node),
            unfenced_period: match absent.standing {
                Standing::Fenced => None,
                _ => Some(absent.period),
            },
        };
        let absent = fencing.nodes.iter().filter(|node| node.standing != Standing::Member);
        let members = fencing.with(Standing::Member).map(|member| member.node).collect();
        let has_witness = config.voting_witness().is_some();
        let tie_breaker = if own.abstains {
            None
        } else if has_witness {
            Some(TieBreaker::Witness)
        } else if config.survivor_acts {
            Some(TieBreaker::Fencing)
        } else {
            None
        };

        // The quorum rests on the witness if the members are no majority without its vote.
        let device_votes = 0;
        Some(Situation {
            absent: absent.map(describe).collect(),
            quorate: fencing.quorate,
            votes: fencing.with(Standing::Member).map(|member| cluster.votes_of(member.node)).sum(),
            expected_votes: fencing.expected_votes,
            tie_breaker,
            rests_on_witness: has_witness
                && own.quorate
                && !own.view_votes.is_majority(&members, device_votes),
        })
    }
}
