//! Tests services with real daemons and keepers. The services consist of IP addresses only, because
//! units need systemd, which only the tests in `tests/machines` have.
//!
//! A service runs on its *holder*, the node that has its cluster-wide lock. The *keeper*,
//! `cman-services`, is the program on each node that requests the lock, and adds or removes the
//! addresses. A *standby* is a node that would take the service over. An address expires unless the
//! keeper renews it, so it goes away even if the keeper dies. The rules KP-nn are in
//! `docs/spec/keeper.md`.
//!
//! In the test network, node N has the hardware address 02:77:00:00:00:0N. `add_networks(2)` gives
//! the nodes a second network, 10.78.0.x on `eth1`.

mod addresses;
mod alerts;
mod changes;
mod display;
mod readiness;
mod spread;
mod truth;

use crate::arp;
use anyhow::{Context, Result, ensure};
use cman_e2e::{
    attempt::{EXIT_CRITICAL, EXIT_ERROR, bounded, expect_words, printed},
    binaries,
    cluster::Cluster,
    command::run,
    conf::Conf,
    cost::processor_ns,
    timeout::TIMEOUT,
};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use std::{
    fs::{self, File},
    process::Child,
    time::{Duration, Instant},
};

const ALL: [usize; 3] = [1, 2, 3];
/// The addresses that the tests give their services.
const V4: &str = "10.77.0.200";
const V6: &str = "fd77::200";

/// A child process that ends with the test.
struct KillOnDrop(Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        let _has_ended = self.0.kill().and_then(|()| self.0.wait());
    }
}

/// Three nodes, each with a keeper.
struct ServiceCluster {
    keepers: Vec<KillOnDrop>,
    cluster: Cluster,
}

impl ServiceCluster {
    fn new() -> Result<Self> {
        let mut fixture = Self { keepers: Vec::new(), cluster: binaries::cluster(&Conf::new(3))? };
        fixture.cluster.start_all()?;
        fixture.cluster.wait_formed(&ALL, TIMEOUT)?;
        fixture.keepers = ALL.iter().map(|&node| fixture.keeper(node)).collect::<Result<_>>()?;
        Ok(fixture)
    }

