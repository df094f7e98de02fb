//! Tests that the healthy machine of a pair ends up serving the clients.
//!
//! The *witness* is a log on shared storage that gives a pair its third vote. When the two nodes
//! lose contact, the one that writes to it first gets its vote. A node that has a network fault, or
//! could not run the services, waits before it writes, so that the other one wins (W-17).
//!
//! The *guard* (`cman-guard`) fences its own node by letting the watchdog reset it. The service is
//! nginx, and a *gap* is a time in which a client's requests fail.

use crate::wait_for_members;
use anyhow::{Context, Result, ensure};
use cman_e2e::{
    conf::Conf,
    lab::Lab,
    machines::{
        INSTALLED, Machines,
        disk_path::DiskPath,
        from_environment,
        overlaps::OverlapWatch,
        watchdog::{FAKE_WATCHDOG, PASS_TEST},
        web_client::WebClient,
    },
    timeout::TIMEOUT,
    witness::COUNT_LOSSES,
};
use std::fs;

const PAIR: [usize; 2] = [1, 2];
/// A third host in the network. It runs the client, and is the address that the nodes can ping.
const OUTSIDE: usize = 3;

const PREPARE: &str = "systemctl disable --now nginx
hostname >/var/www/html/index.html
chmod 600 /etc/cluster/cman.key; systemctl start cman";
/// Drops all incoming UDP datagrams, and with them the traffic of the cluster.
const FIREWALL: &str = "nft add table inet firewall
nft add chain inet firewall in '{ type filter hook input priority 0; }'
nft add rule inet firewall in meta l4proto udp drop";

/// Two nodes that run nginx, and a client that keeps sending requests. The fields are dropped in
/// this order.
struct NginxPair {
    client: WebClient,
    machines: Machines,
    _disk: DiskPath,
}

impl NginxPair {
    /// Returns when nginx runs on n1. It answers with the name of its machine.
    fn start() -> Result<Self> {
        let machines = Machines::new(Lab::new(OUTSIDE)?, &from_environment(INSTALLED)?);
        machines.boot(&PAIR)?;

        let mut disk = DiskPath::default();
        machines.run(1, "cman_tool keygen")?;
        let key = fs::read(machines.path(1, "etc/cluster/cman.key")?)?;
        for machine in PAIR {
            disk.attach_witness(&machines, machine)?;
            fs::write(machines.path(machine, "etc/cluster/cluster.conf")?, Conf::new(2).to_xml())?;
            fs::write(machines.path(machine, "etc/cluster/cman.key")?, &key)?;
        }
        machines.run_on(&PAIR, &format!("{FAKE_WATCHDOG}\n{PREPARE}"))?;
        wait_for_members(&machines, PAIR.len())?;

        // By default a node that is lost soon after a join gets three minutes to return before it
        // is fenced. This shortens that time to 3 s.
        let set_up = r#"cman --yes witness add disk:///dev/disk/by-partlabel/witness
            cman --yes fence watchdog
            EDITOR="sed -i '/post_join_delay/s/180/3/'" ccs_tool edit
            cman service add web --address 10.77.0.50 --unit nginx --nodes n1,n2"#;
        machines.run(1, set_up)?;

        let client = WebClient::start(machines.lab(), OUTSIDE, "10.77.0.50:80".parse()?)?;
        client.gap_until("n1", TIMEOUT)?;
        Ok(Self { client, machines, _disk: disk })
    }

    /// Runs a test, and checks that nginx never ran on both nodes, and that no node was reset.
    fn run(&self, test: impl FnOnce(&Self) -> Result<()>) -> Result<()> {
        let watch = OverlapWatch::start(&self.machines, &PAIR);
        let script = "cman status; journalctl -b -n 50 -u 'cman*'";
        let report = || PAIR.map(|machine| self.machines.diagnose(machine, script)).join("\n");
        test(self).with_context(report)?;
        watch.ensure_none(["nginx"])?;
        self.machines.ensure_no_reset()
    }

