//! Tests fencing by SCSI reservations (FR-15).
//!
//! Each node registers a *key* with the shared disks. While a disk has a *reservation*, it accepts
//! writes only from nodes with a key, so a node is fenced by removing its key. Without a
//! reservation, anybody can write. A fencing must therefore count only if the victim really is
//! locked out.
//!
//! The script `storage_array.sh` plays the array, the fence agents and their tools. The key of each
//! node is its number, and the victim is always n3. A disk is a directory, with the files
//! `keys/KEY`, and `holder` and `type` for its reservation. The script runs the shell commands in
//! the files `after-off` and `after-status` after those actions of the agent.

use crate::automatic_fencing::Fenced;
use anyhow::{Context, Result, ensure};
use cman_e2e::{
    attempt::{EXIT_ERROR, refused},
    conf::Conf,
    timeout::TIMEOUT,
};
use std::{
    fs,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
    process::Command,
};
use tempfile::TempDir;

const AGENTS: [&str; 2] = ["fence_mpath", "fence_scsi"];
const DISKS: [&str; 2] = ["db", "log"];
const ALL: [usize; 3] = [1, 2, 3];
const VICTIM: usize = 3;
/// A key that belongs to no node.
const STRANGER: usize = 9;

/// The token timeout, after which a silent member counts as dead.
const TOKEN_MS: u64 = 1000;
/// The type of reservation that fencing relies on.
const FOR_REGISTRANTS: &str = "Write Exclusive, registrants only";

/// Three nodes that share two disks.
struct San {
    fenced: Fenced,
    array: TempDir,
}

impl San {
    fn start(agent: &str) -> Result<Self> {
        Self::start_with(agent, &ALL, TOKEN_MS)
    }

