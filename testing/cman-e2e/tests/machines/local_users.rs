//! Tests that unprivileged users of a node can neither block cman nor trick it into acting for them
//! as root. Also tests that an invitation, with which a machine joins and gets the cluster key,
//! works only once.
//!
//! `run(1, ...)` runs a shell script on the machine n1, and fails if the script fails. `repeat`
//! tries a script until it succeeds.

use crate::{cluster, installed};
use anyhow::{Result, ensure};
use cman_e2e::{
    attempt::expect_words,
    fake_agent,
    machines::{Machines, shared_disk::SharedDisk},
    timeout::TIMEOUT,
};

const AS_USER: &str = "setpriv --reuid nobody --regid nogroup --clear-groups";
/// A phrase in the warning about a file that root runs or obeys.
const WARNING: &str = "users other than root can change";

/// A new cluster of one node.
fn one_node() -> Result<Machines> {
    let machines = installed(1)?;
    machines.run(1, "cman init alpha n1 && cman wait --quorum --timeout 60")?;
    Ok(machines)
}

/// Adds a dummy fence method, because a service with a mount or an agent needs one even in a
/// cluster of one node.
fn add_fence_method(machines: &Machines) -> Result<()> {
    fake_agent::install(&machines.path(1, "usr/sbin")?)?;
    machines.run(1, "cman --yes fence add n1 fence_fake").map(drop)
}

#[test]
fn a_user_cannot_hold_a_lock_file() -> Result<()> {
    let machines = one_node()?;
    // A rotation creates `rotate.lock`.
    machines.run(1, "cman key rotate")?;
    let locks =
        ["cmand", "rotate", "services", "submit"].map(|name| format!("/run/cman/{name}.lock"));
    for lock in &locks {
        let refusal = machines.run(1, &format!("! {AS_USER} flock --nonblock {lock} true 2>&1"))?;
        expect_words(&refusal, &["Permission denied"])?;
    }
    Ok(())
}

#[test]
fn an_invitation_ends_when_it_is_replaced_or_its_node_has_joined() -> Result<()> {
    let machines = cluster(3)?;
    let invite = || anyhow::Ok(machines.run(1, "cman invite n2")?.trim().to_owned());
    let expect_refusal = |command: &str| {
        let refusal = machines.run(2, &format!("! {command} --force 2>&1"))?;
        expect_words(&refusal, &["already been used or replaced"])
    };

    // A newer invitation replaces the older one. It outlives the unit that has made it.
    machines.run(2, "systemctl stop cman")?;
    let replaced = invite()?;
    let latest = machines.run(1, "systemd-run --quiet --wait --pipe cman invite n2")?;
    expect_refusal(&replaced)?;
    machines.run(2, &latest)?;
    machines.repeat(
        1,
        "journalctl -t cman | grep '[0-9] has used the invitation of n2'",
        TIMEOUT,
    )?;

    // An invitation also ends if its node joins without it.
    machines.run(2, "systemctl stop cman")?;
    let unused = invite()?;
    machines.run(2, "systemctl start cman")?;
    machines.repeat(1, "journalctl -t cman | grep 'has ended: the node has joined'", TIMEOUT)?;
    machines.run(2, "systemctl stop cman")?;
    expect_refusal(&unused)?;

    // An absent node does not get the key of a rotation, so the status says that the old one works.
    machines.run(1, "cman key rotate && cman status | grep 'earlier cluster key'")?;
    machines.run(2, "systemctl start cman")?;
    machines.repeat(1, "! cman status | grep 'earlier cluster key'", TIMEOUT)
}

/// A user who owns a directory on the way to a mount point must not be able to redirect the mount
/// (KP-32).
#[test]
fn a_mount_follows_the_links_of_root_but_not_those_of_a_user() -> Result<()> {
    let machines = one_node()?;
    let _disk = SharedDisk::attach(&machines)?;
    add_fence_method(&machines)?;
    machines.run(
        1,
        "install -d -o nobody /srv/app; mkdir /etc/target; ln -s app /srv/link
         cman --yes service add db --mount /shared-disk:/srv/link/data",
    )?;
    machines.repeat(1, "mountpoint /srv/app/data", TIMEOUT)?;

    // The stop also has to remove the mounts below the service's directory, even in a directory
    // that the user owns.
    machines.run(
        1,
        "install -d -o nobody /srv/app/data/home; cd /srv/app/data/home
         for directory in outer outer/inner; do mount --mkdir --types tmpfs none $directory; done
         cd /; cman service stop db",
    )?;
    machines.repeat(1, "! findmnt --source /dev/shared", TIMEOUT)?;

    // The user replaces the mount point with a link into /etc. cman refuses to follow that link.
    let redirect = "rmdir /srv/app/data && ln -s /etc/target /srv/app/data";
    machines.run(1, &format!("{AS_USER} sh -c '{redirect}'"))?;
    machines.run(1, "timeout 5 cman service start db || true")?;
    machines.run(1, "! mountpoint /etc/target")?;
    machines.repeat(1, "cman service list | grep 'link /srv/app/data belongs to user'", TIMEOUT)?;
    expect_words(&machines.run(1, "cman config check 2>&1")?, &["db cannot start here"])
}

#[test]
fn a_file_that_a_user_can_change_is_refused_or_causes_a_warning() -> Result<()> {
    let machines = one_node()?;
    let run = |command: &str| machines.run(1, &format!("{command} 2>&1"));
    run("install -D /bin/true /opt/safe/program; install -D /bin/true /opt/app/program")?;
    let healthy = run("cman alert set /opt/safe/program")? + &run("cman config check")?;
    ensure!(!healthy.contains(WARNING), "{healthy}");

    add_fence_method(&machines)?;
    // The user `nobody`, whose id is 65534, can now replace the program in this directory.
    run("chown nobody /opt/app")?;
    let reason = "/opt/app belongs to user 65534";
    let alert = run("! cman alert set 'timeout 5 /opt/app/program'")?;
    expect_words(&alert, &["refused", "the alert command", reason])?;
    let options = "--agent Dummy --check /opt/app/program";
    let service = run(&format!("! cman --yes service add web {options}"))?;
    expect_words(&service, &["refused", "the check of web", reason])?;

    // A file that becomes exposed later causes a warning.
    run("chown root /opt/app; cman alert set /opt/app/program; chown nobody /opt/app")?;
    run("chmod 666 /etc/cluster/cluster.conf; ln -s /opt/app/program /etc/cluster/notify.d/hook")?;
    let paths = ["/opt/app/program", "notify.d/hook", "cluster.conf has mode 0666"];
    expect_words(&run("cman config check")?, &paths)?;

    // A failed edit is kept as a draft. It may contain passwords, so only root can read it.
    run("! EDITOR='sed -i s/clusternodes/1/' cman config edit")?;
    let modes = run("stat --format %a /etc/cluster/cluster.conf.*.draft")?;
    ensure!(modes.trim() == "600", "{modes}");
    Ok(())
}
