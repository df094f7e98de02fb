//! A node that could not start a service is not called a standby.

use crate::exactly_one::site::Site;
use anyhow::Result;
use cman_e2e::attempt::expect_words;

const UNITS: &str = "plain names
plain files [Unit] After=names.service
plain left
plain right";

/// KP-30
#[test]
fn a_standby_that_could_not_start_the_units_is_not_ready() -> Result<()> {
    Site::new()?.test(|site| {
        site.prepare(UNITS)?;
        refuse_the_wrong_order(site)?;
        accept_any_order_of_independent_units(site)?;
        notice_a_cycle_on_the_standby(site)?;
        notice_what_a_unit_lacks(site)?;
        notice_a_full_run_directory(site)
    })
}

fn refuse_the_wrong_order(site: &Site) -> Result<()> {
    let advice = ["list names.service before files.service"];
    let wrong_order = "--fencing off --unit files --unit names";
    let added = site.cman_fails(&format!("service add share --nodes n1,n2 {wrong_order}"))?;
    expect_words(&added, &advice)?;

    // From now on, a generated file states the same order as the unit's own one.
    site.add("share", "--fencing off --unit names --unit files")?;
    site.undisturbed(1, "files", || {
        expect_words(&site.cman_fails(&format!("--yes service set share {wrong_order}"))?, &advice)
    })
}

fn accept_any_order_of_independent_units(site: &Site) -> Result<()> {
    site.add("pair", "--fencing off --unit left --unit right")?;
    site.cman("--yes service set pair --unit right --unit left")?;
    site.wait_ready("pair")
}

fn notice_a_cycle_on_the_standby(site: &Site) -> Result<()> {
    let detour = "plain middle [Unit] After=left.service
        unit right.service.d/local.conf [Unit] Wants=middle.service After=middle.service";
    site.prepare_on(&[2], detour)?;
    site.wait_listed("pair", ".*n2: systemd starts right.service after left.service .via middle")?;

    site.prepare_on(&[2], "rm /etc/systemd/system/right.service.d/local.conf")?;
    site.wait_ready("pair")
}

fn notice_what_a_unit_lacks(site: &Site) -> Result<()> {
    let set = |setting| {
        site.prepare_on(&[2], &format!("unit right.service.d/local.conf [Service] {setting}"))
    };
    for (setting, obstacle) in [
        ("User=nosuch", "the user nosuch does not exist"),
        ("EnvironmentFile=/etc/settings", "/etc/settings does not exist"),
        ("WorkingDirectory=/opt/work", "/opt/work does not exist"),
        ("ExecStartPre=/usr/bin/prepare", "/usr/bin/prepare does not exist"),
    ] {
        set(setting)?;
        site.wait_listed("pair", &format!(".*n2: {obstacle}"))?;
    }

    // Another service runs first, and may create the file.
    set("EnvironmentFile=/etc/settings [Unit] Wants=cron.service")?;
    site.wait_ready("pair")?;
    set("User=nosuch")?;
    site.wait_listed("pair", ".*n2: the user nosuch")?;

    set("User=nosuch DynamicUser=yes EnvironmentFile=-/etc/settings WorkingDirectory=-/opt/work")?;
    site.wait_ready("pair")?;
    set("ExecStartPre=-/usr/bin/prepare")?;
    site.move_to("pair", 2)
}

fn notice_a_full_run_directory(site: &Site) -> Result<()> {
    site.run(2, "mount -o remount,size=64M /run && ! cat /dev/zero >/run/filler")?;
    site.wait_listed("share", ".*n2: /run is full")?;

    site.run(2, "rm /run/filler")?;
    site.wait_ready("share")
}