    fn wait_until_healthy(&self) -> Result<()> {
        let script = "cman witness status && cman check";
        for machine in PAIR {
            self.machines.repeat(machine, script, TIMEOUT * 3)?;
        }
        Ok(())
    }

    /// Pulls a cable, and plugs it in again when the other machine serves the client on its own.
    fn pull_cable(&self, victim: usize) -> Result<()> {
        let machines = &self.machines;
        let partner = 3 - victim;
        self.wait_until_healthy()?;
        let quorum_losses = machines.run(partner, COUNT_LOSSES)?;
        let was_holder = machines.run(victim, "pidof nginx").is_ok();

        machines.lab().plug(victim, false)?;
        let has_won = format!("cman witness status | grep 'Record:.* for n{partner}$'");
        machines.repeat(partner, &has_won, TIMEOUT)?;
        machines.repeat(victim, "! cman wait --quorum --timeout 1", TIMEOUT)?;

        let gap = self.client.gap_until(&Lab::name(partner), TIMEOUT)?;
        println!("the cable of n{victim}: a gap of {gap:.1?}");
        ensure!(was_holder || gap.is_zero(), "the loss of the standby caused a gap of {gap:.1?}");
        ensure!(
            machines.run(partner, COUNT_LOSSES)? == quorum_losses,
            "n{partner} lost its quorum"
        );
        machines.lab().plug(victim, true)
    }
}

/// By default, this pulls the cable of the standby, and then that of the node with the service.
/// With the environment variable `ROUNDS=10`, it does both to each machine, and prints the gaps.
#[test]
fn a_client_is_served_after_either_cable_is_pulled() -> Result<()> {
    let rounds = std::env::var("ROUNDS").map_or(Ok(2), |rounds| rounds.parse())?;
    NginxPair::start()?.run(|pair| {
        for victim in [2, 1, 1, 2].into_iter().cycle().take(rounds) {
            pair.pull_cable(victim)?;
        }
        Ok(())
    })
}

/// Each machine in turn is drained, so that it may run no service, and then drops the cluster's
/// incoming datagrams. The other one must get the witness's vote.
#[test]
fn a_drained_machine_behind_a_firewall_loses_the_tie() -> Result<()> {
    let rounds = std::env::var("ROUNDS").map_or(Ok(2), |rounds| rounds.parse())?;
    NginxPair::start()?.run(|pair| {
        let machines = &pair.machines;
        for (drained, holder) in [(2, 1), (1, 2)].into_iter().cycle().take(rounds) {
            pair.wait_until_healthy()?;
            machines.run(holder, &format!("cman node drain n{drained}"))?;
            pair.client.gap_until(&Lab::name(holder), TIMEOUT)?;
            let nginx_pid = machines.run(holder, "pgrep --oldest -x nginx")?;

            machines.run(drained, FIREWALL)?;
            let has_won = format!("cman witness status | grep 'Record:.* for n{holder}$'");
            machines.repeat(holder, &has_won, TIMEOUT)?;
            // `X` marks a node that is no longer a member, and `M` a member.
            machines.repeat(holder, "cman_tool nodes | grep ' X '", TIMEOUT)?;
            pair.client.gap_until(&Lab::name(holder), TIMEOUT)?;
            ensure!(
                machines.run(holder, "pgrep --oldest -x nginx")? == nginx_pid,
                "nginx was restarted"
            );

            machines.run(drained, "nft delete table inet firewall")?;
            // After two cuts in quick succession, a node has to wait a minute to rejoin (R-81h).
            let has_rejoined = format!("cman_tool nodes | grep ' M .* n{drained}$'");
            machines.repeat(holder, &has_rejoined, TIMEOUT * 3)?;
            machines.repeat(holder, &format!("cman node resume n{drained}"), TIMEOUT)?;
        }
        Ok(())
    })
}

