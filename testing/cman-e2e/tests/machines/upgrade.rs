//! A cluster receives another version of the package.

use crate::{SOON, cluster, configure, daemon, wait_for_members};
use anyhow::{Context, Result, ensure};
use cman_e2e::{
    conf::Conf,
    machines::{Machines, PACKAGE, from_environment},
};

/// Names the package of the last release.
const RELEASE: &str = "CMAN_RELEASE_PACKAGE";

/// Is set if nodes of that release and of this one can be in one cluster.
const IS_COMPATIBLE: &str = "CMAN_RELEASE_IS_COMPATIBLE";

/// Makes the same package with a higher version.
const NEWER: &str = "dpkg-deb --raw-extract cmand_*.deb newer && rm cmand_*.deb && \
    sed -i 's/^Version: .*/&.newer/' newer/DEBIAN/control && \
    dpkg-deb -Znone --build newer cmand_newer.deb";

/// Upgrades one node after the other, while the others watch and use the cluster.
fn upgrade_node_by_node(machines: &Machines) -> Result<()> {
    let watch = "cman_tool events --json >events 2>&1 & echo $! >pids; \
        cman_bench receive --group upgrade --seconds 600 >/dev/null 2>&1 & echo $! >>pids";
    for upgraded in [3, 2, 1] {
        let others: Vec<_> = machines.all().into_iter().filter(|m| *m != upgraded).collect();
        machines.run_on(&others, watch)?;
        let before = daemon(machines, upgraded)?;
        machines.run(upgraded, "apt-get install --yes ./cmand_*.deb")?;
        ensure!(daemon(machines, upgraded)? == before, "the installation restarted the daemon");
        machines.run(upgraded, "systemctl restart cman")?;
        wait_for_members(machines, 3)?;
        machines.run_on(&others, "kill $(cat pids) && ! grep '\"quorate\": *false' events")?;
    }
    Ok(())
}

#[test]
fn nodes_are_upgraded_one_after_the_other_while_programs_run() -> Result<()> {
    let machines = cluster(3)?;
    machines.run_on(&machines.all(), NEWER)?;
    upgrade_node_by_node(&machines)?;
    let versions = machines.run_on(&machines.all(), "dpkg-query --show cmand")?;
    ensure!(versions.iter().all(|version| version.contains("newer")), "{versions:?}");
    Ok(())
}

/// What must be the same after an upgrade.
const KEPT: &str = "cat /etc/cluster/cman.key; ccs_tool query /cluster/@config_version; \
    cman_tool nodes -F id,name,votes; cman_tool status | grep -E '^(Cluster|Node|Config) [NIV]'";

#[test]
fn a_cluster_of_the_last_release_continues() -> Result<()> {
    let machines = Machines::boot_new(3)?;
    let all = machines.all();
    machines.install(&all, &from_environment(RELEASE)?)?;
    configure(&machines, &Conf::new(3))?;
    machines.run_on(&all, "systemctl start cman")?;
    wait_for_members(&machines, 3)?;
    // The cluster holds the configuration, and remembers votes.
    machines.run(1, "ccs_tool addfence apc fence_apc ip=10.0.9.1")?;
    machines.run(1, "for node in n1 n2 n3; do cman_tool votes -v 2 -n $node; done")?;
    // Programs of the release, with its libraries.
    machines.run_on(&all, "mkdir old && cp /usr/sbin/c*_* /usr/lib/*/libcman.so.3 old")?;
    let kept = machines.run_on(&all, KEPT)?;
    let generation = generation(&machines)?;

    let package = from_environment(PACKAGE)?;
    for &machine in &all {
        machines.copy(machine, &package, "root")?;
    }
    if std::env::var_os(IS_COMPATIBLE).is_some() {
        upgrade_node_by_node(&machines)?;
    } else {
        machines.run_on(&all, "systemctl stop cman")?;
        machines.run_on(&all, "apt-get install --yes ./cmand_*.deb")?;
        machines.run_on(&all, "systemctl start cman")?;
        wait_for_members(&machines, 3)?;
    }
    let now = machines.run_on(&all, KEPT)?;
    ensure!(now == kept, "the upgrade changed {kept:?} to {now:?}");
    ensure!(self::generation(&machines)? > generation, "a generation was used twice");
    machines.run_on(&all, "old/cman_tool status && old/cman_tool nodes && old/ccs_tool lsnode")?;
    machines.run(1, "old/cman_bench send --group g --size 10 --count 100")?;
    machines.run(1, "old/ccs_tool delfence apc")?;
    machines.wait("the change of an old program arrives", SOON, || {
        Ok(machines.run(2, "! grep -q fence_apc /etc/cluster/cluster.conf").is_ok())
    })
}

fn generation(machines: &Machines) -> Result<u64> {
    let status = machines.run(1, "cman_tool status")?;
    let line = status.lines().find_map(|line| line.strip_prefix("Cluster Generation: "));
    Ok(line.context("no generation")?.trim().parse()?)
}
