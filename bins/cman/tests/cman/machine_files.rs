//! Tests `cman backup`, `restore` and `reset`, and the advice on a machine without a daemon.
//!
//! A `Machine` is a temporary directory in which `cman` runs. It holds the configuration
//! `cluster.conf`, the cluster key `key`, and the daemon's state directory `state`.

use crate::support::{Machine, file};
use std::{fs, io::Write, os::unix::fs::MetadataExt};

/// Returns a machine with a configuration, a key, and a backup of both in the file `saved`.
fn with_backup() -> Machine {
    let machine = Machine::new().configured();
    assert!(machine.cman_command("key create --keyfile key").output().unwrap().status.success());
    assert!(machine.cman("backup saved --keyfile key").out.contains("saved has version 1"));
    machine
}

#[test]
fn a_backup_is_secret_and_replaces_only_a_backup() {
    let machine = with_backup();
    assert_eq!(file(&machine, "saved").metadata().unwrap().mode() & 0o777, 0o600);
    assert!(machine.cman("backup saved --keyfile key --json").done().contains("\"alpha\""));
    assert!(
        machine.cman("backup cluster.conf --keyfile key").failed(1).contains("is not a backup")
    );
}

#[test]
fn a_backup_to_standard_output_leaves_no_file() {
    let machine = with_backup();
    let piped = machine.cman_command("backup - --keyfile key").output().unwrap();
    assert!(piped.status.success() && !file(&machine, "-").exists());

    // Only a backup may be replaced, so this shows that the output was a whole one.
    fs::write(file(&machine, "piped"), piped.stdout).unwrap();
    assert!(machine.cman("backup piped --keyfile key").out.contains("piped has version 1"));

    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let unread = machine.cman_command("backup - --keyfile key").stdout(writer).output().unwrap();
    assert!(!unread.status.success());
}

/// No node is called `other`, so no daemon would start even if a refusal were missing.
#[test]
fn a_restore_needs_a_whole_backup_and_a_machine_without_a_cluster() {
    let machine = with_backup();
    let refusal = || machine.cman("restore saved --keyfile key --name other -y").failed(1);
    assert!(refusal().contains("already has a configuration"));

    fs::create_dir(file(&machine, "state")).unwrap();
    fs::rename(file(&machine, "cluster.conf"), file(&machine, "state/cluster.conf")).unwrap();
    assert!(refusal().contains("still has state from the cluster"));

    // A backup from standard input gets as far as the same refusal.
    let whole = fs::read(file(&machine, "saved")).unwrap();
    let (pipe, mut writer) = std::io::pipe().unwrap();
    writer.write_all(&whole).unwrap();
    drop(writer);
    let mut restore = machine.cman_command("restore - --keyfile key --name other -y");
    let printed = String::from_utf8(restore.stdin(pipe).output().unwrap().stderr).unwrap();
    assert!(printed.contains("still has state from the cluster"), "{printed}");

    // A truncated backup is refused.
    for length in [0, whole.len() / 2, whole.len() - 1] {
        fs::write(file(&machine, "saved"), &whole[..length]).unwrap();
        assert!(refusal().contains("Cannot read the backup"), "{length}");
    }
}

#[test]
fn a_reset_deletes_each_copy_of_a_secret_and_nothing_else() {
    let machine = with_backup();
    fs::create_dir(file(&machine, "state")).unwrap();
    let copies =
        ["key.old", ".key.12.new", "cluster.conf.old", "state/cluster.conf.3", "state/state"];
    let others = ["keyring", "state/statement", "saved"];
    for name in copies.iter().chain(&others) {
        machine.write(name, "text");
    }
    let exists = |name: &&str| file(&machine, name).exists();

    // Without `--yes`, the files are only listed.
    assert!(machine.cman("reset --keyfile key").failed(1).contains("cluster.conf.3"));
    assert!(copies.iter().all(exists));

    machine.cman("reset --keyfile key -y").done();
    assert!(!copies.iter().chain(&["key", "cluster.conf"]).any(exists));
    assert!(others.iter().all(exists));
    assert!(machine.cman("reset --keyfile key -y --json").done().contains("\"deleted\":[]"));
}

#[test]
fn a_reset_deletes_the_passwords_of_fence_devices() {
    let machine = Machine::new().configured();
    let passwords = file(&machine, "passwords");
    machine.write("passwords", "password=secret\n");
    let agent = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/agent.sh");
    std::os::unix::fs::symlink(agent, file(&machine, "fence_power")).unwrap();
    let log = file(&machine, "log");
    let options = format!("options_file={} log={}", passwords.display(), log.display());
    let added = machine.cman(&format!("fence add n1 fence_power {options}"));
    assert_eq!(added.code, Some(0), "{}", added.err);

    machine.cman("reset --keyfile key -y").done();
    assert!(!passwords.exists());
}

#[test]
fn only_a_stopped_member_is_told_to_start() {
    assert!(Machine::new().cman("status").failed(1).contains("`cman init` creates"));

    let member = Machine::new().configured();
    assert!(member.cman("status").failed(1).contains("`cman start`"));
    assert!(member.cman("stop").failed(1).contains("already stopped, unless"));
}