    /// Starts a cluster with the service `web` on n1. n2 and n3 are its standbys, in that order.
    fn with_web(address: &str) -> Result<Self> {
        let fixture = Self::new()?;

        // Nodes can be given by name or by id, and `*` stands for all others.
        let added =
            fixture.done(2, &format!("service add web --address {address} --nodes n1,2,*"))?;
        expect_words(&added, &["Service web is running on n1."])?;
        fixture.wait_for_list(2, r#""standby":["n2","n3"]"#)?;
        Ok(fixture)
    }

    /// Starts the keeper of a node. It writes into the log of that node's daemon.
    fn keeper(&self, number: usize) -> Result<KillOnDrop> {
        let node = self.cluster.node(number)?;
        let mut keeper = self.cluster.lab().command(number, node.program("cman-services"));
        keeper.env("CMAN_STATE_DIR", node.state_dir()).arg("--run-dir").arg(node.run_dir());
        keeper.arg("--guard-dir").arg(node.run_dir().join("guard"));
        Ok(KillOnDrop(keeper.stderr(File::options().append(true).open(node.log_file())?).spawn()?))
    }

    fn signal_keeper(&self, node: usize, signal: Signal) -> Result<()> {
        Ok(kill_process(Pid::from_child(&self.keepers[node - 1].0), signal)?)
    }

    /// Runs `cman`, which must exit with `status`, and returns all that it prints. `words` are
    /// split at spaces, so `~` stands for a space within an argument.
    fn cman(&self, node: usize, words: &str, status: i32) -> Result<String> {
        let mut cman = self.cluster.node(node)?.cman_command();
        let output =
            bounded(cman.args(words.split(' ').map(|word| word.replace('~', " "))), 2 * TIMEOUT)?;

        let printed = printed(&output);
        let logs = self.cluster.log_tails();
        ensure!(output.status.code() == Some(status), "cman {words}: {printed}\n{logs}");
        Ok(printed)
    }

    /// Like [`Self::cman`], for a command that must succeed.
    fn done(&self, node: usize, words: &str) -> Result<String> {
        self.cman(node, words, 0)
    }

    /// Waits until `cman service list --json` on a node contains this text.
    fn wait_for_list(&self, node: usize, text: &str) -> Result<()> {
        let shows = |_: &_| Ok(self.done(node, "service list --json")?.contains(text));
        self.cluster.wait_until(text, TIMEOUT, shows).map(drop)
    }

    /// Runs `ip` in the network namespace of a node.
    fn ip(&self, node: usize, words: &str) -> Result<String> {
        let namespace = self.cluster.lab().namespace(node);
        run("ip", &["-n", &namespace].into_iter().chain(words.split(' ')).collect::<Vec<_>>())
    }

    fn has(&self, node: usize, address: &str) -> Result<bool> {
        Ok(!self.ip(node, &format!("address show to {address}"))?.is_empty())
    }

    /// Waits until `new` has the address. By then the other nodes must have removed it.
    fn expect_on(&self, new: usize, address: &str) -> Result<()> {
        self.cluster.wait_until("the address has moved", TIMEOUT, |_| self.has(new, address))?;
        for old in ALL.into_iter().filter(|&old| old != new) {
            ensure!(!self.has(old, address)?, "n{old} and n{new} have {address}");
        }
        Ok(())
    }
}

/// A move takes the address from one node to the next, and announces it to the other machines, both
/// with IPv4 and with IPv6 (KP-01 to KP-04).
#[test]
fn an_address_moves_and_its_neighbours_follow() -> Result<()> {
    for (address, address_details) in [(V4, "/32"), (V6, "/128 scope global nodad deprecated")] {
        let fixture = ServiceCluster::with_web(address)?;
        expect_words(
            &fixture.ip(1, "address show dev eth0")?,
            &[&format!("{address}{address_details}")],
        )?;

        // Node 3 has cached n1's hardware address when the service moves.
        fixture
            .ip(3, &format!("neigh add {address} lladdr 02:77:00:00:00:01 nud stale dev eth0"))?;
        expect_words(&fixture.done(3, "service move web")?, &["Service web is running on n2."])?;
        fixture.expect_on(2, address)?;
        // Node 3 sends nothing to the address, so only an announcement changes its entry.
        let knows =
            |_: &_| Ok(fixture.ip(3, &format!("neigh show to {address}"))?.contains(":00:02"));
        fixture.cluster.wait_until("the neighbour has the new holder", TIMEOUT, knows)?;
        // The holder's own connections do not come from the service's address.
        ensure!(!fixture.ip(2, "route get fd77::3")?.contains(V6), "it is the source address");

        // The keeper restores an address that somebody has removed.
        fixture.ip(2, &format!("address flush to {address}"))?;
        fixture.expect_on(2, address)?;

        // A move to the node that already runs the service succeeds too.
        expect_words(&fixture.done(1, "service move web n3")?, &["Service web is running on n3."])?;
        expect_words(&fixture.done(1, "service move web n3")?, &["Service web is running on n3."])?;
        fixture.expect_on(3, address)?;
    }
    Ok(())
}

/// When a command returns, its effect is complete, or it explains why not (KP-11).
#[test]
fn the_commands_wait_for_their_result() -> Result<()> {
    let fixture = ServiceCluster::with_web(V4)?;

    // A drained node runs no services.
    expect_words(&fixture.done(3, "node drain n1")?, &["Service web is running on n2."])?;
    expect_words(
        &fixture.done(3, "service list")?,
        &["running  n2", V4, "cannot run on n1: drained"],
    )?;
    expect_words(
        &fixture.cman(3, "service move web n1", EXIT_ERROR)?,
        &["cannot move: n1: drained"],
    )?;
    fixture.done(3, "node drain n3")?;
    expect_words(
        &fixture.cman(3, "node drain n2", EXIT_ERROR)?,
        &["(n1: drained; n2: drained; n3: drained)"],
    )?;
    fixture.done(3, "node resume n3")?;
    fixture.expect_on(3, V4)?;

    // A stop must not start the service on a node that still has the previous configuration.
    let starts =
        || fixture.cluster.nodes().map(|node| node.log().matches("web: starts").count()).sum();
    let starts_before: usize = starts();
    expect_words(&fixture.done(1, "service stop web")?, &["Service web is stopped."])?;
    ensure!(starts() == starts_before, "it has started on a node with the former version");
    ensure!(!fixture.has(3, V4)?);
    let started: Value = serde_json::from_str(&fixture.done(1, "service start web --json")?)?;
    ensure!(started["services"][0]["node"] == "n3" && fixture.has(3, V4)?, "{started}");

    // The service is renamed, gets another address, and is removed.
    let edit = |script: &str| {
        let mut cman = fixture.cluster.node(1)?.cman_command();
        cman.env("EDITOR", format!("sed -i {script}")).args(["config", "edit", "--yes"]);
        anyhow::Ok(printed(&bounded(&mut cman, TIMEOUT)?))
    };
    expect_words(&edit("s/web/www/")?, &["from the service web to www"])?;
    edit(&format!("s/{V4}/{V6}/"))?;
    fixture.expect_on(3, V6)?;
    ensure!(!fixture.has(3, V4)?);
    fixture.done(1, "service remove web")?;
    ensure!(!fixture.has(3, V6)?);
    expect_words(&fixture.done(1, "service list")?, &["no service"])
}

#[test]
fn a_service_that_cannot_run_is_refused_or_explained() -> Result<()> {
    let fixture = ServiceCluster::new()?;
    for (words, complaint) in [
        ("service add a --address 10.77.0.2", "is the address of n2"),
        ("service add a --address 10.77.0.9/33", "prefix"),
        ("service add a --address 10.77.0.9 --nodes n1,n4", "\"n4\" in `nodes` is not a node"),
        ("service add a --unit cman-test-absent", "--fencing off"),
        ("service move a", "There is no service a."),
        ("service add a --address 10.99.0.9", "n3: no interface is in the subnet"),
        ("service add a --address 10.77.0.9", "already exists"),
        ("service add b --address 10.77.0.9 --interface eth7", "eth7 does not exist"),
    ] {
        expect_words(&fixture.cman(1, words, EXIT_ERROR)?, &[complaint])?;
    }

    // The service with 10.99.0.9 was saved, so it starts once a node has an interface in that
    // subnet.
    fixture.ip(2, "address add 10.99.0.2/24 dev eth0")?;
    fixture.expect_on(2, "10.99.0.9")
}

/// The daemon of the holder hangs, dies or stops. Each time, the address is removed before another
/// node adds it (KP-04).
#[test]
fn the_address_leaves_a_node_whose_daemon_fails() -> Result<()> {
    let mut fixture = ServiceCluster::with_web(V4)?;

    fixture.cluster.node(1)?.pause()?;
    fixture.expect_on(2, V4)?;
    fixture.cluster.node(1)?.resume()?;
    fixture.wait_for_list(3, r#""standby":["n1","n3"]"#)?;

    fixture.cluster.node_mut(2)?.kill_daemon()?;
    fixture.expect_on(1, V4)?;
    fixture.cluster.node_mut(2)?.start()?;
    fixture.wait_for_list(3, r#""standby":["n2","n3"]"#)?;

    // `cman stop` warns only if no other node can take over.
    let printed = fixture.done(1, "stop")?;
    ensure!(!printed.contains("no failover"), "{printed}");
    fixture.expect_on(2, V4)?;
    expect_words(&fixture.done(2, "stop")?, &["Service web will stop on n2, with no failover."])
}

/// The address is removed before another node adds it (KP-04), and does not move back by itself.
#[test]
fn the_address_leaves_a_node_that_is_cut_off() -> Result<()> {
    let mut fixture = ServiceCluster::with_web(V4)?;
    fixture.cluster.lab_mut().partition(&[&[1], &[2, 3]])?;
    fixture.expect_on(2, V4)?;
    fixture.cluster.lab_mut().heal()?;
    fixture.wait_for_list(3, r#""standby":["n1","n3"]"#)?;
    fixture.expect_on(2, V4)
}

/// The keeper of the holder hangs, is killed or stops. Each time, another node takes over (KP-09,
/// KP-12 and KP-13).
#[test]
fn the_address_leaves_a_node_whose_keeper_fails() -> Result<()> {
    let mut fixture = ServiceCluster::with_web(V4)?;

    // A keeper that hangs is killed.
    fixture.signal_keeper(1, Signal::STOP)?;
    fixture.expect_on(2, V4)?;
    fixture.keepers[0].0.try_wait()?.context("the frozen keeper is not killed")?;
    fixture.keepers[0] = fixture.keeper(1)?;
    fixture.wait_for_list(3, r#""standby":["n1","n3"]"#)?;

    // The next keeper on the node cleans up after a killed one, so the lock is released before the
    // address expires.
    fixture.signal_keeper(2, Signal::KILL)?;
    fixture.keepers[1].0.wait()?;
    fixture.keepers[1] = fixture.keeper(2)?;
    fixture.expect_on(1, V4)?;
    fixture.wait_for_list(3, r#""standby":["n2","n3"]"#)?;

    // A second keeper on one node refuses to start. A keeper that stops removes its address.
    ensure!(!fixture.keeper(1)?.0.wait()?.success(), "a second keeper runs");
    fixture.signal_keeper(1, Signal::TERM)?;
    ensure!(fixture.keepers[0].0.wait()?.success() && !fixture.has(1, V4)?);
    fixture.expect_on(2, V4)
}

/// Both faults make the service unhealthy on its holder (KP-07).
#[test]
fn a_failing_check_or_no_carrier_moves_the_address() -> Result<()> {
    let mut fixture = ServiceCluster::new()?;
    fixture.cluster.lab_mut().add_networks(2)?;

    // The health check fails on the nodes whose hardware address is listed in this file.
    let broken = fixture.cluster.lab().directory().join("broken");
    let address = "10.78.0.200";
    // In a shell, this is `! ip link show eth0 | grep -qf FILE`.
    let check = format!("!~ip~link~show~eth0|grep~-qf~{}", broken.display());
    fs::write(&broken, "")?;
    let options = format!("--nodes n1,n2,n3 --check-interval 1 --check {check}");
    fixture.done(1, &format!("service add web --address {address} {options}"))?;

    fs::write(&broken, "02:77:00:00:00:01\n")?;
    fixture.expect_on(2, address)?;
    fixture.wait_for_list(3, "the check failed 3 times in ")?;
    fixture.wait_for_list(3, " s: status 1")?;

    fixture.ip(2, "link set eth1 down")?;
    fixture.expect_on(3, address)?;
    fixture.wait_for_list(3, "eth1 has no carrier")
}

/// An unhealthy service is stopped only if another node is in a better position (KP-17).
#[test]
fn the_address_stays_while_no_node_has_a_carrier() -> Result<()> {
    let mut fixture = ServiceCluster::new()?;
    let address = "10.78.0.200";
    fixture.cluster.lab_mut().add_networks(2)?;
    fixture.done(1, &format!("service add web --address {address} --nodes n1,n2,n3"))?;

    for node in [3, 2, 1] {
        fixture.ip(node, "link set eth1 down")?;
    }
    fixture.wait_for_list(3, r#""reason":"eth1 has no carrier""#)?;
    expect_words(&fixture.cman(3, "check", EXIT_CRITICAL)?, &["service web is down on n1"])?;
    fixture.expect_on(1, address)?;

    fixture.ip(3, "link set eth1 up")?;
    fixture.expect_on(3, address)
}

/// The holder announces the service's address again when its own hardware address changes (KP-03).
#[test]
fn the_neighbours_learn_a_new_hardware_address() -> Result<()> {
    let mut fixture = ServiceCluster::new()?;
    let address = "10.78.0.200";
    fixture.cluster.lab_mut().add_networks(2)?;
    fixture.done(1, &format!("service add web --address {address} --nodes n1"))?;
    fixture
        .ip(3, &format!("neigh replace {address} lladdr 02:99:00:00:00:00 nud stale dev eth1"))?;

    // A start is followed by a few announcements anyway. With six changes, those cannot be what
    // updates the cache of node 3.
    for mac in (1..=6).map(|number| format!("02:99:00:00:00:0{number}")) {
        fixture.ip(1, &format!("link set eth1 address {mac}"))?;
        let knows = |_: &_| Ok(fixture.ip(3, &format!("neigh show to {address}"))?.contains(&mac));
        fixture.cluster.wait_until("the neighbour has the new address", TIMEOUT, knows)?;
    }
    Ok(())
}

/// The holder keeps announcing its addresses, so that a wrong entry in a neighbour's ARP cache is
/// corrected. With many addresses, that must not flood the network (KP-03).
#[test]
fn many_addresses_are_announced_slowly_for_ever() -> Result<()> {
    const INTRUDER: &str = "02:99:00:00:00:00";
    let fixture = ServiceCluster::new()?;
    let addresses: String = (200..232).map(|host| format!(" --address 10.77.0.{host}")).collect();
    fixture.done(1, &format!("service add web --nodes n1{addresses}"))?;

    // Count the ARP requests that arrive at node 3.
    let rate = arp::rate(fixture.cluster.lab(), 3, "input")?;
    ensure!(rate > 0.0 && rate < arp::REQUESTS_PER_SECOND_MAX, "{rate} requests a second");

    // Node 3 gets a wrong entry twice. An announcement from the start of the service might correct
    // the first, but only a regular one can correct the second.
    for _ in 0..2 {
        fixture.ip(3, &format!("neigh replace {V4} lladdr {INTRUDER} nud stale dev eth0"))?;
        let knows = |_: &_| Ok(fixture.ip(3, &format!("neigh show to {V4}"))?.contains("02:77:"));
        fixture.cluster.wait_until("the neighbour has the holder again", TIMEOUT, knows)?;
    }
    Ok(())
}

/// With `--failback`, a service returns to its preferred node, once that has been a standby for a
/// minute (KP-08).
#[test]
fn a_service_with_failback_returns_after_a_minute() -> Result<()> {
    let fixture = ServiceCluster::new()?;
    fixture.done(1, &format!("service add web --address {V4} --nodes n1,n2 --failback"))?;
    fixture.done(1, "service move web n2")?;
    fixture.wait_for_list(1, r#""standby":["n1"]"#)?;
    let printed = fixture.done(1, "service move web n1")?;
    ensure!(!printed.contains("returns"), "it is on its preferred node already: {printed}");
    fixture.wait_for_list(1, r#""standby":["n2"]"#)?;

    let moved = Instant::now();
    expect_words(&fixture.done(1, "service move web")?, &["running on n2", "returns to n1"])?;
    fixture.cluster.wait_until("it returns", 4 * TIMEOUT, |_| fixture.has(1, V4))?;
    ensure!(moved.elapsed() >= Duration::from_secs(60) && !fixture.has(2, V4)?);
    Ok(())
}

/// The limit on processor time is generous. Only a busy loop, or a process for each service, would
/// exceed it.
#[test]
fn fifty_addresses_cost_little_and_leave_together() -> Result<()> {
    let mut fixture = ServiceCluster::with_web(V4)?;
    let service = |number| {
        format!("<service name=\"s{number}\" address=\"10.77.0.{number}\" nodes=\"n1,n2\"/>")
    };
    // Together with `web`, these make fifty.
    let services: String = (101..150).map(service).collect();
    let node = fixture.cluster.node(1)?;
    let text =
        fs::read_to_string(node.config())?.replace("</services>", &(services + "</services>"));
    let file = fixture.cluster.lab().directory().join("fifty.conf");
    fs::write(&file, text)?;
    fixture.done(1, &format!("config apply {}", file.display()))?;
    let count = |fixture: &ServiceCluster, node| {
        anyhow::Ok(fixture.ip(node, "-4 address")?.matches("/32").count())
    };
    fixture.cluster.wait_until("all run", TIMEOUT, |_| Ok(count(&fixture, 1)? == 50))?;

    let keeper = fixture.keepers[0].0.id();
    let before = processor_ns(keeper)?;
    let began = Instant::now();
    while began.elapsed() < Duration::from_secs(5) {
        ensure!(count(&fixture, 1)? == 50, "an address has expired");
        std::thread::sleep(Duration::from_millis(250));
    }
    let used = Duration::from_nanos(processor_ns(keeper)? - before);
    println!("the keeper has used {used:?} in {:?}", began.elapsed());
    ensure!(used < began.elapsed() / 10, "{used:?}");

    // All addresses must be gone from n1 before the first one appears on n2.
    fixture.cluster.node_mut(1)?.kill_daemon()?;
    fixture.cluster.wait_until("one has moved", TIMEOUT, |_| Ok(count(&fixture, 2)? > 0))?;
    ensure!(count(&fixture, 1)? == 0, "both nodes have addresses");
    fixture
        .cluster
        .wait_until("all have moved", TIMEOUT, |_| Ok(count(&fixture, 2)? == 50))
        .map(drop)
}
