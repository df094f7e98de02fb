//! Tests the `cman` command with real daemons: creating a cluster on unconfigured machines,
//! changing its configuration, and setting up fencing. Other test modules share the helpers of this
//! file.

use anyhow::{Context, Result, ensure};
use cman_e2e::{
    attempt::{EXIT_ERROR, EXIT_TIMED_OUT, bounded, expect_words, printed, refused},
    binaries,
    cases::{Scale, WatchedCluster},
    cluster::Cluster,
    conf::Conf,
    lab::Lab,
    node::Node,
    timeout::TIMEOUT,
};
use serde_json::Value;
use std::{
    fs::{self, File},
    os::unix::{fs::symlink, process::CommandExt},
    path::Path,
    process::{Child, Command, Stdio},
};

/// Prepares a command line of `cman` for a machine. The line is split at white space.
pub(crate) fn cman(cluster: &Cluster, number: usize, line: &str) -> Result<Command> {
    let mut command = cluster.node(number)?.cman_command();
    command.args(line.split_whitespace()).stdin(Stdio::null());
    // The tests install their fence agents as links in the directory of the lab, the test network.
    command
        .env("PATH", format!("{}:{}", cluster.lab().directory().display(), std::env::var("PATH")?));
    Ok(command)
}

/// Runs a command line of `cman`, which must succeed, and returns its standard output.
pub(crate) fn done(cluster: &Cluster, number: usize, line: &str) -> Result<String> {
    let output = bounded(&mut cman(cluster, number, line)?, TIMEOUT)?;
    ensure!(output.status.success(), "cman {line}: {}", printed(&output));
    Ok(String::from_utf8(output.stdout)?)
}

/// A background process that is killed when this is dropped.
pub(crate) struct Helper(Child);

impl Drop for Helper {
    fn drop(&mut self) {
        let _ended = (self.0.kill(), self.0.wait());
    }
}

/// Creates machines that have neither a configuration nor a key.
pub(crate) fn fresh_machines(count: usize) -> Result<Cluster> {
    let conf = Conf::new(count).to_xml();
    let cluster = Cluster::in_lab(Lab::new(count)?, &conf, &binaries::programs()?)?;
    for node in cluster.nodes() {
        fs::remove_file(node.config())?;
        fs::remove_file(node.keyfile())?;
    }
    Ok(cluster)
}

/// The arguments of `cman` that accept the invitation in this text.
pub(crate) fn join_arguments(printed: &str) -> Option<String> {
    let invitation = printed.split_whitespace().find(|word| word.starts_with("cman-invite-"))?;
    Some(format!("join {invitation}"))
}

#[test]
fn a_cluster_takes_one_command_on_each_machine() -> Result<()> {
    let cluster = fresh_machines(4)?;
    // The machine that creates the cluster must be one of its nodes, and machine 2 is n2.
    refused(&mut cman(&cluster, 2, "init alpha n1 n3")?, EXIT_ERROR, &["is not among the nodes"])?;
    refused(&mut cman(&cluster, 2, "init alpha n1 n3 --name n1")?, EXIT_ERROR, &["cannot be n1"])?;

    // `init` prints the command with which each of the other machines joins.
    let lines = done(&cluster, 2, "init alpha n1 n2 n3")?;
    let lines: Vec<&str> = lines.lines().collect();
    let ["On n1:", first, "On n3:", third] = lines[..] else { anyhow::bail!("{lines:?}") };
    let join =
        |number, line: &str| done(&cluster, number, &join_arguments(line).unwrap_or_default());
    let joined = join(1, first)?;
    ensure!(
        joined == "n1 has joined alpha. Members: n1, n2. The cluster has quorum.\n",
        "{joined}"
    );
    expect_words(&join(3, third)?, &["Members: n1, n2, n3."])?;

    // A fourth machine is invited later, and removed again.
    let invitation = cluster.lab().directory().join("invitation");
    fs::write(&invitation, done(&cluster, 3, "invite n4 --votes-only")?)?;
    let fourth = cman(&cluster, 4, "join -")?.stdin(File::open(invitation)?).output()?;
    expect_words(&printed(&fourth), &["n4 has joined alpha"])?;
    expect_words(&done(&cluster, 4, "node list")?, &["* n4", "1 (votes only)"])?;
    done(&cluster, 1, "node remove n4 --yes")?;
    cluster.wait_formed(&[1, 2, 3], TIMEOUT)?;

    expect_words(&done(&cluster, 3, "stop")?, &["has left the cluster and stopped"])?;
    expect_words(&done(&cluster, 1, "why n3")?, &["n3 left the cluster at", "at its own request"])?;
    expect_words(&done(&cluster, 3, "start --quorum --timeout 60")?, &["quorate"])
}

