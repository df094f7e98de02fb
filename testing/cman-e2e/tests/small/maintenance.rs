//! `cman maintenance` with real daemons and keepers. Units need systemd: see the tests on machines.
//!
//! `OUTAGE` is the seconds of the announced outage, and `ROUNDS` how often each kind happens.

use anyhow::{Context, Result, bail, ensure};
use cman_client::{
    groups::{GroupName, Groups, Incoming},
    ipc::GroupEvent,
};
use cman_e2e::{
    attempt::{bounded, expect_words, printed, refused},
    cluster::{Forbidden, now_ns},
    conf::Conf,
    watch::Watch,
    witness::{BOUND, Kind, Process, WitnessCluster},
};
use serde_json::Value;
use std::{
    collections::BTreeMap,
    fs,
    process::Command,
    thread::sleep,
    time::{Duration, Instant},
};

const ADDRESS: &str = "10.77.0.200";

/// Messages flow within this time after a repair.
const REPAIR_TIME: Duration = Duration::from_secs(5);

fn parameter(name: &str, default: u64) -> Result<u64> {
    Ok(std::env::var(name).map_or(Ok(default), |text| text.parse())?)
}

fn announced() -> Result<Duration> {
    parameter("OUTAGE", 10).map(Duration::from_secs)
}

#[derive(Clone, Copy, Debug)]
enum Outage {
    DroppedPackets,
    NoCarrier,
}

/// A cluster with the service `web` on n1.
struct Served {
    keepers: BTreeMap<usize, Process>,
    fixture: WitnessCluster,
}

impl Served {
    fn three() -> Result<Self> {
        Self::on(WitnessCluster::new(&Conf::new(3), Kind::Directory)?)
    }

    fn pair(store: Kind) -> Result<Self> {
        Self::on(WitnessCluster::with_witness(&Conf::new(2), store)?)
    }

    fn on(fixture: WitnessCluster) -> Result<Self> {
        let keeper = |&number: &usize| {
            let (lab, node) = (fixture.cluster.lab(), fixture.cluster.node(number)?);
            let mut keeper = lab.command(number, node.program("cman-services"));
            keeper.env("CMAN_STATE_DIR", node.state_dir()).arg("--run-dir").arg(node.run_dir());
            keeper.arg("--guard-dir").arg(node.run_dir().join("guard"));
            Ok((number, Process::start(lab, "keepers.log", &mut keeper)?))
        };
        let keepers = fixture.nodes.iter().map(keeper).collect::<Result<_>>()?;
        fixture.run(1, &format!("service add web --address {ADDRESS} --nodes n1,n2"))?;
        // On a busy host n1 may request the lock too late.
        let moved = |_: &_| fixture.run(1, "service move web n1").map(|_| true);
        fixture.cluster.wait_until("web runs on n1", BOUND, moved)?;
        Ok(Self { keepers, fixture })
    }

    fn json(&self, node: usize, line: &str) -> Result<Value> {
        Ok(serde_json::from_str(&self.fixture.run(node, &format!("{line} --json"))?)?)
    }

    fn begin(&self, node: usize) -> Result<Value> {
        self.json(node, &format!("maintenance begin --outage {}", announced()?.as_secs()))
    }

    fn wait_for_status(&self, node: usize, words: &[&str]) -> Result<Duration> {
        self.fixture.cluster.wait_until("the status", BOUND, |_| {
            let shown = printed(&bounded(&mut self.fixture.cman(node, "status")?, BOUND)?);
            expect_words(&shown, words).map(|()| true)
        })
    }

    fn has_address(&self, node: usize) -> Result<bool> {
        let mut ip = self.fixture.cluster.lab().command(node, "ip");
        Ok(!ip.args(["address", "show", "to", ADDRESS]).output()?.stdout.is_empty())
    }

    fn starts(&self) -> Result<usize> {
        let log = fs::read_to_string(self.fixture.cluster.lab().directory().join("keepers.log"))?;
        Ok(log.matches("web: starts").count())
    }

    /// Separates all machines, also that of the store, or connects them again.
    fn set_network(&mut self, outage: Outage, works: bool) -> Result<()> {
        let lab = self.fixture.cluster.lab_mut();
        let machines: Vec<_> = (1..=lab.nodes()).collect();
        match outage {
            Outage::DroppedPackets if works => lab.heal(),
            Outage::DroppedPackets => lab.partition(&machines.chunks(1).collect::<Vec<_>>()),
            Outage::NoCarrier => machines.iter().try_for_each(|&it| lab.plug(it, works)),
        }
    }

