//! Tests that wrong settings of a service are refused, and that unusual ones work.
//!
//! A service is a list of *steps* (mounts, systemd units and OCF agents), which start in order and
//! stop in reverse. A typing error in a step must not cause an outage, so the nodes check the steps
//! before the configuration changes (KP-32, KP-36).
//!
//! n1 and n2 run the services, and n3 gives the commands. The test agent `lab:daemon` runs a
//! process with the name of its parameter `program`. Each of its actions also runs the *hook*
//! `/root/PROGRAM.ACTION`, if a test has created that file. In a hook, `fail STATUS REASON` lets
//! the action fail.

use super::with_shared_disk;
use crate::exactly_one::service_cluster::{OPERATOR, PAIR, ServiceCluster};
use anyhow::{Result, ensure};
use cman_e2e::attempt::expect_words;

/// Options of `cman service add`, and a phrase in the refusal of each.
const WRONG: [(&str, &str); 13] = [
    ("--agent nothing", "On n1, n2: agent nothing: /usr/lib/ocf/resource.d/heartbeat/nothing does"),
    ("--agent 'Dummy stat=1'", "has no parameter stat; it has state"),
    ("--agent lab:daemon", "needs the parameter program"),
    ("--agent 'lab:daemon program=odd'", "On n2: agent daemon: validate-all returned 6: too odd"),
    ("--agent Stateful", "promoted roles"),
    ("--mount /dev/nothing:/srv/db", "/dev/nothing does not exist, and mount /srv/db needs it"),
    ("--mount /shared-disk:/srv/link", "it leads to /etc"),
    ("--mount /dev/null:/srv/db", "not a block device"),
    ("--mount /dev/mirror:/srv/db", "belongs to DRBD"),
    ("--mount /shared-disk:/srv/db:xfs", "contains ext4, expected xfs"),
    ("--mount /shared-disk:/srv/a --mount /dev/shared:/srv/b", "an earlier step mounts"),
    ("--mount /shared-disk:/srv/db:ext4:nothing", "The service was removed again"),
    ("--mount /shared-disk:/srv/db --unit nothing", "nothing.service does not exist"),
];

/// Other uses of the disk on n2: the command that begins the use, the command that ends it, and a
/// phrase in the refusal.
const IN_USE: [(&str, &str, &str); 2] = [
    ("mount /dev/shared /mnt", "umount /mnt", "On n2: mount /srv/db: /shared-disk is mounted on"),
    (
        "echo UUID=$(blkid -p -o value -s UUID /dev/shared) /mnt ext4 noauto >>/etc/fstab",
        "sed -i /UUID/d /etc/fstab",
        "/shared-disk is in /etc/fstab",
    ),
];

/// A text with characters that are special to a shell or in a unit file.
const SPECIAL_TEXT: &str = "a b\"c'd%n$HOME\\x20\n[Unit]é\\";

fn shell_quote(text: &str) -> String {
    format!("'{}'", text.replace('\'', r"'\''"))
}

/// Checks that `cman service COMMAND` fails with this reason, and changes no service.
fn expect_refusal(cluster: &ServiceCluster, command: &str, reason: &str) -> Result<()> {
    let services =
        || cluster.machines.run(OPERATOR, "sed -n '/<service /,$p' /etc/cluster/cluster.conf");
    let before = services()?;
    expect_words(&cluster.cman_fails(&format!("service {command} --nodes n1,n2"))?, &[reason])?;
    ensure!(services()? == before, "`{command}` has changed the services");
    Ok(())
}