#[test]
fn a_join_behind_a_firewall_names_the_ports() -> Result<()> {
    let cluster = fresh_machines(2)?;
    let started: Value = serde_json::from_str(&done(&cluster, 1, "init alpha n1 n2 --json")?)?;
    let line = started["invitations"][0]["line"].as_str().context("no line")?;
    let rules = "add table inet f; add chain inet f c { type filter hook input priority 0; }; \
                 add rule inet f c udp dport 5404-5405 drop";
    ensure!(cluster.lab().command(2, "nft").arg(rules).status()?.success(), "no firewall");

    let words = ["Waiting for another node; not there: n1", "UDP ports 5404 and 5405"];
    refused(&mut cman(&cluster, 2, &format!("join {line} --timeout 8"))?, EXIT_TIMED_OUT, &words)?;
    Ok(())
}

/// An Ansible playbook applies a file on all nodes at once, and later again, after a key rotation
/// has raised the version. Only the first application may change the configuration.
#[test]
fn the_same_file_changes_the_cluster_once() -> Result<()> {
    let cluster = &WatchedCluster::new(&Scale::short(), 3)?.cluster;
    let wanted = cluster.lab().directory().join("wanted.conf");
    fs::write(&wanted, Scale::short().conf(3).token(1500).to_xml())?;
    let line = format!("config apply {} --json", wanted.display());
    // Applies the file on a node, and returns whether that has changed the configuration.
    let apply = |number| -> Result<bool> {
        Ok(serde_json::from_str::<Value>(&done(cluster, number, &line)?)?["changed"] == true)
    };
    let version_and_token = || done(cluster, 2, "config get /cluster/@config_version //@token");

    // All nodes apply the file at once, and the version rises only from 1 to 2.
    let running =
        [1, 2, 3].map(|number| Ok(cman(cluster, number, &line)?.stdout(Stdio::piped()).spawn()?));
    for child in running.into_iter().collect::<Result<Vec<Child>>>()? {
        let output = child.wait_with_output()?;
        ensure!(output.status.success(), "{}", printed(&output));
    }
    ensure!(version_and_token()? == "2\n1500\n", "{}", version_and_token()?);

    expect_words(&done(cluster, 1, "key rotate")?, &["All members use a new key"])?;
    ensure!(!apply(1)? && !apply(2)? && !apply(3)?, "the file was applied again");
    ensure!(version_and_token()? == "3\n1500\n", "{}", version_and_token()?);
    Ok(())
}

#[test]
fn the_last_node_continues_on_request_and_the_log_follows() -> Result<()> {
    let mut cluster = WatchedCluster::new(&Scale::short(), 3)?.cluster;
    let log = cluster.lab().directory().join("followed");
    let _log = Helper(cman(&cluster, 1, "log --follow")?.stdout(File::create(&log)?).spawn()?);
    let has = |words: &'static str| {
        let log = log.clone();
        move |_: &Cluster| Ok(fs::read_to_string(&log)?.contains(words))
    };
    cluster.wait_until("the past events", TIMEOUT, has("quorum"))?;

    cluster.kill_together(&[2, 3])?;
    cluster.wait_until("the new events", TIMEOUT, has("n1: n3 left"))?;
    cluster.wait_until("the new events", TIMEOUT, has("n1: n2 left"))?;

    // Without quorum, node 1 continues only after the operator confirms that the others are off.
    refused(
        &mut cman(&cluster, 1, "fence confirm n2 --yes")?,
        EXIT_ERROR,
        &["no quorum", "--force"],
    )?;
    refused(
        &mut cman(&cluster, 1, "quorum expect 1")?,
        EXIT_ERROR,
        &["powered off: n2, n3", "--yes"],
    )?;
    done(&cluster, 1, "quorum expect 1 --yes")?;
    done(&cluster, 1, "wait --quorum --timeout 30")?;
    expect_words(&done(&cluster, 1, "fence confirm n2 --yes")?, &["you confirmed that n2 is off"])
}

#[test]
fn a_device_that_reports_a_member_as_off_fails_its_test() -> Result<()> {
    let cluster = &WatchedCluster::new(&Scale::short(), 3)?.cluster;
    let agent = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../bins/cman/tests/agent.sh");
    symlink(agent, cluster.lab().directory().join("fence_power"))?;
    let add = "fence add n2 fence_power log=/dev/null";
    // The test agent exits with `answer` when it is asked for the status, and 2 means "off".
    refused(
        &mut cman(cluster, 1, &format!("{add} answer=2"))?,
        EXIT_ERROR,
        &["reports n2 as off"],
    )?;
    expect_words(&done(cluster, 1, add)?, &["The fence devices of n2 work."])?;
    cluster.wait_until("the method is on n3", TIMEOUT, |cluster| {
        Ok(done(cluster, 3, "fence list")?.contains("power-n2 (fence_power log=/dev/null)"))
    })?;
    expect_words(&done(cluster, 3, "fence test")?, &["n2: power-n2 (fence_power): on"])
}

