//! Tests upgrades of a running cluster to another version of the package, as
//! `docs/manual/releases.md` describes them.
//!
//! The tests whose names begin with `from_` start with the package of an earlier release, which
//! `cargo xtask machines upgrade` provides. "The release" is that old version, and "this build" is
//! the new one.

use crate::{cluster, daemon, wait_for_members, wait_until_healthy};
use anyhow::{Context, Result, ensure};
use cman_e2e::{
    attempt::expect_words,
    conf::Conf,
    lab::Lab,
    machines::{
        BASE, Machines, PACKAGE, RELEASE, STOP_RELEASE, STOP_WIRE_VERSIONS,
        database::{Database, TRACES},
        from_environment,
        overlaps::OverlapWatch,
    },
    ordered::{Load, Member, check},
    page,
    timeout::TIMEOUT,
};
use std::{path::Path, thread::sleep, time::Duration};

/// Makes the same package with a higher version.
const NEWER: &str = "dpkg-deb --raw-extract cmand_*.deb newer && rm cmand_*.deb && \
    sed -i 's/^Version: .*/&.newer/' newer/DEBIAN/control && \
    dpkg-deb -Znone --build newer cmand_newer.deb";

/// What must be the same after an upgrade.
const KEPT: &str = "cat /etc/cluster/cman.key; ccs_tool query /cluster/@config_version; \
    cman_tool nodes -F id,name,votes; cman_tool status | grep -E '^(Cluster|Node|Config) [NIV]'";

/// Succeeds if no process runs a program of cman that an installation has replaced.
const RUNS_NOTHING_OLD: &str = "! ls -l /proc/[0-9]*/exe 2>&1 | grep 'cman.*(deleted)'";

/// Each machine sends 50 messages a second, of random lengths.
const LOAD: Load = Load { rate: 50, size: None };

/// Runs a step that concerns one machine, and waits until all are members again. The other machines
/// must keep their quorum all the time.
fn without_loss_of_quorum(
    machines: &mut Machines,
    concerned: usize,
    step: impl FnOnce(&mut Machines) -> Result<()>,
) -> Result<()> {
    let others: Vec<_> = machines.all().into_iter().filter(|other| *other != concerned).collect();
    machines
        .run_on(&others, "rm -f events; cman_tool events --json >events 2>&1 & echo $! >pid")?;
    machines.wait("the events begin with the present quorum", TIMEOUT, || {
        Ok(machines.run_on(&others, "grep '\"quorate\": *true' events").is_ok())
    })?;

    step(machines)?;
    wait_for_members(machines, 3)?;
    machines.run_on(&others, "kill $(cat pid) && ! grep '\"quorate\": *false' events").map(drop)
}

#[test]
fn nodes_are_upgraded_one_after_the_other_while_programs_run() -> Result<()> {
    let mut machines = cluster(3)?;
    machines.run_on(&machines.all(), NEWER)?;
    let clients = GroupClients::start(&machines)?;

    for upgraded in [3, 2, 1] {
        without_loss_of_quorum(&mut machines, upgraded, |machines| {
            let pid = daemon(machines, upgraded)?;
            machines.run(upgraded, "apt-get install --yes ./cmand_*.deb")?;
            ensure!(daemon(machines, upgraded)? == pid, "the installation restarted the daemon");
            machines.run(upgraded, "systemctl restart cman").map(drop)
        })?;
    }

    clients.check(&machines)?;
    let versions = machines.run_on(&machines.all(), "dpkg-query --show cmand")?;
    ensure!(versions.iter().all(|version| version.contains("newer")), "{versions:?}");
    Ok(())
}

