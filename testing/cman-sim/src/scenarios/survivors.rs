//! Members that are no majority of the configured nodes change the configuration (CF-13, CF-14).

use cman_config::combinations::{Arbiter, FenceKind};
use cman_node::Command;
use cman_types::{Prng, VoteChange};
use core::time::Duration;
use std::rc::Rc;

use super::{
    PlainPlay, Scenario,
    bad_member::without,
    helpers::{
        all_claim, coordinator, expect, kept_quorum, others, propose, settle, split, together,
        until,
    },
    missed_switches::{act_together, until_exactly, version},
    witness::away,
};
use crate::{
    cluster::Cluster,
    deployment::{Deployment, layout::Layout},
    violation::Check,
    witness::{self, all_have_votes, set_way, withhold_installs},
    world::World,
};

const TOKEN: Duration = Duration::from_millis(1800);
/// Longer than all waits of these scenarios.
const LONG: Duration = Duration::from_secs(60);

pub(super) fn all() -> Vec<Scenario> {
    let half = |nodes| witness::cluster(nodes, TOKEN, Duration::from_secs(1));
    let cases: [(&str, &str, Cluster, PlainPlay); 6] = [
        ("follows", "CF-13: it has missed a switch, and makes it later", half(2), follows),
        ("prevails", "CF-14: it has missed a switch that it cannot make", half(2), prevails),
        ("half-follows", "CF-13: two of four nodes have missed a switch", half(4), follows),
        ("removes", "R-157: it removes its partner only after a declaration", half(2), removes),
        ("declared", "CF-13: its changes prolong no declaration", Cluster::plain(3), declared),
        ("rivals", "R-198: both sides of a false declaration rotate", Cluster::plain(3), rivals),
    ];
    let cases = cases.map(|(name, text, cluster, play)| {
        let has_witness = cluster.device_votes > 0;
        Scenario::new(format!("survivor-{name}"), text, cluster, move |world, _| {
            if has_witness {
                witness::add(world);
            }
            settle(world)?;
            until(world, LONG, "the witness votes", |it| !has_witness || all_have_votes(it))?;
            world.rules_vary = true;
            play(world)
        })
    });
    let weeks = [
        ("witness", Arbiter::Witness, FenceKind::Guard),
        ("two-node", Arbiter::TwoNode, FenceKind::Power),
        ("declaration", Arbiter::Majority, FenceKind::Power),
        ("device", Arbiter::Device, FenceKind::Power),
    ];
    cases.into_iter().chain(weeks.into_iter().filter_map(week)).collect()
}

fn week((name, arbiter, fencing): (&str, Arbiter, FenceKind)) -> Option<Scenario> {
    let layout = Layout::new(2, arbiter, fencing);
    let cluster = layout.cluster(&mut Prng::new(1)).ok()?;
    let text = "CF-13: a drained survivor makes each kind of change, and replaces its partner";
    Some(Scenario::new(format!("survivor-by-{name}"), text, cluster, move |world, prng| {
        let mut deployment = Deployment::new(world, layout, Prng::new(prng.next_u64()));
        deployment.install()?;
        deployment.survive_everything(0, 1)
    }))
}

fn with_version(world: &World, config_version: u64) -> Rc<Cluster> {
    Rc::new(Cluster { config_version, ..(*world.cluster()).clone() })
}

fn switch(world: &mut World, on: usize, next: &Rc<Cluster>) -> Check {
    propose(world, on, next)?;
    until(world, TOKEN * 2, "it switches", |it| version(it, on) == Some(next.config_version))?;
    world.run_for(TOKEN)
}

fn declare_alone(world: &mut World, host: usize) -> Check {
    until(world, LONG, "it is alone", |it| together(it, &[host]))?;
    let change = VoteChange::Expected { votes: 1 };
    let _judged_below = world.command(host, Command::ChangeVotes { ticket: 1, change });
    world.run_for(TOKEN)?;
    act_together(world, &[host])
}

fn all_act_by(world: &mut World, expected: u64) -> Check {
    let all = others(world, &[]);
    until(world, LONG, "all act together", |it| together(it, &all) && all_claim(it, &all))?;
    expect(world, version(world, 0) == Some(expected), format!("they have version {expected}"))
}

/// The half of the coordinator switches to this token, and the other one wins the witness.
fn missed_by_the_winner(world: &mut World, token: Duration, expected: u64) -> Check {
    let hub = coordinator(world);
    let mut winners = others(world, &[hub]);
    winners.truncate(world.hosts.len() / 2);
    let next = Cluster { token, ..(*with_version(world, 2)).clone() };
    withhold_installs(world);
    propose(world, hub, &Rc::new(next))?;
    until_exactly(world, "the coordinator switches", |it| version(it, hub) == Some(2))?;
    let paths = split(world, &winners);
    world.script = None;
    others(world, &winners).into_iter().for_each(|host| set_way(world, host, away()));
    world.run_for(LONG / 2)?;
    act_together(world, &winners)?;
    expect(world, version(world, winners[0]) == Some(1), "the winner has missed the switch")?;
    world.lost_quorum.clear();
    world.mend(&paths);
    all_act_by(world, expected)?;
    kept_quorum(world, &winners)
}

fn follows(world: &mut World) -> Check {
    missed_by_the_winner(world, TOKEN, 2)
}

fn prevails(world: &mut World) -> Check {
    missed_by_the_winner(world, TOKEN * 2, 1)
}

fn removes(world: &mut World) -> Check {
    world.crash(0);
    act_together(world, &[1])?;
    let alone = Rc::new(without(world, &[0]));
    propose(world, 1, &alone)?;
    world.run_for(TOKEN * 2)?;
    expect(world, version(world, 1) == Some(1), "the witness alone does not suffice")?;
    declare_alone(world, 1)?;
    switch(world, 1, &alone)?;
    kept_quorum(world, &[1])?;
    world.crash(1);
    set_way(world, 1, away());
    world.start(1);
    act_together(world, &[1])
}

fn declared(world: &mut World) -> Check {
    world.crash_together(&[1, 2]);
    declare_alone(world, 0)?;
    switch(world, 0, &with_version(world, 2))?;
    world.crash(0);
    world.start(0);
    world.run_for(LONG / 4)?;
    expect(world, !all_claim(world, &[0]), "the declaration has ended")?;
    world.start(1);
    act_together(world, &[0, 1])?;
    world.start(2);
    all_act_by(world, 2)
}

fn rivals(world: &mut World) -> Check {
    world.votes.administrator_overrode = true;
    let paths = split(world, &[0]);
    declare_alone(world, 0)?;
    for (host, key) in [(1, 2), (0, 3)] {
        let file = world.config_file(&with_version(world, key.into()), Some(key));
        let _judged_below = world.command(host, Command::ProposeConfig(file));
        until(world, LONG, "it rotates", |it| it.hosts[host].keys[0] == Some(key))?;
    }
    world.mend(&paths);
    all_act_by(world, 3)
}