/// A node that only votes fences nobody. If the password of a fence device is in an `options_file`
/// on the other nodes, the voter does not receive it, and does not complain about that (FR-12).
#[test]
fn a_node_that_only_votes_needs_no_password() -> Result<()> {
    let mut cluster = WatchedCluster::new(&Scale::short(), 3)?.cluster;
    let directory = cluster.lab().directory().to_owned();
    let agent = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../bins/cman/tests/agent.sh");
    symlink(agent, directory.join("fence_power"))?;
    // Make n3 a node that only votes, with `sed` as the editor.
    let mut edit = cman(&cluster, 1, "config edit")?;
    bounded(edit.env("VISUAL", r#"sed -i 's/nodeid="3"/& votes_only="1"/'"#), TIMEOUT)?;

    // A password in the configuration causes a warning.
    let add = |options| cman(&cluster, 1, &format!("fence add n2 fence_power {options}"));
    let with_password = bounded(&mut add("log=/dev/null password=old".to_owned())?, TIMEOUT)?;
    expect_words(&printed(&with_password), &["n3 only votes, but receives", "options_file"])?;

    // Move the password into a file. The agent writes the options that it receives to `log`.
    let [options, log, voter_errors] = ["options", "log", "voter"].map(|name| directory.join(name));
    fs::write(&options, format!("password=hush\nlog={}", log.display()))?;
    bounded(&mut add(format!("options_file={}", options.display()))?, TIMEOUT)?;
    let has_change = |cluster: &_| Ok(done(cluster, 3, "config show")?.contains("options_file"));
    cluster.wait_until("n3 has the change", TIMEOUT, has_change)?;

    // Node 1 fences node 2 with the password from the file.
    let mut voter = cman(&cluster, 3, "fence automatic")?;
    let _voter = Helper(voter.stderr(File::create(&voter_errors)?).spawn()?);
    let _worker = Helper(cman(&cluster, 1, "fence automatic")?.spawn()?);
    cluster.kill_together(&[2])?;
    let is_fenced = |_: &_| Ok(fs::read_to_string(&log)?.contains("usual password=hush"));
    cluster.wait_until("n2 is fenced", TIMEOUT, is_fenced)?;
    ensure!(fs::read(&voter_errors)?.is_empty());
    ensure!(!done(&cluster, 3, "config show")?.contains("hush"));
    Ok(())
}

/// Starts a node's *guard*, the program that lets the watchdog reset a machine without quorum. The
/// watchdog is a regular file, on which `strace` makes every `ioctl` succeed.
pub(crate) fn guard(node: &Node, watchdog: &Path) -> Result<Helper> {
    let mut command = Command::new("strace");
    command.args(["-D", "-o", "/dev/null", "-e", "inject=ioctl:retval=0", "-P"]).arg(watchdog);
    command.arg(node.program("cman-guard")).arg("--state-dir").arg(node.state_dir());
    command.env("CMAN_CONFIG", node.config()).env("CMAN_RUN_DIR", node.run_dir());
    Ok(Helper(command.process_group(0).spawn()?))
}

#[test]
fn the_watchdog_is_set_up_with_one_command_that_names_missing_guards() -> Result<()> {
    let cluster = &WatchedCluster::of(&Conf::new(3))?.cluster;
    let watchdog = cluster.lab().directory().join("watchdog");
    fs::write(&watchdog, "")?;
    symlink(cluster.node(1)?.program("cman-guard"), watchdog.with_file_name("fence_cman"))?;

    // No guard runs yet, so the command changes the configuration, but then fails.
    let line = format!(
        "fence watchdog /no/program --risk-data-loss --yes --device {}",
        watchdog.display()
    );
    let words = ["is in force", "The guard of n3 holds no watchdog"];
    refused(&mut cman(cluster, 1, &format!("{line} --timeout 1"))?, EXIT_ERROR, &words)?;
    cluster.wait_until("all files have the guard", TIMEOUT, |cluster| {
        Ok(cluster.nodes().all(|node| {
            fs::read_to_string(node.config()).is_ok_and(|text| text.contains("<guard"))
        }))
    })?;

    // With the guards running, the same command succeeds.
    let _guards = cluster.nodes().map(|node| guard(node, &watchdog)).collect::<Result<Vec<_>>>()?;
    let words = ["n2: guard (fence_cman): on", "The watchdogs of n1, n2, n3 are armed."];
    expect_words(&done(cluster, 2, &format!("{line} --timeout 50"))?, &words)?;

    done(cluster, 2, "fence watchdog --off --yes")?;
    ensure!(!done(cluster, 2, "config show")?.contains("guard"), "something of the guard is left");
    Ok(())
}
