//! Tests upgrades of a running cluster to another version of the package, as
//! `docs/manual/releases.md` describes them.
//!
//! The tests whose names begin with `from_` start with the package of the last release, which
//! `cargo xtask machines upgrade` provides. "The release" is that old version, and "this build" is
//! the new one.

use crate::{cluster, daemon, pacemaker, wait_for_members, wait_until_healthy};
use anyhow::{Context, Result, ensure};
use cman_e2e::{
    conf::Conf,
    lab::Lab,
    machines::{
        BASE, Machines, PACKAGE, RELEASE,
        database::{ADDRESS, Database, TRACES, WAIT_MAX},
        from_environment,
        overlaps::OverlapWatch,
        watchdog::FAKE_WATCHDOG,
        web_client::WebClient,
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

/// Succeeds if cman has no record of a fencing.
const NOBODY_WAS_FENCED: &str = "cman_tool nodes -f >nodes\n! grep 'Last fenced' nodes";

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

/// The guard outlives a stop of cman, so only the manual's last command replaces it. Its restart
/// must not make the watchdog reset the machine.
#[test]
fn from_the_last_release_a_database_is_upgraded_with_the_steps_of_the_manual() -> Result<()> {
    let (database, watch) = database_of_release(2)?;
    let machines = &database.machines;

    let outage = database.outage(|| follow_upgrade_steps(machines, database.servers()))?;
    println!("the upgrade of a pair interrupted PostgreSQL for {outage:.1?}");

    wait_until_healthy(&database)?;
    let is_upgraded = format!("systemctl is-active cman-guard; {RUNS_NOTHING_OLD}");
    machines.run_on(database.servers(), &is_upgraded)?;
    ensure_no_fencing(&database)?;

    // The new version also fails over, and has kept all rows.
    let holder = database.holder()?;
    database.outage(|| database.cut_power(holder))?;
    watch.ensure_none(TRACES)
}

#[test]
fn from_the_last_release_pacemaker_is_upgraded_with_the_steps_of_the_manual() -> Result<()> {
    const CLIENT: usize = 4;
    const PAGE: &str = "up";
    let workers = pacemaker::WORKERS;
    let machines = Machines::boot_new(CLIENT)?;
    set_up_pacemaker_of_release(&machines)?;
    let holder = pacemaker::holder(&machines, &workers)?;
    let serve = format!("echo {PAGE} >/var/www/html/index.html; systemctl start nginx");
    machines.run_on(&workers, &serve)?;
    let client = WebClient::start(machines.lab(), CLIENT, format!("{ADDRESS}:80").parse()?)?;
    client.gap_until(PAGE, WAIT_MAX)?;

    copy_new_package(&machines, &workers)?;
    let has_pacemaker = true;
    for step in page::upgrade_steps(has_pacemaker)? {
        if step.script.contains("maintenance-mode=false") {
            pacemaker::wait(&machines, 1, pacemaker::ALL_ONLINE)?;
        }
        pacemaker::follow(&machines, &step)?;
    }
    machines.run(1, "crm_resource --wait")?;
    let outage = client.gap_until(PAGE, WAIT_MAX)?;
    println!("the upgrade under Pacemaker interrupted its address for {outage:.1?}");

    ensure!(pacemaker::holder(&machines, &workers)? == holder, "the address has moved");
    for worker in workers {
        machines.repeat(worker, "cman wait --quorum --timeout 1", WAIT_MAX)?;
    }
    machines.run_on(&workers, RUNS_NOTHING_OLD)?;
    machines.run_on(&workers, NOBODY_WAS_FENCED)?;
    machines.run(1, "stonith_admin --history '*' >history\n! grep -E 'n[123]' history")?;
    machines.ensure_no_reset()
}

#[test]
fn from_the_last_release_the_stored_state_is_kept_and_its_programs_still_work() -> Result<()> {
    let machines = cluster_of_release(&from_environment(RELEASE)?)?;
    let before = StateBeforeUpgrade::record(&machines)?;

    follow_upgrade_steps(&machines, &machines.all())?;

    wait_for_members(&machines, 3)?;
    // The daemon would have renamed a state file that it cannot read.
    machines.run_on(&machines.all(), "! ls /var/lib/cman/*.unreadable")?;
    before.check_after_upgrade(&machines)
}

#[test]
fn from_another_wire_version_three_nodes_survive_an_upgrade_node_by_node() -> Result<()> {
    upgrade_node_by_node(3)
}

#[test]
fn from_another_wire_version_a_pair_with_a_witness_survives_an_upgrade_node_by_node() -> Result<()>
{
    upgrade_node_by_node(2)
}

/// Plays an administrator who has not read the changelog, and carries on although the commands of
/// the rolling upgrade fail.
fn upgrade_node_by_node(count: usize) -> Result<()> {
    let (database, watch) = database_of_release(count)?;
    let machines = &database.machines;
    copy_new_package(machines, database.servers())?;

    for server in 1..count {
        let upgrade = machines.run(server, &rolling_commands_without_check(server)?);
        ensure!(upgrade.is_err(), "n{server} has got quorum beside the older nodes");

        let upgraded: Vec<_> = (1..=server).collect();
        let older: Vec<_> = (server + 1..=count).collect();
        expect_both_sides_name_the_cause(machines, &upgraded, &older)?;
        // Without a single node, the older ones still have quorum.
        if server == 1 {
            database.wait_for_row()?;
        }
        watch.ensure_none(TRACES)?;
    }
    machines.run(count, &rolling_commands_without_check(count)?)?;

    wait_until_healthy(&database)?;
    database.wait_for_row()?;
    database.holder()?;
    database.check_rows()?;
    ensure_no_fencing(&database)?;
    watch.ensure_none(TRACES)
}

/// The manual's commands for a rolling upgrade, except for the first one. From the second node on,
/// that would warn of the outage, and prevent the others.
fn rolling_commands_without_check(machine: usize) -> Result<String> {
    let commands = page::upgrade_commands(&Lab::name(machine))?;
    let (check, rest) = commands.split_once('\n').context("there is only one command")?;
    ensure!(check.contains("config explain"), "the commands begin with `{check}`");
    Ok(rest.to_owned())
}

fn expect_both_sides_name_the_cause(
    machines: &Machines,
    upgraded: &[usize],
    older: &[usize],
) -> Result<()> {
    for &machine in upgraded {
        machines.run(machine, "systemctl is-active cman")?;
        machines.repeat(machine, "cman status | grep 'runs an older release'", TIMEOUT)?;
        machines.repeat(machine, "cman check | grep 'incompatible releases'", TIMEOUT)?;
        machines.run(machine, "journalctl --unit=cman | grep 'has wire version'")?;
    }

    // Among the older nodes, only the coordinator deals with nodes that want to join.
    let names_cause =
        |&machine: &usize| machines.run(machine, "cman status | grep 'wire version'").is_ok();
    machines.wait("an older node names the cause", TIMEOUT, || Ok(older.iter().any(names_cause)))
}

/// Runs PostgreSQL with power switches and watchdogs on the release, under a client that writes.
fn database_of_release(servers: usize) -> Result<(Database, OverlapWatch)> {
    let database = Database::prepare(&from_environment(BASE)?, servers)?;
    let watch = OverlapWatch::start(&database.machines, database.servers());
    database.start_cman(&from_environment(RELEASE)?)?;
    database.add_watchdogs()?;
    database.begin_writing()?;
    wait_until_healthy(&database)?;
    Ok((database, watch))
}

/// Follows the guide for Pacemaker with the release. The cluster has the lowest feature level, like
/// one that pcs has created with that release.
fn set_up_pacemaker_of_release(machines: &Machines) -> Result<()> {
    let workers = pacemaker::WORKERS;
    machines.install(&workers, &from_environment(RELEASE)?)?;
    machines.run_on(&workers, pacemaker::AS_INSTALLED)?;
    machines.run_on(&workers, FAKE_WATCHDOG)?;
    // A release without feature levels does not have the option.
    let level = "$(cman init --help | grep -q -e --feature-level && echo --feature-level 1)";
    let invitations = machines.run(1, &format!("cman init alpha n1 n2 n3 {level}"))?;
    let lines = invitations.lines().filter(|line| line.contains("cman join"));
    for (machine, line) in (2..).zip(lines) {
        machines.run(machine, line)?;
    }
    wait_for_members(machines, workers.len())?;

    let sections = pacemaker::guide("pacemaker.md")?;
    let (_after_failure, setup) = sections.split_last().context("the guide is empty")?;
    for section in setup {
        pacemaker::follow(machines, section)?;
        pacemaker::wait(machines, 1, pacemaker::ALL_ONLINE)?;
    }
    Ok(())
}

fn copy_new_package(machines: &Machines, nodes: &[usize]) -> Result<()> {
    for &machine in nodes {
        machines.copy(machine, &from_environment(PACKAGE)?, "root")?;
    }
    Ok(())
}

/// Upgrades a cluster without Pacemaker to this build, with a stop of all nodes.
fn follow_upgrade_steps(machines: &Machines, nodes: &[usize]) -> Result<()> {
    copy_new_package(machines, nodes)?;
    let has_pacemaker = false;
    for step in page::upgrade_steps(has_pacemaker)? {
        machines.run_on(nodes, &step.typed("")).with_context(|| format!("in {:?}", step.title))?;
    }
    Ok(())
}

/// Checks that no power switch was used, and that no watchdog has reset its machine.
fn ensure_no_fencing(database: &Database) -> Result<()> {
    let machines = &database.machines;
    machines.run(1, "! grep -s . /mnt/shared/fence-attempts")?;
    machines.run_on(database.servers(), NOBODY_WAS_FENCED)?;
    machines.ensure_no_reset()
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