    /// Causes an outage, which must change nothing, and lose no message.
    fn bear(&mut self, outage: Outage, length: Duration) -> Result<()> {
        let nodes = self.fixture.nodes.clone();
        let (watch, mut chat) =
            (Watch::start(&self.fixture.cluster, &nodes)?, Chat::join(&self.fixture)?);
        let (since, starts) = (now_ns(), self.starts()?);
        self.set_network(outage, false)?;
        chat.send()?;
        sleep(length);
        ensure!(self.has_address(1)? && !self.has_address(2)?, "the address has not stayed");
        self.set_network(outage, true)?;
        let repaired = Instant::now();
        chat.receive().with_context(|| self.fixture.cluster.log_tails())?;
        let delay = repaired.elapsed();
        println!("{outage:?} for {length:?}: messages flow after {delay:.2?}");
        ensure!(delay < REPAIR_TIME, "messages have taken {delay:?}");
        self.wait_for_status(2, &["MAINTENANCE", "running  n1"])?;
        for &node in &nodes {
            ensure!(watch.views(node, since)?.is_empty(), "a view\n{}", watch.timeline());
            ensure!(watch.when_inquorate(node, since)?.is_none(), "{}", watch.timeline());
        }
        ensure!(self.starts()? == starts, "the service has started again");
        Ok(())
    }

    /// The daemon of the holder dies without a word, while its keeper holds on for as long as it
    /// may.
    fn lose_holder(&mut self) -> Result<()> {
        let promised = self.begin(2)?["takeover_ms"].as_u64().context("no time")?;
        let (promised, lost) = (Duration::from_millis(promised), Instant::now());
        self.fixture.cluster.node(1)?.pause()?;
        self.wait_for_status(2, &["DEGRADED", "n1 is not responding.", "at least another"])?;
        self.fixture.cluster.wait_until("the takeover", promised + BOUND, |_| {
            let has_moved = self.has_address(2)?;
            ensure!(!has_moved || !self.has_address(1)?, Forbidden("two nodes have the address"));
            Ok(has_moved)
        })?;
        println!("the takeover took {:.1?} of {promised:.1?}", lost.elapsed());
        ensure!(lost.elapsed() < promised, "the takeover is late");
        self.keepers.remove(&1);
        self.fixture.power_off(1)
    }
}

/// A member of one group on each node.
struct Chat {
    group: GroupName,
    members: Vec<Groups>,
}

impl Chat {
    fn join(fixture: &WitnessCluster) -> Result<Self> {
        let mut chat = Self { group: GroupName::new(b"chat")?, members: Vec::new() };
        for &node in &fixture.nodes {
            let mut member = Groups::open(&fixture.cluster.node(node)?.run_dir(), "chat")?;
            member.join(&chat.group)?;
            chat.members.push(member);
        }
        Ok(chat)
    }

    fn send(&mut self) -> Result<()> {
        for (member, number) in self.members.iter_mut().zip(1..) {
            member.send(&self.group, &[number], false)?;
            member.flush()?;
        }
        Ok(())
    }

    /// Waits until each member has the message of each one.
    fn receive(&mut self) -> Result<()> {
        let count = self.members.len();
        for member in &mut self.members {
            let mut received = 0;
            while received < count {
                match member.receive(Some(BOUND))? {
                    Some(Incoming::Group(GroupEvent::Message(_))) => received += 1,
                    Some(_) => {}
                    None => bail!("only {received} of {count} messages have come"),
                }
            }
        }
        Ok(())
    }
}

fn bears_outages(mut served: Served) -> Result<()> {
    served.begin(2)?;
    for _ in 0..parameter("ROUNDS", 1)? {
        served.bear(Outage::DroppedPackets, announced()?)?;
        served.bear(Outage::NoCarrier, announced()?)?;
    }
    expect_words(
        &served.fixture.run(2, "maintenance end --no-wait")?,
        &["timeouts apply again in"],
    )?;
    served.wait_for_status(1, &["normal timeouts apply again in"])?;
    served.bear(Outage::DroppedPackets, Duration::from_secs(4))?;
    expect_words(&served.fixture.run(1, "maintenance end")?, &["back to normal"])?;
    served.wait_for_status(1, &["HEALTHY"]).map(drop)
}

