//! Tests that a node which could not start a service is not listed as its standby.
//!
//! A service starts its units in the order of its `--unit` options. That order must not contradict
//! the units' own dependencies (KP-30), and the units' users, files and programs must exist.
//! Otherwise `cman service list` names the obstacle. n1 runs the services, and n2 is the standby.
//!
//! The scripts use shell functions from `units.sh`:
//!
//! - `unit FILE LINE...` writes a unit file.
//! - `plain NAME LINE...` creates a unit whose process NAME only sleeps.

use crate::exactly_one::service_cluster::ServiceCluster;
use anyhow::Result;
use cman_e2e::attempt::expect_words;

const UNITS: &str = "plain names
plain files [Unit] After=names.service
plain left
plain right";

#[test]
fn a_standby_that_could_not_start_the_units_is_not_ready() -> Result<()> {
    ServiceCluster::new()?.test(|cluster| {
        cluster.prepare(UNITS)?;
        refuse_the_wrong_order(cluster)?;
        accept_any_order_of_independent_units(cluster)?;
        notice_a_cycle_on_the_standby(cluster)?;
        notice_what_a_unit_lacks(cluster)?;
        notice_a_full_run_directory(cluster)
    })
}

fn refuse_the_wrong_order(cluster: &ServiceCluster) -> Result<()> {
    let advice = ["list names.service before files.service"];
    let wrong_order = "--fencing off --unit files --unit names";
    let added = cluster.cman_fails(&format!("service add share --nodes n1,n2 {wrong_order}"))?;
    expect_words(&added, &advice)?;

    // A change to the wrong order is refused too, although a generated drop-in now repeats the
    // dependency of the unit file.
    cluster.add("share", "--fencing off --unit names --unit files")?;
    cluster.expect_undisturbed(1, "files", || {
        expect_words(
            &cluster.cman_fails(&format!("--yes service set share {wrong_order}"))?,
            &advice,
        )
    })
}

fn accept_any_order_of_independent_units(cluster: &ServiceCluster) -> Result<()> {
    cluster.add("pair", "--fencing off --unit left --unit right")?;
    cluster.cman("--yes service set pair --unit right --unit left")?;
    cluster.wait_for_standby("pair")?;

    // The change may have started the service on n2, which the following steps need as the standby.
    cluster.cman("service move pair n1")?;
    cluster.wait_for_standby("pair")
}

/// The service starts `right` before `left`, but a drop-in on n2 indirectly demands the opposite.
fn notice_a_cycle_on_the_standby(cluster: &ServiceCluster) -> Result<()> {
    let detour = "plain middle [Unit] After=left.service
        unit right.service.d/local.conf [Unit] Wants=middle.service After=middle.service";
    cluster.prepare_on(&[2], detour)?;
    cluster.wait_until_listed(
        "pair",
        ".*n2: systemd starts right.service after left.service .via middle",
    )?;

    cluster.prepare_on(&[2], "rm /etc/systemd/system/right.service.d/local.conf")?;
    cluster.wait_for_standby("pair")
}

fn notice_what_a_unit_lacks(cluster: &ServiceCluster) -> Result<()> {
    let set = |setting| {
        cluster.prepare_on(&[2], &format!("unit right.service.d/local.conf [Service] {setting}"))
    };
    for (setting, obstacle) in [
        ("User=nosuch", "the user nosuch does not exist"),
        ("Group=nosuch", "the group nosuch does not exist"),
        ("SupplementaryGroups=further", "the group further does not exist"),
        ("EnvironmentFile=/etc/settings", "/etc/settings does not exist"),
        ("WorkingDirectory=/opt/work", "/opt/work does not exist"),
        ("ExecStartPre=/usr/bin/prepare", "/usr/bin/prepare does not exist"),
    ] {
        set(setting)?;
        cluster.wait_until_listed("pair", &format!(".*n2: {obstacle}"))?;
    }

    // A missing file or user is no obstacle if the unit pulls in another one, which may create it.
    set("User=nosuch EnvironmentFile=/etc/settings [Unit] Wants=cron.service")?;
    cluster.wait_for_standby("pair")?;
    set("User=nosuch")?;
    cluster.wait_until_listed("pair", ".*n2: the user nosuch")?;

    // systemd creates a dynamic user and a directory for the configuration, and ignores what is
    // marked as optional with `-`.
    set("ConfigurationDirectory=right WorkingDirectory=/etc/right")?;
    cluster.wait_for_standby("pair")?;
    set("User=nosuch DynamicUser=yes EnvironmentFile=-/etc/settings WorkingDirectory=-/opt/work")?;
    cluster.wait_for_standby("pair")?;
    set("ExecStartPre=-/usr/bin/prepare")?;
    cluster.move_to("pair", 2)
}

fn notice_a_full_run_directory(cluster: &ServiceCluster) -> Result<()> {
    cluster.run(2, "mount -o remount,size=64M /run && ! cat /dev/zero >/run/filler")?;
    cluster.wait_until_listed("share", ".*n2: /run is full")?;

    cluster.run(2, "rm /run/filler")?;
    cluster.wait_for_standby("share")
}
