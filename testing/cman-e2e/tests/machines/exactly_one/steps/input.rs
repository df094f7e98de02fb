//! Wrong settings are refused, and unusual ones work.

use super::on_site;
use crate::exactly_one::site::{OPERATOR, PAIR, Site};
use anyhow::{Result, ensure};
use cman_e2e::attempt::expect_words;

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

/// What n2 does before and after the command, and the reason.
const IN_USE: [(&str, &str, &str); 2] = [
    ("mount /dev/shared /mnt", "umount /mnt", "On n2: mount /srv/db: /shared-disk is mounted on"),
    (
        "echo UUID=$(blkid -p -o value -s UUID /dev/shared) /mnt ext4 noauto >>/etc/fstab",
        "sed -i /UUID/d /etc/fstab",
        "/shared-disk is in /etc/fstab",
    ),
];

const TEXT: &str = "a b\"c'd%n$HOME\\x20\n[Unit]é\\";

fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', r"'\''"))
}

fn refuses(site: &Site, command: &str, reason: &str) -> Result<()> {
    let services =
        || site.machines.run(OPERATOR, "sed -n '/<service /,$p' /etc/cluster/cluster.conf");
    let before = services()?;
    expect_words(&site.cman_fails(&format!("service {command} --nodes n1,n2"))?, &[reason])?;
    ensure!(services()? == before, "`{command}` has changed the services");
    Ok(())
}

/// KP-32, KP-36
#[test]
#[ignore = "takes minutes"]
fn wrong_steps_are_refused_and_any_text_is_passed_on() -> Result<()> {
    on_site(|site| {
        site.machines.run_on(&PAIR, "mknod /dev/mirror b 147 0 && ln -s /etc /srv/link")?;
        site.run(2, "echo 'fail 6 \"too odd\"' >odd.validate-all")?;
        for (options, reason) in WRONG {
            refuses(site, &format!("add db {options}"), reason)?;
        }
        for (before, after, reason) in IN_USE {
            site.run(2, before)?;
            refuses(site, "add db --mount /shared-disk:/srv/db", reason)?;
            site.run(2, after)?;
        }
        add_unusual_service(site)?;
        site.undisturbed(1, "volume", || {
            refuses(site, "add web --mount /dev/shared:/srv/web", "belongs to the service db")?;
            refuses(site, "set db --agent 'Dummy stat=1'", "has no parameter stat")
        })?;
        change_an_agent(site)
    })
}

/// Its `validate-all` fails on n2, and its daemon writes to standard error after the start.
fn change_an_agent(site: &Site) -> Result<()> {
    let hooks = "echo '(sleep 1; echo warning >&2; touch /root/survived) &' >odd.start
        echo 'sleep 1' >odd.stop; echo 'fail 1 mistyped' >bad.start";
    site.machines.run_on(&PAIR, hooks)?;
    site.add("web", "--agent 'lab:daemon program=odd cman_validate=off'")?;
    site.wait(1, "test -e survived")?;
    // Only the holder has this program, and a secret does not hide it.
    refuses(site, "set web --agent 'lab:daemon program=volume password=x'", "is already active")?;
    refuses(site, "set web --agent 'lab:daemon program=bad'", "with its previous steps again")?;
    expect_words(&site.cman("service set web --agent Dummy")?, &["consists of agent Dummy."])
}

/// Its agent brings the device a little late, as LVM does, and prints its password.
fn add_unusual_service(site: &Site) -> Result<()> {
    let agent = r#"echo 'printf %s "$OCF_RESKEY_text" >/root/text
        echo "uses $OCF_RESKEY_password" >&2; (sleep 0.3; ln -s shared /dev/late) &' >volume.start
        echo 'rm -f /dev/late' >volume.stop"#;
    site.machines.run_on(&PAIR, agent)?;
    let agent = quoted(&format!("lab:daemon program=volume password=hush text={}", quoted(TEXT)));
    let directory = quoted(&format!("/srv/{TEXT}"));
    site.add("db", &format!("--agent {agent} --mount /dev/late:{directory}:ext4:noatime"))?;
    site.move_to("db", 2)?;
    site.run(1, "! grep /dev/shared /proc/mounts && test ! -e /dev/late")?;
    site.move_to("db", 1)?;
    site.run(1, &format!("findmnt --mountpoint {directory} | grep noatime"))?;
    ensure!(std::fs::read_to_string(site.machines.path(1, "root/text")?)? == TEXT, "another text");
    site.run(1, "journalctl | grep -F 'uses ***'")?;
    let public = "journalctl -o verbose; systemctl show 'cman-service-*'; cman lock list; \
                  ps -eww -o args; \
                  runuser -u nobody -- grep -rs -D skip . /run/cman /run/systemd/system";
    site.run(1, &format!("! {{ {public}; }} | grep 'hus[h]'"))
}