#[test]
fn from_a_release_node_by_node_and_one_step_back() -> Result<()> {
    let old = from_environment(RELEASE)?;
    let new = from_environment(PACKAGE)?;
    let mut machines = cluster_of_release(&old)?;
    let before = StateBeforeUpgrade::record(&machines)?;
    let clients = GroupClients::start(&machines)?;
    // Installs a package on one machine, and restarts its daemon.
    let replace = |machines: &mut Machines, machine, package: &Path| {
        without_loss_of_quorum(machines, machine, |machines| {
            machines.install(&[machine], package)?;
            machines.run(machine, "systemctl restart cman").map(drop)
        })?;
        clients.wait_for_messages(machines)
    };

    replace(&mut machines, 3, &new)?;

    // A node of each version is cut off, and must get the cluster's state from the others when it
    // returns.
    for lost in [1, 3] {
        cut_off_for_a_while(&mut machines, lost)?;
        clients.wait_for_messages(&machines)?;
    }

    replace(&mut machines, 2, &new)?;
    ensure!(machines.run_on(&machines.all(), KEPT)? == before.kept, "the mixed cluster differs");

    // n3 is downgraded, so the release has to read the files that this build has stored.
    replace(&mut machines, 3, &old)?;
    replace(&mut machines, 3, &new)?;
    replace(&mut machines, 1, &new)?;
    clients.check(&machines)?;
    before.check_after_upgrade(&machines)
}

/// The guard outlives a stop of cman, so only the manual's last command replaces it. Its restart
/// must not make the watchdog reset the machine.
#[test]
fn from_the_last_release_a_database_is_upgraded_with_the_commands_of_the_manual() -> Result<()> {
    let database = Database::prepare(&from_environment(BASE)?, 2)?;
    let machines = &database.machines;
    let watch = OverlapWatch::start(machines, database.servers());
    database.start_cman(&from_environment(RELEASE)?)?;
    database.add_watchdogs()?;
    database.begin_writing()?;

    for &server in database.servers() {
        wait_until_healthy(&database)?;
        machines.copy(server, &from_environment(PACKAGE)?, "root")?;
        machines.run(server, &page::upgrade_commands(&Lab::name(server))?)?;
        machines.run(server, &format!("systemctl is-active cman-guard; {RUNS_NOTHING_OLD}"))?;
        database.wait_for_row()?;
    }

    // The new version also fails over, and has kept all rows.
    wait_until_healthy(&database)?;
    machines.ensure_no_reset()?;
    let holder = database.holder()?;
    database.outage(|| database.cut_power(holder))?;
    watch.ensure_none(TRACES)
}

/// Each version must check, store and switch to a configuration that the other one proposes.
#[test]
fn from_a_release_a_mixed_cluster_changes_its_configuration_and_key() -> Result<()> {
    let machines = cluster_of_release(&from_environment(RELEASE)?)?;
    machines.install(&[3], &from_environment(PACKAGE)?)?;
    machines.run(3, "systemctl restart cman")?;
    wait_for_members(&machines, 3)?;

    for (proposer, other) in [(1, 3), (3, 1)] {
        machines.run(proposer, &format!("ccs_tool addfence of{proposer} fence_apc ip=10.0.9.1"))?;
        let arrived = format!("grep -q of{proposer} /etc/cluster/cluster.conf");
        machines
            .wait("the change arrives", TIMEOUT, || Ok(machines.run(other, &arrived).is_ok()))?;
    }
    machines.run(3, "cman_tool key rotate")?;
    wait_for_members(&machines, 3)
}

/// The *feature level* in the configuration says which features a cluster may use, and all nodes
/// must support it (CF-10). Release 0.2.0 has only level 1, and these commands need level 2.
#[test]
fn from_0_2_0_the_features_of_level_2_wait_for_the_last_node() -> Result<()> {
    let machines = cluster_of_release(&from_environment(RELEASE)?)?;
    let upgrade = |upgraded| {
        machines.install(&[upgraded], &from_environment(PACKAGE)?)?;
        machines.run(upgraded, "systemctl restart cman")?;
        wait_for_members(&machines, 3)
    };
    upgrade(1)?;
    upgrade(2)?;

    let files = || machines.run_on(&machines.all(), "cat /etc/cluster/cluster.conf");
    let before = files()?;
    let commands = ["cman service add ip --address 10.77.0.50", "cman run job -- touch ran"];
    let others = ["cman node drain n2", "cman witness add file:///root/witness"];
    for command in commands.into_iter().chain(others) {
        expect_words(&machines.run(1, &format!("! {command} 2>&1"))?, &["n3", "level"])?;
        ensure!(files()? == before, "`{command}` has changed a file");
    }
    machines.run(1, "test ! -e ran && ! ping -c 1 -W 1 10.77.0.50")?;

    // With the last node upgraded, the service and the job work.
    upgrade(3)?;
    machines
        .run(1, &format!("{} && rm ran && ping -c 1 10.77.0.50", commands.join(" && ")))
        .map(drop)
}