/// MT-02
#[test]
fn three_nodes_bear_the_announced_outage() -> Result<()> {
    bears_outages(Served::three()?)
}

#[test]
fn a_pair_bears_an_outage_that_also_hides_its_witness_in_minio() -> Result<()> {
    bears_outages(Served::pair(Kind::Minio)?)
}

/// MT-04
#[test]
fn a_dead_holder_is_replaced_within_the_printed_time() -> Result<()> {
    Served::three()?.lose_holder()
}

#[test]
fn the_survivor_of_a_pair_takes_over_and_ends_and_begins_both_forms() -> Result<()> {
    let mut served = Served::pair(Kind::Directory)?;
    served.lose_holder()?;
    let (watch, since) = (Watch::start(&served.fixture.cluster, &[2])?, now_ns());
    for line in ["end --no-wait", "begin --service web", "begin --outage 20", "end --no-wait"] {
        let changed = served.json(2, &format!("maintenance {line}"))?;
        ensure!(changed["in_force"] == true, "{line}: {changed}");
        if line.contains("--service") {
            expect_words(&changed["limits"].to_string(), &["still slow down a failover"])?;
            ensure!(changed["takeover_ms"] != changed["normal_takeover_ms"], "{changed}");
        }
    }
    ensure!(served.has_address(2)?);
    watch.expect_unchanged(&[2], since)
}

/// W-19. The long lease lasts for 19 minutes, so no wait of this test could outlast it.
#[test]
fn a_pair_restarts_one_node_after_the_other_and_keeps_serving() -> Result<()> {
    let mut served = Served::pair(Kind::Directory)?;
    served.fixture.run(1, "maintenance begin --outage 10m")?;
    wait_until_all_votes_count(&served.fixture)?;
    for (node, partner) in [(2, 1), (1, 2), (2, 1)] {
        let (watch, since) = (Watch::start(&served.fixture.cluster, &[partner])?, now_ns());
        served.fixture.run(node, "stop")?;
        served.fixture.power_off(node)?;
        served
            .fixture
            .cluster
            .wait_until("it is served", BOUND, |_| served.has_address(partner))?;
        served.fixture.recover()?;
        for asked in [node, partner] {
            served.wait_for_status(asked, &["MAINTENANCE", "One node may fail"])?;
        }
        ensure!(watch.when_inquorate(partner, since)?.is_none(), "{}", watch.timeline());
    }
    Ok(())
}

/// MT-06
#[test]
fn a_stop_asks_while_the_others_depend_on_a_delayed_vote() -> Result<()> {
    let mut fixture = WitnessCluster::new(&Conf::new(5), Kind::Directory)?;
    fixture.run(1, "maintenance begin --outage 10m")?;
    fixture.run(5, "stop")?;
    fixture.run(3, "stop")?;
    fixture.power_off(3)?;
    fixture.start(3)?;
    fixture.cluster.wait_until("a vote is delayed", BOUND, |_| shows_delayed_vote(&fixture, 1))?;
    refused(&mut fixture.cman(1, "stop")?, 1, &["the cluster stops", "n3"]).map(drop)
}