    /// Only the nodes in `users` have a fence method and a key. Returns when they have registered.
    fn start_with(agent: &str, users: &[usize], token_ms: u64) -> Result<Self> {
        let array = tempfile::tempdir()?;
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/small/storage_array.sh");
        let tool = if agent == "fence_scsi" { "sg_persist" } else { "mpathpersist" };
        for program in [agent, tool] {
            symlink(&script, array.path().join(program))?;
        }
        for disk in DISKS {
            fs::create_dir_all(array.path().join(disk).join("keys"))?;
        }

        let device = format!(
            r#"<fencedevice name="san" agent="{at}/{agent}" {tool}_path="{at}/{tool}"
            devices="{disks}"/></fencedevices>"#,
            at = array.path().display(),
            disks = DISKS.join(","),
        );

        // The fixture's configuration fences each node with a power switch. Use the array instead.
        let use_array = |mut text: String| {
            let by_switch = r#"<fence><method><device name="d" action="off"/></method></fence>"#;
            for node in ALL {
                let used = format!(r#"<device name="san" key="{node}"/>"#);
                let by_array =
                    format!("<fence><method>{used}</method></fence><unfence>{used}</unfence>");
                let fencing = if users.contains(&node) { &by_array } else { "" };
                text = text.replacen(by_switch, fencing, 1);
            }
            text.replace("</fencedevices>", &device)
        };
        let cman_attributes = "";
        let switch_seconds = 0.0;
        let conf = Conf::new(3).token(token_ms);
        let fenced = Fenced::start_changed(conf, cman_attributes, switch_seconds, use_array)?;

        let san = Self { fenced, array };
        for &node in users {
            san.wait_until_fenced(node)?;
        }
        Ok(san)
    }

    /// Ends the *fence services*, which fence lost nodes and check the devices, so that only the
    /// commands of the test change the array.
    fn without_fence_services(mut self) -> Result<Self> {
        for (_, service) in &mut self.fenced.watches {
            service.kill()?;
            service.wait()?;
        }
        Ok(self)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.array.path().join(name)
    }

    /// Removes the reservation of a disk.
    fn release(&self, disk: &str) -> Result<()> {
        Ok(fs::remove_file(self.path(&format!("{disk}/type")))?)
    }

    /// Registers `key` with both disks, and lets it hold a reservation of the type `kind`.
    fn hand_reservations_to(&self, key: usize, kind: &str) -> Result<()> {
        for disk in DISKS {
            fs::write(self.path(&format!("{disk}/keys/{key}")), "")?;
            fs::write(self.path(&format!("{disk}/holder")), key.to_string())?;
            fs::write(self.path(&format!("{disk}/type")), kind)?;
        }
        Ok(())
    }

    fn remove_key(&self, key: usize) -> Result<()> {
        for disk in DISKS {
            fs::remove_file(self.path(&format!("{disk}/keys/{key}")))?;
        }
        Ok(())
    }

    /// Whether any disk accepts the writes of a node.
    fn accepts(&self, node: usize) -> bool {
        DISKS.iter().any(|disk| {
            let is_reserved = self.path(&format!("{disk}/type")).exists();
            !is_reserved || self.path(&format!("{disk}/keys/{node}")).exists()
        })
    }

    /// The command with which an administrator on n1 fences the victim.
    fn fence_now(&self) -> Result<Command> {
        let mut command = self.fenced.cluster.node(1)?.cman_command();
        command.args(["--yes", "fence", "now", "n3"]);
        Ok(command)
    }

    fn expect_fencing_to_work(&self) -> Result<()> {
        self.fenced.fence_node(1, &["n3"])?;
        ensure!(!self.accepts(VICTIM), "the fencing counts, but n3 can write");
        ensure!(self.accepts(1) && self.accepts(2), "a healthy node is locked out");
        Ok(())
    }

    /// Runs `cman_tool wait --fenced` on a node, which returns once no fencing is outstanding.
    fn wait_until_fenced(&self, node: usize) -> Result<()> {
        let wait = ["wait", "--fenced", "--timeout", "60"];
        let waited = self.fenced.cluster.node(node)?.tool_prints(&wait);
        waited.map(drop).with_context(|| self.fenced.logs())
    }

    fn wait_until(&self, what: &str, holds: impl Fn() -> Result<bool>) -> Result<()> {
        let waited = self.fenced.cluster.wait_until(what, TIMEOUT * 3, |_| holds());
        waited.map(drop).with_context(|| self.fenced.logs())
    }

    /// Makes the fence services check their devices now, as they do for a new configuration.
    fn expect_warning_from_check(&self, words: &str) -> Result<()> {
        let node = self.fenced.cluster.node(1)?;
        let text = fs::read_to_string(node.config())?;
        node.configure_text(&text.replace("config_version=\"1", "config_version=\"2"))?;
        node.tool_prints(&["version", "-r"])?;

        self.wait_until("`cman check` warns", || {
            let checked = node.cman_command().arg("check").output()?;
            let printed = String::from_utf8_lossy(&checked.stdout);
            Ok(!checked.status.success() && printed.contains(words))
        })
    }
}

#[test]
fn a_lost_node_is_locked_out_although_one_disk_had_no_reservation() -> Result<()> {
    for agent in AGENTS {
        let mut san = San::start(agent)?;
        san.release("log")?;

        san.fenced.power_off(VICTIM)?;
        san.fenced.cluster.wait_formed(&[1, 2], TIMEOUT)?;
        san.wait_until_fenced(1)?;

        ensure!(!san.accepts(VICTIM), "{agent}: the fencing counts, but n3 can write");
    }
    Ok(())
}

/// In the second attempt the victim has no key any more, so the agent reports success without
/// checking the reservation. That must not count either.
#[test]
fn a_fencing_does_not_count_if_the_reservation_ends_during_the_attempt() -> Result<()> {
    for agent in AGENTS {
        let san = San::start(agent)?.without_fence_services()?;
        fs::write(san.path("after-off"), "rm log/type")?;
        for _attempt in 0..2 {
            refused(&mut san.fence_now()?, EXIT_ERROR, &["log has no reservation"])?;
        }

        fs::remove_file(san.path("after-off"))?;
        san.expect_fencing_to_work()?;
    }
    Ok(())
}

#[test]
fn a_fencing_works_whoever_holds_the_reservation() -> Result<()> {
    for agent in AGENTS {
        let san = San::start(agent)?.without_fence_services()?;
        for holder in [VICTIM, 1, 2, STRANGER] {
            // The first call gives the victim its key back.
            san.hand_reservations_to(VICTIM, FOR_REGISTRANTS)?;
            san.hand_reservations_to(holder, FOR_REGISTRANTS)?;
            san.expect_fencing_to_work().with_context(|| format!("{agent}, holder {holder}"))?;
        }
    }
    Ok(())
}

#[test]
fn a_reservation_of_another_type_is_a_warning_and_does_not_count() -> Result<()> {
    let san = San::start("fence_mpath")?;
    san.hand_reservations_to(STRANGER, "Write Exclusive")?;

    san.expect_warning_from_check("db has a reservation of a type")?;
    refused(&mut san.fence_now()?, EXIT_ERROR, &["db has a reservation of a type"]).map(drop)
}

#[test]
fn a_node_without_a_key_counts_a_fencing_only_if_there_is_a_reservation() -> Result<()> {
    let san = San::start_with("fence_mpath", &[2, VICTIM], TOKEN_MS)?.without_fence_services()?;
    san.remove_key(VICTIM)?;
    san.release("db")?;
    refused(&mut san.fence_now()?, EXIT_ERROR, &["db has no reservation"])?;

    san.hand_reservations_to(2, FOR_REGISTRANTS)?;
    san.fenced.fence_node(1, &["n3"])
}

/// An array that has lost all keys would report any victim as fenced.
#[test]
fn a_node_whose_own_key_is_missing_does_not_fence() -> Result<()> {
    let san = San::start("fence_mpath")?.without_fence_services()?;
    san.remove_key(1)?;
    refused(&mut san.fence_now()?, EXIT_ERROR, &["may have lost its reservations"])?;
    ensure!(san.accepts(VICTIM), "a node without a key has run the agent");
    Ok(())
}

/// n1 sees its key on both disks, and loses it right afterwards, as if n3 had been faster.
#[test]
fn a_node_that_is_fenced_while_it_fences_does_not_regain_its_access() -> Result<()> {
    for agent in AGENTS {
        let san = San::start(agent)?.without_fence_services()?;
        san.hand_reservations_to(VICTIM, FOR_REGISTRANTS)?;
        fs::write(san.path("after-status"), "rm -f $devices/keys/1")?;

        refused(&mut san.fence_now()?, EXIT_ERROR, &["n3 is not fenced"])?;

        ensure!(!san.accepts(1), "{agent}: n1 has registered its key again");
        ensure!(san.path("db/keys/3").exists(), "{agent}: n1 has fenced n3 without a key");
    }
    Ok(())
}

#[test]
fn the_regular_check_restores_a_reservation_and_warns() -> Result<()> {
    let san = San::start("fence_mpath")?;
    san.release("log")?;

    san.expect_warning_from_check("a disk had lost its reservation")?;

    ensure!(!san.accepts(STRANGER), "a disk still accepts everybody's writes");
    Ok(())
}

/// A virtual machine whose clock stood still has a valid lease (permission to act) when it resumes,
/// although it was fenced during the pause. A long token timeout puts n3 into the same position.
#[test]
fn a_fenced_node_that_still_has_its_lease_does_not_restore_its_key() -> Result<()> {
    const LONG_TOKEN_MS: u64 = 60_000;
    let mut san = San::start_with("fence_mpath", &ALL, LONG_TOKEN_MS)?;
    san.hand_reservations_to(1, FOR_REGISTRANTS)?;
    // Only a node that has seen its key would restore it. This command creates the file
    // `seen-KEY-DISK` when a node checks its own key.
    let note_own_check = "test $(cat $own_key_file) != $key || touch seen-$key-$devices";
    fs::write(san.path("after-status"), note_own_check)?;
    san.wait_until("n3 has seen its key", || Ok(san.path("seen-3-log").exists()))?;

    san.fenced.cluster.lab_mut().partition(&[&[1, 2], &[VICTIM]])?;
    san.remove_key(VICTIM)?;

    san.wait_until("n3 has noticed that its key is gone", || {
        // This is the log of the fence service of n3.
        let log = san.fenced.switch.lines("log3").concat();
        Ok(log.contains("may have been fenced") || san.accepts(VICTIM))
    })?;
    ensure!(!san.accepts(VICTIM), "n3 has registered its key again");
    Ok(())
}