/// A new cluster begins at a higher feature level than release 0.2.0 supports, unless `cman init`
/// is told otherwise (CF-10).
#[test]
fn from_0_2_0_a_machine_joins_a_new_cluster_only_at_level_1() -> Result<()> {
    let machines = Machines::boot_new(2)?;
    machines.install(&[1], &from_environment(PACKAGE)?)?;
    machines.install(&[2], &from_environment(RELEASE)?)?;
    let join = machines.run(1, "cman init alpha n1 n2 | tail -n 1")?;
    let refusal = machines.run(2, &format!("! {} 2>&1", join.trim()))?;
    expect_words(&refusal, &["supports levels up to 1", "install the release"])?;
    machines.run(2, "test ! -e /etc/cluster/cluster.conf && test ! -e /etc/cluster/cman.key")?;

    machines.run(1, "cman --yes reset")?;
    let join = machines.run(1, "cman init alpha n1 n2 --feature-level 1 | tail -n 1")?;
    machines.run(2, &join)?;
    wait_for_members(&machines, 2)
}

/// Release 0.1.0 speaks another version of the protocol, so it cannot be upgraded node by node.
#[test]
fn from_0_1_0_after_a_stop_of_all_nodes() -> Result<()> {
    let machines = cluster_of_release(&from_environment(STOP_RELEASE)?)?;
    let all = machines.all();
    let new = from_environment(PACKAGE)?;
    let before = StateBeforeUpgrade::record(&machines)?;

    // A single upgraded node cannot join, and names both versions and the remedy.
    machines.install(&[3], &new)?;
    // The restart itself fails if the daemon is refused before it has reported its start.
    machines.run(3, "systemctl restart cman || true")?;
    // This variable has the numbers of the two protocol versions.
    let versions = std::env::var(STOP_WIRE_VERSIONS)?;
    let log = "journalctl --output=cat --unit=cman";
    let is_advice = |line: &str| {
        let words: Vec<_> = line.split(|c: char| !c.is_alphanumeric()).collect();
        versions.split(' ').chain(["stop"]).all(|word| words.contains(&word))
    };
    let advised = machines.wait("the upgraded node advises a stop of all nodes", TIMEOUT, || {
        Ok(machines.run(3, log)?.lines().any(is_advice))
    });
    advised.with_context(|| machines.run(3, log).unwrap_or_default())?;
    wait_for_members(&machines, 2)?;
    machines.run(3, "! cman_tool wait --quorum --timeout 1")?;

    machines.run_on(&all, "systemctl stop cman")?;
    machines.install(&[1, 2], &new)?;
    machines.run_on(&all, "systemctl start cman")?;
    wait_for_members(&machines, 3)?;
    // The daemon would have renamed a state file that it cannot read.
    machines.run_on(&all, "! ls /var/lib/cman/*.unreadable")?;
    before.check_after_upgrade(&machines)
}

/// Forms a cluster of three with this package. It then changes the configuration and the votes, so
/// that there is stored state which an upgrade could lose.
fn cluster_of_release(package: &Path) -> Result<Machines> {
    let machines = Machines::boot_new(3)?;
    machines.install(&machines.all(), package)?;
    machines.configure(&Conf::new(3))?;
    machines.run_on(&machines.all(), "systemctl start cman")?;
    wait_for_members(&machines, 3)?;
    machines.run(1, "ccs_tool addfence apc fence_apc ip=10.0.9.1")?;
    machines.run(1, "for node in n1 n2 n3; do cman_tool votes -v 2 -n $node; done")?;
    Ok(machines)
}

/// Separates a machine from the others until both sides have noticed it.
fn cut_off_for_a_while(machines: &mut Machines, lost: usize) -> Result<()> {
    let others: Vec<_> = machines.all().into_iter().filter(|other| *other != lost).collect();
    let are_two = "test $(cman_tool nodes | grep -c ' M ') = 2";
    without_loss_of_quorum(machines, lost, |machines| {
        machines.lab_mut().partition(&[&[lost], &others])?;
        machines.wait("both sides have noticed the cut", TIMEOUT, || {
            let is_alone = machines.run(lost, "cman_tool status | grep 'Activity blocked'").is_ok();
            Ok(is_alone && machines.run_on(&others, are_two).is_ok())
        })?;
        machines.lab_mut().heal()
    })
}