#[test]
#[ignore = "takes minutes"]
fn wrong_steps_are_refused_and_any_text_is_passed_on() -> Result<()> {
    with_shared_disk(|cluster| {
        // 147 is the major number of DRBD.
        cluster.machines.run_on(&PAIR, "mknod /dev/mirror b 147 0 && ln -s /etc /srv/link")?;
        cluster.run(2, "echo 'fail 6 \"too odd\"' >odd.validate-all")?;
        for (options, reason) in WRONG {
            expect_refusal(cluster, &format!("add db {options}"), reason)?;
        }

        for (begin_use, end_use, reason) in IN_USE {
            cluster.run(2, begin_use)?;
            expect_refusal(cluster, "add db --mount /shared-disk:/srv/db", reason)?;
            cluster.run(2, end_use)?;
        }

        // A refused command does not disturb a running service.
        add_unusual_service(cluster)?;
        cluster.expect_undisturbed(1, "volume", || {
            expect_refusal(
                cluster,
                "add web --mount /dev/shared:/srv/web",
                "belongs to the service db",
            )?;
            expect_refusal(cluster, "set db --agent 'Dummy stat=1'", "has no parameter stat")
        })?;

        change_an_agent(cluster)
    })
}

/// Adds a service with an awkward agent, and then tries to replace that agent. The agent's
/// `validate-all` fails on n2, so that action is switched off. The agent also leaves a process that
/// writes to standard error after the start, and must survive that.
fn change_an_agent(cluster: &ServiceCluster) -> Result<()> {
    let hooks = "echo '(sleep 1; echo warning >&2; touch /root/survived) &' >odd.start
        echo 'sleep 1' >odd.stop; echo 'fail 1 mistyped' >bad.start";
    cluster.machines.run_on(&PAIR, hooks)?;
    cluster.add("web", "--agent 'lab:daemon program=odd cman_validate=off'")?;
    cluster.wait_until(1, "test -e survived")?;

    // The process `volume` already runs on n1, as a part of `db`, so another service may not claim
    // it. The nodes notice that although they check the agent without its secret parameter.
    expect_refusal(
        cluster,
        "set web --agent 'lab:daemon program=volume password=x'",
        "is already active",
    )?;
    // If the new agent fails to start, the service gets its old steps back.
    expect_refusal(
        cluster,
        "set web --agent 'lab:daemon program=bad'",
        "with its previous steps again",
    )?;
    expect_words(
        &cluster.cman("--yes service set web --agent Dummy")?,
        &["consists of agent Dummy."],
    )
}

/// Adds the service `db`, with special characters in a parameter and in its directory. Its agent
/// creates the device a little late, as LVM does, and prints its password.
fn add_unusual_service(cluster: &ServiceCluster) -> Result<()> {
    let agent = r#"echo 'printf %s "$OCF_RESKEY_text" >/root/text
        echo "uses $OCF_RESKEY_password" >&2; (sleep 0.3; ln -s shared /dev/late) &' >volume.start
        echo 'rm -f /dev/late' >volume.stop"#;
    cluster.machines.run_on(&PAIR, agent)?;
    let agent = shell_quote(&format!(
        "lab:daemon program=volume password=hush text={}",
        shell_quote(SPECIAL_TEXT)
    ));
    let directory = shell_quote(&format!("/srv/{SPECIAL_TEXT}"));
    cluster.add("db", &format!("--agent {agent} --mount /dev/late:{directory}:ext4:noatime"))?;

    cluster.move_to("db", 2)?;
    cluster.run(1, "! grep /dev/shared /proc/mounts && test ! -e /dev/late")?;
    cluster.move_to("db", 1)?;

    // The text has arrived unchanged.
    cluster.run(1, &format!("findmnt --mountpoint {directory} | grep noatime"))?;
    ensure!(
        std::fs::read_to_string(cluster.machines.path(1, "root/text")?)? == SPECIAL_TEXT,
        "another text"
    );

    // The password is masked in the journal, and appears nowhere that other users can read.
    cluster.run(1, "journalctl | grep -F 'uses ***'")?;
    let public = "journalctl -o verbose; systemctl show 'cman-service-*'; cman lock list; \
                  ps -eww -o args; \
                  runuser -u nobody -- grep -rs -D skip . /run/cman /run/systemd/system";
    // The brackets keep `grep` from finding its own command line.
    cluster.run(1, &format!("! {{ {public}; }} | grep 'hus[h]'"))
}