/// When the guard dies, the watchdog will soon reset the machine, so cman hands its services over
/// first (KP-42). The fake watchdog resets nothing, so only that handover can move the service
/// here.
#[test]
fn a_machine_whose_guard_has_died_leaves_the_service_to_its_partner() -> Result<()> {
    NginxPair::start()?.run(|pair| {
        pair.wait_until_healthy()?;
        // An orderly restart announces no reset.
        pair.machines.run(1, "systemctl restart cman-guard")?;
        pair.wait_until_healthy()?;
        ensure!(pair.client.gap_until("n1", TIMEOUT)?.is_zero(), "the restart caused a gap");

        pair.machines.run(1, "pkill -KILL -x cman-guard")?;
        println!("the death of the guard: a gap of {:.1?}", pair.client.gap_until("n2", TIMEOUT)?);

        // n1 has outlived its guard, so its watchdog is unreliable. cman must still report that
        // after its own programs have restarted.
        pair.machines.run(1, "pkill -KILL -x 'cmand|cman-services'")?;
        pair.machines.repeat(2, "cman status --json | grep 'watchdog has failed its test'", TIMEOUT)
    })
}

/// A watchdog that has failed its test does not count as fencing (FR-21). A node that cannot write
/// to its state directory would block its partner's start of a service, so it leaves the cluster
/// (FR-20).
#[test]
fn a_failed_watchdog_is_no_fencing_and_an_unwritable_state_blocks_no_failover() -> Result<()> {
    NginxPair::start()?.run(|pair| {
        let machines = &pair.machines;
        // With `--ping`, a node pings this address to detect a network fault of its own (W-17). The
        // witness program needs a privilege for that, which its unit must grant.
        let add = "cman witness add disk:///dev/disk/by-partlabel/witness --ping";
        machines.run(1, &format!("{add} {}", Lab::address(OUTSIDE)))?;

        // Fake a failed test of n1's watchdog: the reset came after 9.6 s, where 3.75 s to 5.6 s
        // are allowed.
        let result = "/var/lib/cman/watchdog-test";
        machines.run(1, &format!("printf 'boot\\n3750\\n5600\\n9600\\n' >{result}"))?;
        machines.run(1, "cman-guard --test-result 2>&1 | grep 'do not rely on the guard'")?;
        machines.repeat(
            2,
            "cman status --json | grep 'n1.*watchdog has failed its test'",
            TIMEOUT,
        )?;
        // The daemon and the guard each read the result at their own pace.
        machines.repeat(2, "! cman fence test", TIMEOUT)?;
        for refused in ["cman check", "fence_cman -o off -n n1"] {
            machines.run(2, &format!("! {refused}"))?;
        }
        machines
            .run(2, "cman fence test n2 && ! cman status --json | grep 'more node may fail'")?;

        machines.run(1, PASS_TEST)?;
        pair.wait_until_healthy()?;

        // nginx fails on n1. n2 may start it only when all members have recorded that on their
        // disks. n1 cannot, so it leaves the cluster.
        let quorum_losses = machines.run(2, COUNT_LOSSES)?;
        let immutable = ImmutableState::set(machines)?;
        machines.run(1, "echo broken >/etc/nginx/nginx.conf; pkill -KILL -x nginx")?;
        println!("the unwritable state: a gap of {:.1?}", pair.client.gap_until("n2", TIMEOUT)?);
        machines.repeat(
            1,
            "journalctl -b -u cman | grep 'cannot start: this node has left'",
            TIMEOUT,
        )?;
        machines
            .run(2, "cman why n1 | grep 'left the cluster at .*: it cannot write its state'")?;

        drop(immutable);
        machines.repeat(1, "cman wait --quorum --timeout 1", TIMEOUT)?;
        ensure!(machines.run(2, COUNT_LOSSES)? == quorum_losses, "n2 lost its quorum");
        Ok(())
    })
}

/// Keeps the state directory of n1 immutable until this is dropped. If the flag stayed, the files
/// of the test could not be removed.
struct ImmutableState<'a>(&'a Machines);

impl<'a> ImmutableState<'a> {
    fn set(machines: &'a Machines) -> Result<Self> {
        machines.run(1, "chattr +i /var/lib/cman").map(|_| Self(machines))
    }
}

impl Drop for ImmutableState<'_> {
    fn drop(&mut self) {
        let _machine_is_off = self.0.run(1, "chattr -i /var/lib/cman");
    }
}