/// A client on each machine. They are in one process group, send messages all the time, and record
/// what they receive.
struct GroupClients(Vec<Member>);

impl GroupClients {
    fn start(machines: &Machines) -> Result<Self> {
        let start = |(machine, seed)| {
            Member::start_in(machines.path(machine, "/run/cman")?, "upgrade", LOAD, seed)
        };
        let clients = Self(machines.all().into_iter().zip(1..).map(start).collect::<Result<_>>()?);
        clients.wait_for_messages(machines)?;
        Ok(clients)
    }

    /// How much each client has received so far.
    fn seen(&self) -> Vec<usize> {
        self.0.iter().map(Member::seen).collect()
    }

    /// Waits until all are in the group, and each has received a hundred further messages.
    fn wait_for_messages(&self, machines: &Machines) -> Result<()> {
        let sees_all = |member: &Member| member.group_size() == self.0.len();
        machines
            .wait("all programs are in the group", TIMEOUT, || Ok(self.0.iter().all(sees_all)))?;
        let before = self.seen();
        machines.wait("messages flow", TIMEOUT, || {
            Ok(self.seen().iter().zip(&before).all(|(now, before)| *now >= before + 100))
        })
    }

    /// Ends the clients, and checks that no message was lost or repeated, and that all received
    /// them in the same order.
    fn check(self, machines: &Machines) -> Result<()> {
        self.wait_for_messages(machines)?;
        for member in &self.0 {
            let keeps_sending = false;
            member.send(keeps_sending);
        }
        machines.wait("all messages have arrived", TIMEOUT, || {
            let before = self.seen();
            sleep(Duration::from_secs(1));
            Ok(self.0.iter().all(Member::is_quiet) && self.seen() == before)
        })?;

        for member in &self.0 {
            member.end();
        }
        // The connections are closed only after all clients have stopped recording. Otherwise some
        // would record that another one has left the group.
        let ended = self.0.into_iter().map(Member::finish).collect::<Result<Vec<_>>>()?;
        let sessions: Vec<_> = ended.into_iter().flat_map(|(sessions, _)| sessions).collect();
        let checked = check(&sessions)?;
        ensure!(checked.pairs > 0, "no order was compared: {checked:?}");
        Ok(())
    }
}

/// What a cluster was like before its upgrade.
struct StateBeforeUpgrade {
    /// The output of [`KEPT`] on each machine.
    kept: Vec<String>,
    /// The number of the current list of members. It must only grow, even across an upgrade.
    generation: u64,
}

impl StateBeforeUpgrade {
    /// Also copies the programs of the release to the directory `old`.
    fn record(machines: &Machines) -> Result<Self> {
        let all = machines.all();
        machines.run_on(&all, "mkdir old && cp /usr/sbin/c*_* /usr/lib/*/libcman.so.3 old")?;
        Ok(Self { kept: machines.run_on(&all, KEPT)?, generation: generation(machines)? })
    }

    /// Checks that the upgraded cluster has the same key, configuration and votes, and that the
    /// programs of the release still work with it.
    fn check_after_upgrade(&self, machines: &Machines) -> Result<()> {
        let all = machines.all();
        let now = machines.run_on(&all, KEPT)?;
        ensure!(now == self.kept, "the upgrade changed {:?} to {now:?}", self.kept);
        ensure!(generation(machines)? > self.generation, "a generation was used twice");

        let read = "old/cman_tool status && old/cman_tool nodes && old/ccs_tool lsnode";
        machines.run_on(&all, read)?;
        machines.run(1, "old/cman_bench send --group g --size 10 --count 100")?;
        machines.run(1, "old/ccs_tool delfence apc")?;
        machines.wait("the change of an old program arrives", TIMEOUT, || {
            Ok(machines.run(2, "! grep -q fence_apc /etc/cluster/cluster.conf").is_ok())
        })
    }
}

fn generation(machines: &Machines) -> Result<u64> {
    let status = machines.run(1, "cman_tool status")?;
    let line = status.lines().find_map(|line| line.strip_prefix("Cluster Generation: "));
    Ok(line.context("no generation")?.trim().parse()?)
}
