//! Tests `cman maintenance` with real daemons.
//!
//! An operator announces a maintenance before planned work. With `--outage TIME`, the cluster
//! lengthens its timeouts and *leases* (a node's permission to act for a limited time), so that a
//! network outage of that length causes no failover. The price is a slower failover if a node
//! really dies. With `--service NAME`, the cluster stops monitoring that service. The rules MT-nn
//! are in `docs/spec/maintenance.md`.
//!
//! A service runs on its *holder*, the node that has its lock. The *keeper*, `cman-services`, is
//! the program on each node that requests that lock. A *witness* is a log on shared storage, whose
//! vote lets one node of a pair keep quorum. The services here have only an address, because a
//! service with a systemd unit would need systemd.
//!
//! The environment variable `OUTAGE` sets the seconds of the announced outage, and `ROUNDS` how
//! often each kind of outage is repeated.

use anyhow::{Context, Result, bail, ensure};
use cman_client::{
    groups::{GroupName, Groups, Incoming},
    ipc::GroupEvent,
};
use cman_e2e::{
    attempt::{EXIT_ERROR, EXIT_TIMED_OUT, EXIT_WARNING, bounded, expect_words, printed, refused},
    cluster::{Forbidden, now_ns},
    conf::Conf,
    fake_agent,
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

/// The address of the service `web`.
const ADDRESS: &str = "10.77.0.200";

/// How soon messages must be delivered again after the network has been repaired.
const REPAIR_TIME: Duration = Duration::from_secs(5);

/// How long before the end of an outage its repair begins. The repair runs several programs, which
/// on a busy host would make the outage longer than was announced. The simulator tests the exact
/// limit (INV-TOLERANCE).
const REPAIR_LEAD: Duration = Duration::from_millis(1500);

fn number_from_env(name: &str, default: u64) -> Result<u64> {
    Ok(std::env::var(name).map_or(Ok(default), |text| text.parse())?)
}

fn announced_outage() -> Result<Duration> {
    number_from_env("OUTAGE", 10).map(Duration::from_secs)
}

#[derive(Clone, Copy, Debug)]
enum Outage {
    DroppedPackets,
    NoCarrier,
}

/// A cluster with the service `web` on n1.
struct WebCluster {
    keepers: BTreeMap<usize, Process>,
    fixture: WitnessCluster,
}

impl WebCluster {
    /// Starts three nodes. They have no witness, so the kind of storage does not matter.
    fn three() -> Result<Self> {
        Self::with_web_service(WitnessCluster::new(&Conf::new(3), Kind::Directory)?)
    }

    /// Starts two nodes, with a witness on this kind of storage.
    fn pair(store: Kind) -> Result<Self> {
        Self::with_web_service(WitnessCluster::with_witness(&Conf::new(2), store)?)
    }

    /// Starts a keeper on each node, adds the service, and moves it to n1.
    fn with_web_service(fixture: WitnessCluster) -> Result<Self> {
        let keeper = |&number: &usize| {
            let lab = fixture.cluster.lab();
            let node = fixture.cluster.node(number)?;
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

    /// Runs a `cman` command line with `--json`, and parses the output.
    fn json(&self, node: usize, line: &str) -> Result<Value> {
        Ok(serde_json::from_str(&self.fixture.run(node, &format!("{line} --json"))?)?)
    }

    /// Begins a maintenance for the announced outage, and returns the answer of the command.
    fn begin(&self, node: usize) -> Result<Value> {
        self.json(node, &format!("maintenance begin --outage {}", announced_outage()?.as_secs()))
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

    fn count_service_starts(&self) -> Result<usize> {
        let log = fs::read_to_string(self.fixture.cluster.lab().directory().join("keepers.log"))?;
        Ok(log.matches("web: starts").count())
    }

    /// Cuts all machines off from each other, including the one with the witness's storage.
    fn break_network(&mut self, outage: Outage) -> Result<()> {
        let lab = self.fixture.cluster.lab_mut();
        let machines: Vec<_> = (1..=lab.nodes()).collect();
        match outage {
            Outage::DroppedPackets => lab.partition(&machines.chunks(1).collect::<Vec<_>>()),
            Outage::NoCarrier => machines.iter().try_for_each(|&machine| lab.plug(machine, false)),
        }
    }

    fn repair_network(&mut self, outage: Outage) -> Result<()> {
        let lab = self.fixture.cluster.lab_mut();
        match outage {
            Outage::DroppedPackets => lab.heal(),
            Outage::NoCarrier => (1..=lab.nodes()).try_for_each(|machine| lab.plug(machine, true)),
        }
    }

    /// Causes an outage of at most `length`, and checks that no message is lost, and that
    /// membership, quorum and the service are unaffected.
    fn expect_outage_tolerated(&mut self, outage: Outage, length: Duration) -> Result<()> {
        let nodes = self.fixture.nodes.clone();
        let watch = Watch::start(&self.fixture.cluster, &nodes)?;
        let mut chat = Chat::join(&self.fixture)?;
        let since = now_ns();
        let starts = self.count_service_starts()?;

        let repair_at = Instant::now() + length - REPAIR_LEAD;
        self.break_network(outage)?;
        chat.send()?;
        sleep(repair_at.saturating_duration_since(Instant::now()));
        ensure!(self.has_address(1)? && !self.has_address(2)?, "the address has not stayed");

        self.repair_network(outage)?;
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
        ensure!(self.count_service_starts()? == starts, "the service has started again");
        Ok(())
    }

    /// Begins a maintenance, and freezes the daemon of n1, whose keeper then keeps the address
    /// until its lease expires. n2 must take over within the time that `maintenance begin` has
    /// printed, and the two must never have the address at once.
    fn lose_holder(&mut self) -> Result<()> {
        let promised = self.begin(2)?["takeover_ms"].as_u64().context("no time")?;
        let promised = Duration::from_millis(promised);

        let lost = Instant::now();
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

/// A process group with one member on each node, for checking that no message is lost.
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
            let safe = false;
            member.send(&self.group, &[number], safe)?;
            member.flush()?;
        }
        Ok(())
    }

    /// Waits until every member has received the message of every member.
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

/// Goes through a maintenance from its beginning to its end, with outages of both kinds (MT-02).
fn expect_announced_outages_tolerated(mut web: WebCluster) -> Result<()> {
    web.begin(2)?;
    for _ in 0..number_from_env("ROUNDS", 1)? {
        web.expect_outage_tolerated(Outage::DroppedPackets, announced_outage()?)?;
        web.expect_outage_tolerated(Outage::NoCarrier, announced_outage()?)?;
    }

    // The long leases outlast the maintenance, so a short outage right after it is harmless too.
    expect_words(&web.fixture.run(2, "maintenance end --no-wait")?, &["timeouts apply again in"])?;
    web.wait_for_status(1, &["normal timeouts apply again in"])?;
    web.expect_outage_tolerated(Outage::DroppedPackets, Duration::from_secs(4))?;

    expect_words(&web.fixture.run(1, "maintenance end")?, &["back to normal"])?;
    web.wait_for_status(1, &["HEALTHY"]).map(drop)
}

#[test]
fn three_nodes_tolerate_the_announced_outage() -> Result<()> {
    expect_announced_outages_tolerated(WebCluster::three()?)
}

#[test]
fn a_pair_tolerates_an_outage_that_also_cuts_off_its_witness_in_minio() -> Result<()> {
    expect_announced_outages_tolerated(WebCluster::pair(Kind::Minio)?)
}

/// A node that dies during a maintenance is first reported as not responding (MT-04).
#[test]
fn a_dead_holder_is_replaced_within_the_printed_time() -> Result<()> {
    WebCluster::three()?.lose_holder()
}

#[test]
fn the_survivor_of_a_pair_can_end_and_begin_maintenances_without_disruption() -> Result<()> {
    let mut web = WebCluster::pair(Kind::Directory)?;
    web.lose_holder()?;

    let watch = Watch::start(&web.fixture.cluster, &[2])?;
    let since = now_ns();
    for line in ["end --no-wait", "begin --service web", "begin --outage 20", "end --no-wait"] {
        let changed = web.json(2, &format!("maintenance {line}"))?;
        ensure!(changed["in_force"] == true, "{line}: {changed}");
        if line.contains("--service") {
            // This maintenance announces no outage, but the long leases of the first one still run.
            expect_words(&changed["limits"].to_string(), &["still slow down a failover"])?;
            ensure!(changed["takeover_ms"] != changed["normal_takeover_ms"], "{changed}");
        }
    }

    ensure!(web.has_address(2)?);
    watch.expect_unchanged(&[2], since)
}

/// A node that has rebooted normally may not count the vote of the witness until the long lease has
/// expired, which takes 19 minutes here. That wait ends once both nodes are together again (W-19),
/// or else this test would time out.
#[test]
fn a_pair_restarts_one_node_after_the_other_and_keeps_serving() -> Result<()> {
    let mut web = WebCluster::pair(Kind::Directory)?;
    web.fixture.run(1, "maintenance begin --outage 10m")?;
    wait_until_all_votes_count(&web.fixture)?;

    for (node, partner) in [(2, 1), (1, 2), (2, 1)] {
        let watch = Watch::start(&web.fixture.cluster, &[partner])?;
        let since = now_ns();
        web.fixture.run(node, "stop")?;
        web.fixture.power_off(node)?;
        web.fixture.cluster.wait_until("it is served", BOUND, |_| web.has_address(partner))?;

        // This starts the node again.
        web.fixture.recover()?;
        for asked in [node, partner] {
            web.wait_for_status(asked, &["MAINTENANCE", "One node may fail"])?;
        }
        ensure!(watch.when_inquorate(partner, since)?.is_none(), "{}", watch.timeline());
    }
    Ok(())
}

/// The vote of a node that has just booted does not count until the long leases have expired. Here
/// n5 is off and n3 has rebooted, so only two of five votes would count without n1. Stopping n1
/// therefore needs a confirmation (MT-06).
#[test]
fn a_stop_asks_while_the_others_depend_on_a_delayed_vote() -> Result<()> {
    let mut fixture = WitnessCluster::new(&Conf::new(5), Kind::Directory)?;
    fixture.run(1, "maintenance begin --outage 10m")?;
    fixture.run(5, "stop")?;
    fixture.run(3, "stop")?;
    fixture.power_off(3)?;
    fixture.start(3)?;
    fixture.cluster.wait_until("a vote is delayed", BOUND, |_| shows_delayed_vote(&fixture, 1))?;

    refused(&mut fixture.cman(1, "stop")?, EXIT_ERROR, &["the cluster stops", "n3"]).map(drop)
}

/// The default is to announce an outage, which slows failover down. So the command first lists the
/// alternatives (MT-07).
#[test]
fn begin_without_options_asks_for_confirmation_at_a_terminal() -> Result<()> {
    let fixture = WitnessCluster::new(&Conf::new(2), Kind::Directory)?;
    let node = fixture.cluster.node(1)?;
    let begin_at_terminal = |options: &str, answer: &str| {
        let line = format!("{} maintenance begin {options}", node.program("cman").display());
        let mut terminal = Command::new("sh");
        terminal.args(["-c", r#"echo "$1" | script -qec "$0" /dev/null"#, &line, answer]);
        anyhow::Ok(printed(&bounded(terminal.env("CMAN_RUN_DIR", node.run_dir()), BOUND)?))
    };

    let kinds = ["--outage TIME", "--service NAME", "node drain", "s instead of", "[y/N]"];
    expect_words(&begin_at_terminal("", "n")?, &kinds)?;
    ensure!(!fixture.run(1, "config show")?.contains("<maintenance"));
    expect_words(&begin_at_terminal("", "y")?, &["[y/N]", "The maintenance lasts until"])?;

    // There is no question when a maintenance is extended, or when an option states its kind.
    expect_words(&begin_at_terminal("--for 2h", "n")?, &["The maintenance lasts until"])?;
    fixture.run(1, "maintenance end --no-wait")?;
    expect_words(&begin_at_terminal("--outage 10", "n")?, &["The maintenance lasts until"])
}

/// A dead member is removed only after the long timeouts, which must not look like a hang (MT-06).
#[test]
fn fence_and_confirm_off_say_that_they_wait_for_a_dead_member() -> Result<()> {
    let web = WebCluster::three()?;
    let fixture = &web.fixture;
    let agent = fake_agent::install(fixture.cluster.lab().directory())?;
    fixture.run(1, &format!("fence add n3 {agent}"))?;
    // Both commands have to start before this time is over, even on a busy host.
    fixture.run(1, "maintenance begin --outage 30")?;
    fixture.cluster.node(3)?.pause()?;
    for node in [1, 2] {
        web.wait_for_status(node, &["n3 is not responding."])?;
    }

    expect_words(&fixture.run(2, "fence now n3 --yes")?, &["No node takes over yet", "at least"])?;
    let output = fixture.run(2, "node confirm-off n3 --yes")?;
    expect_words(&output, &["Waiting: n3 is not responding", "Confirmed as off"])
}

/// The last running node of a pair depends on the witness, whose vote is delayed after a reboot
/// during a maintenance (MT-06).
#[test]
fn a_survivor_keeps_its_times_or_is_told_what_a_restart_costs() -> Result<()> {
    const DELAYED_VOTE: &str = "n1 does not count for";
    let mut fixture = WitnessCluster::with_witness(&Conf::new(2), Kind::Directory)?;
    fixture.run(2, "maintenance begin --outage 10")?;
    wait_until_all_votes_count(&fixture)?;
    fixture.run(2, "stop")?;

    // Extending the maintenance warns of what a reboot would cost.
    expect_words(&fixture.run(1, "maintenance begin")?, &["has no quorum for about"])?;

    // After the reboot, an alarm and `confirm-off` both explain the wait.
    fixture.power_off(1)?;
    fixture.start(1)?;
    fixture.cluster.wait_until("the alarm", BOUND, |cluster| {
        let status = cluster.node(1)?.status();
        Ok(status.is_ok_and(|status| status.raw["alarms"].to_string().contains(DELAYED_VOTE)))
    })?;
    let output = fixture.run(1, "node confirm-off n2 --yes")?;
    expect_words(&output, &["Waiting: the vote of", DELAYED_VOTE, "This node has quorum"])?;

    // A new maintenance on a sole member announces no outage by default (MT-07).
    fixture.run(1, "maintenance end --no-wait")?;
    expect_words(&fixture.run(1, "maintenance begin")?, &["the timeouts are unchanged"])
}

/// The cluster ends a maintenance when its time is up, even if the node that began it has left. It
/// waits while a member is not responding, because the work may still be going on (MT-03).
#[test]
fn a_maintenance_ends_by_itself_but_not_during_an_outage() -> Result<()> {
    let mut web = WebCluster::three()?;
    web.fixture.run(1, "maintenance begin --outage 60 --for 15 --reason cable")?;
    web.fixture.run(1, "stop")?;
    web.fixture.cluster.wait_formed(&[2, 3], BOUND)?;

    // During the outage, neither the command nor the expiry of the 15 s ends the maintenance.
    web.break_network(Outage::DroppedPackets)?;
    refused(
        &mut web.fixture.cman(2, "maintenance end")?,
        EXIT_ERROR,
        &["stays in force", "n3 is not responding"],
    )?;
    web.wait_for_status(2, &["maintenance (cable) until", " 0 ms from now"])?;

    web.repair_network(Outage::DroppedPackets)?;
    let waited = web.wait_for_status(3, &["maintenance ends"])?;
    println!("the end came {waited:.1?} after the repair");
    ensure!(waited < Duration::from_secs(60));
    expect_words(&web.fixture.run(3, "log")?, &["maintenance begins, until", "(cable)"])
}

/// n3 is cut off while the others begin a maintenance and drain n2. Its own configuration has
/// neither, so it must not claim that there is nothing to undo.
#[test]
fn a_node_without_quorum_does_not_claim_that_there_is_nothing_to_undo() -> Result<()> {
    let mut web = WebCluster::three()?;
    web.fixture.cluster.lab_mut().partition(&[&[1, 2], &[3]])?;
    web.fixture.cluster.wait_formed(&[1, 2], BOUND)?;
    web.fixture.run(1, "--yes node drain n2")?;
    web.fixture.run(1, "maintenance begin --service web")?;

    refused(&mut web.fixture.cman(3, "maintenance end")?, EXIT_ERROR, &["has no quorum"])?;
    let resumed = printed(&bounded(&mut web.fixture.cman(3, "node resume n2")?, BOUND)?);
    expect_words(&resumed, &["may have a newer configuration"])
}

/// The maintenance is stored in the configuration. Applying a copy of the configuration must
/// neither end a maintenance nor bring one back (MT-05).
#[test]
fn a_maintenance_is_shown_and_only_its_commands_change_it() -> Result<()> {
    let web = WebCluster::three()?;
    let fixture = &web.fixture;

    // Saves the current configuration, and returns the command line that applies the copy.
    let save_config = |name| {
        let path = fixture.cluster.lab().directory().join(name);
        fs::write(&path, fixture.run(1, "config show")?)?;
        anyhow::Ok(format!("config apply {}", path.display()))
    };

    // Invalid options are refused.
    for (options, complaint) in [
        ("--outage 9", "from 10s to 10m"),
        ("--for 25h", "to 24h"),
        ("--service wbe", "there are web"),
        ("--service web --outage 10", "cannot be used with"),
        (&format!("--reason {}", "x".repeat(201)), "--reason"),
    ] {
        refused(
            &mut fixture.cman(1, &format!("maintenance begin {options}"))?,
            EXIT_ERROR,
            &[complaint],
        )?;
    }

    let apply_earlier_copy = save_config("before.conf")?;
    let begun = fixture.run(1, "maintenance begin --service web")?;
    expect_words(&begun, &["web is not monitored.", "takes the usual time"])?;
    expect_words(&fixture.run(2, "maintenance begin --service web --reason <é>")?, &["replaces"])?;

    // An extension keeps the service and the reason (MT-07), and so does the earlier copy.
    fixture.run(2, "maintenance begin --for 2h")?;
    expect_words(
        &fixture.run(3, &apply_earlier_copy)?,
        &["Nothing was changed", "maintenance stays"],
    )?;

    // Every kind of monitoring shows the maintenance (MT-04).
    web.wait_for_status(3, &["MAINTENANCE"])?;
    refused(&mut fixture.cman(3, "check")?, EXIT_WARNING, &["WARNING", "maintenance (<é>) until"])?;
    expect_words(&fixture.run(3, "metrics")?, &["cman_maintenance 1", "cman_problems 0"])?;
    let shown = &web.json(3, "status")?["maintenance"];
    ensure!(shown["services"][0] == "web" && shown["outage_ms"].is_null(), "{shown}");

    // The maintenance ends with its only service, and the copy does not bring it back.
    let apply_copy_with_maintenance = save_config("during.conf")?;
    expect_words(&fixture.run(1, "service remove web")?, &["The maintenance has ended."])?;
    expect_words(&fixture.run(1, &apply_copy_with_maintenance)?, &["is ignored"])?;
    ensure!(web.json(1, "maintenance end")?["changed"] == false);
    Ok(())
}

/// A start or a fencing in progress would continue under the long timeouts (MT-01).
#[test]
fn no_maintenance_begins_during_a_start_or_a_fencing() -> Result<()> {
    let mut web = WebCluster::three()?;

    // A service that is starting prevents only a maintenance that would cover it.
    // Its health check never passes, so the service keeps starting, and the command times out.
    let add = "service add slow --address 10.77.0.201 --check false --check-grace 600 --timeout 1";
    refused(&mut web.fixture.cman(1, add)?, EXIT_TIMED_OUT, &[])?;
    web.wait_for_status(1, &["slow is starting"])?;
    refused(
        &mut web.fixture.cman(1, "maintenance begin")?,
        EXIT_ERROR,
        &["Service slow is starting"],
    )?;
    web.fixture.run(1, "maintenance begin --service web")?;

    // The fence agent always fails, so the fencing of n3 never ends.
    let agent = fake_agent::install(web.fixture.cluster.lab().directory())?;
    web.fixture.run(1, &format!("fence add n3 {agent} fails=1"))?;
    web.fixture.power_off(3)?;
    web.wait_for_status(1, &["confirm-off n3"])?;
    refused(&mut web.fixture.cman(1, "maintenance begin")?, EXIT_ERROR, &["cannot begin while"])
        .map(drop)
}

#[test]
fn why_tells_the_length_of_an_outage_that_nobody_announced() -> Result<()> {
    let mut web = WebCluster::three()?;
    let began = Instant::now();
    web.break_network(Outage::DroppedPackets)?;
    sleep(announced_outage()?);
    web.repair_network(Outage::DroppedPackets)?;
    web.fixture.cluster.wait_formed(&web.fixture.nodes, BOUND)?;

    let plausible_seconds = announced_outage()?.as_secs()..=began.elapsed().as_secs() + 2;
    for (node, line) in [(1, "why"), (2, "why n3"), (3, "why web")] {
        let output = web.fixture.run(node, line)?;
        expect_words(&output, &["`cman maintenance begin --outage"])?;
        ensure!(
            plausible_seconds
                .clone()
                .any(|seconds| output.contains(&format!("lasted {seconds} s"))),
            "{output}"
        );
    }
    Ok(())
}

#[test]
fn a_reset_warns_if_it_would_stop_a_service_on_the_remaining_node() -> Result<()> {
    let web = WebCluster::three()?;

    // Without `--yes`, `cman reset` on n2 only prints what it would do.
    let question = || anyhow::Ok(printed(&bounded(&mut web.fixture.cman(2, "reset")?, BOUND)?));

    // Two of three nodes keep quorum, so there is nothing to warn of.
    let harmless = question()?;
    ensure!(harmless.contains("--yes") && !harmless.contains(" will "), "{harmless}");

    // In a pair, n1 would lose quorum without n2.
    web.fixture.run(1, "node remove n3 --yes")?;
    web.fixture.cluster.wait_formed(&[1, 2], BOUND)?;
    expect_words(&question()?, &["web will stop on n1", "n1 will lose quorum", "node remove n2"])?;

    // Following the advice, to remove n2 first, keeps the service running.
    web.fixture.run(2, "node drain n2 --yes")?;
    web.fixture.run(2, "node remove n2 --yes")?;
    web.fixture.cluster.wait_formed(&[1], BOUND)?;
    ensure!(web.has_address(1)?);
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