/// MT-07
#[test]
fn a_bare_begin_explains_the_kinds_of_work_at_a_terminal() -> Result<()> {
    let fixture = WitnessCluster::new(&Conf::new(2), Kind::Directory)?;
    let node = fixture.cluster.node(1)?;
    let typed = |options: &str, answer: &str| {
        let line = format!("{} maintenance begin {options}", node.program("cman").display());
        let mut terminal = Command::new("sh");
        terminal.args(["-c", r#"echo "$1" | script -qec "$0" /dev/null"#, &line, answer]);
        anyhow::Ok(printed(&bounded(terminal.env("CMAN_RUN_DIR", node.run_dir()), BOUND)?))
    };
    let kinds = ["--outage TIME", "--service NAME", "node drain", "s instead of", "[y/N]"];
    expect_words(&typed("", "n")?, &kinds)?;
    ensure!(!fixture.run(1, "config show")?.contains("<maintenance"));
    expect_words(&typed("", "y")?, &["[y/N]", "The maintenance lasts until"])?;
    // Neither an extension nor a command that names its kind of work asks.
    expect_words(&typed("--for 2h", "n")?, &["The maintenance lasts until"])?;
    fixture.run(1, "maintenance end --no-wait")?;
    expect_words(&typed("--outage 10", "n")?, &["The maintenance lasts until"])
}

/// MT-06
#[test]
fn commands_about_a_dead_member_name_its_lease() -> Result<()> {
    let served = Served::three()?;
    let fixture = &served.fixture;
    // The agent has no metadata, so its test may fail. has been saved.
    bounded(&mut fixture.cman(1, "fence add n3 true")?, BOUND)?;
    served.begin(1)?;
    fixture.cluster.node(3)?.pause()?;
    for node in [1, 2] {
        served.wait_for_status(node, &["n3 is not responding."])?;
    }
    expect_words(&fixture.run(2, "fence now n3 --yes")?, &["No node takes over yet", "at least"])?;
    let told = fixture.run(2, "node confirm-off n3 --yes")?;
    expect_words(&told, &["Waiting: n3 is not responding", "Confirmed as off"])
}

/// MT-06, MT-07
#[test]
fn a_survivor_keeps_its_times_or_is_told_what_a_restart_costs() -> Result<()> {
    let mut fixture = WitnessCluster::with_witness(&Conf::new(2), Kind::Directory)?;
    fixture.run(2, "maintenance begin --outage 10")?;
    wait_until_all_votes_count(&fixture)?;
    fixture.run(2, "stop")?;
    expect_words(&fixture.run(1, "maintenance begin")?, &["has no quorum for about"])?;
    fixture.power_off(1)?;
    fixture.start(1)?;
    fixture.wait_for_alarm(1, "for n1 does not count for")?;
    let told = fixture.run(1, "node confirm-off n2 --yes")?;
    expect_words(
        &told,
        &["Waiting: the vote of", "n1 does not count for", "This node has quorum"],
    )?;
    fixture.run(1, "maintenance end --no-wait")?;
    expect_words(&fixture.run(1, "maintenance begin")?, &["the timeouts are unchanged"])
}

/// MT-03
#[test]
fn the_end_comes_without_the_node_that_began_and_not_during_the_outage() -> Result<()> {
    let mut served = Served::three()?;
    served.fixture.run(1, "maintenance begin --outage 60 --for 15 --reason cable")?;
    served.fixture.run(1, "stop")?;
    served.fixture.cluster.wait_formed(&[2, 3], BOUND)?;
    served.set_network(Outage::DroppedPackets, false)?;
    refused(
        &mut served.fixture.cman(2, "maintenance end")?,
        1,
        &["stays in force", "n3 is not responding"],
    )?;
    served.wait_for_status(2, &["maintenance (cable) until", " 0 ms from now"])?;
    served.set_network(Outage::DroppedPackets, true)?;
    let waited = served.wait_for_status(3, &["maintenance ends"])?;
    println!("the end came {waited:.1?} after the repair");
    ensure!(waited < Duration::from_secs(60));
    expect_words(&served.fixture.run(3, "log")?, &["maintenance begins, until", "(cable)"])
}

/// MT-04, MT-05
#[test]
fn a_maintenance_is_shown_and_only_its_commands_change_it() -> Result<()> {
    let served = Served::three()?;
    let fixture = &served.fixture;
    let apply_present = |name| {
        let path = fixture.cluster.lab().directory().join(name);
        fs::write(&path, fixture.run(1, "config show")?)?;
        anyhow::Ok(format!("config apply {}", path.display()))
    };
    for (options, complaint) in [
        ("--outage 9", "from 10s to 10m"),
        ("--for 25h", "to 24h"),
        ("--service wbe", "there are web"),
        ("--service web --outage 10", "cannot be used with"),
        (&format!("--reason {}", "x".repeat(201)), "--reason"),
    ] {
        refused(&mut fixture.cman(1, &format!("maintenance begin {options}"))?, 1, &[complaint])?;
    }
    let before = apply_present("before.conf")?;
    let begun = fixture.run(1, "maintenance begin --service web")?;
    expect_words(&begun, &["web is not monitored.", "takes the usual time"])?;
    expect_words(&fixture.run(2, "maintenance begin --service web --reason <é>")?, &["replaces"])?;
    // MT-07
    fixture.run(2, "maintenance begin --for 2h")?;
    expect_words(&fixture.run(3, &before)?, &["Nothing was changed", "maintenance stays"])?;
    served.wait_for_status(3, &["MAINTENANCE"])?;
    refused(&mut fixture.cman(3, "check")?, 1, &["WARNING", "maintenance (<é>) until"])?;
    expect_words(&fixture.run(3, "metrics")?, &["cman_maintenance 1", "cman_problems 0"])?;
    let shown = &served.json(3, "status")?["maintenance"];
    ensure!(shown["services"][0] == "web" && shown["outage_ms"].is_null(), "{shown}");

    let during = apply_present("during.conf")?;
    expect_words(&fixture.run(1, "service remove web")?, &["The maintenance has ended."])?;
    expect_words(&fixture.run(1, &during)?, &["is ignored"])?;
    ensure!(served.json(1, "maintenance end")?["changed"] == false);
    Ok(())
}

/// MT-01
#[test]
fn no_maintenance_begins_during_a_start_or_a_fencing() -> Result<()> {
    let mut served = Served::three()?;
    let add = "service add slow --address 10.77.0.201 --check false --check-grace 600 --timeout 1";
    refused(&mut served.fixture.cman(1, add)?, 2, &[])?;
    served.wait_for_status(1, &["slow is starting"])?;
    refused(&mut served.fixture.cman(1, "maintenance begin")?, 1, &["Service slow is starting"])?;
    served.fixture.run(1, "maintenance begin --service web")?;

    refused(&mut served.fixture.cman(1, "fence add n3 false")?, 1, &["has been saved"])?;
    served.fixture.power_off(3)?;
    served.wait_for_status(1, &["confirm-off n3"])?;
    refused(&mut served.fixture.cman(1, "maintenance begin")?, 1, &["cannot begin while"]).map(drop)
}

#[test]
fn why_tells_the_length_of_an_outage_that_nobody_announced() -> Result<()> {
    let mut served = Served::three()?;
    let began = Instant::now();
    served.set_network(Outage::DroppedPackets, false)?;
    sleep(announced()?);
    served.set_network(Outage::DroppedPackets, true)?;
    served.fixture.cluster.wait_formed(&served.fixture.nodes, BOUND)?;
    let possible = announced()?.as_secs()..=began.elapsed().as_secs() + 2;
    for (node, line) in [(1, "why"), (2, "why n3"), (3, "why web")] {
        let told = served.fixture.run(node, line)?;
        expect_words(&told, &["`cman maintenance begin --outage"])?;
        ensure!(possible.clone().any(|it| told.contains(&format!("lasted {it} s"))), "{told}");
    }
    Ok(())
}

#[test]
fn a_reset_warns_if_it_would_stop_a_service_on_the_remaining_node() -> Result<()> {
    let served = Served::three()?;
    let question = || anyhow::Ok(printed(&bounded(&mut served.fixture.cman(2, "reset")?, BOUND)?));
    let harmless = question()?;
    ensure!(harmless.contains("--yes") && !harmless.contains(" will "), "{harmless}");

    served.fixture.run(1, "node remove n3 --yes")?;
    served.fixture.cluster.wait_formed(&[1, 2], BOUND)?;
    expect_words(&question()?, &["web will stop on n1", "n1 will lose quorum", "node remove n2"])?;

    // The advice keeps the service running.
    served.fixture.run(2, "node drain n2 --yes")?;
    served.fixture.run(2, "node remove n2 --yes")?;
    served.fixture.cluster.wait_formed(&[1], BOUND)?;
    ensure!(served.has_address(1)?);
    Ok(())
}

/// On a busy host, the vote of a new witness may still be delayed when a maintenance has begun.
fn wait_until_all_votes_count(fixture: &WitnessCluster) -> Result<()> {
    for &node in &fixture.nodes {
        fixture
            .cluster
            .wait_until("no vote is delayed", BOUND, |_| Ok(!shows_delayed_vote(fixture, node)?))?;
    }
    Ok(())
}

fn shows_delayed_vote(fixture: &WitnessCluster, node: usize) -> Result<bool> {
    let shown = printed(&bounded(&mut fixture.cman(node, "status --json")?, BOUND)?);
    Ok(shown.contains("vote-delayed"))
}
