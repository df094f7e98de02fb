//! Tests how the daemon starts when its configuration, key, host names, directories or arguments
//! are wrong. It must print a clear error, exit with code 1, and leave nothing behind.
//!
//! `refused` and `refused_start` check the exit code, and that the output contains the given words.
//! Words such as `CM0001` are the codes of configuration errors.

use anyhow::{Context, Result, ensure};
use cman_e2e::{
    attempt::{bounded, expect_words, printed, refused, refused_start},
    binaries,
    cluster::Cluster,
    conf::Conf,
    lab::Lab,
};
use std::{
    fs,
    io::Write,
    os::unix::{
        fs::{PermissionsExt, symlink},
        net::UnixListener,
    },
    path::Path,
    process::Command,
    time::Duration,
};

/// How long a start may take to fail when there is nothing to wait for.
const REFUSAL_TIME_MAX: Duration = Duration::from_secs(10);

/// How long the daemon may keep trying to resolve its own name.
const RESOLVE_TIME_MAX: Duration = Duration::from_secs(45);

/// The exit code of a refusal.
const FAILED: i32 = 1;

/// A short time after which a silent node counts as dead, so that a cluster forms quickly.
const TOKEN_MS: u64 = 500;

/// A lone node that would start if nothing were wrong.
fn lone_node() -> Result<Cluster> {
    binaries::cluster(&Conf::new(1).token(TOKEN_MS))
}

/// Checks that the daemon refuses this configuration with these words, and returns its output.
fn refused_config(cluster: &mut Cluster, text: &[u8], words: &[&str]) -> Result<String> {
    let node = cluster.node_mut(1)?;
    fs::write(node.config(), text)?;
    refused_start(node, words, REFUSAL_TIME_MAX)
}

#[test]
fn unusable_configurations_are_refused() -> Result<()> {
    let mut cluster = lone_node()?;
    let good = fs::read_to_string(cluster.node(1)?.config())?;
    let path = cluster.node(1)?.config();
    let file_name = path.to_str().context("not UTF-8")?;

    // The file is empty, is not XML, is binary, or has the wrong root element.
    refused_config(&mut cluster, b"", &["CM0001", "empty", file_name])?;
    refused_config(&mut cluster, b" \n\t\n", &["empty"])?;
    refused_config(
        &mut cluster,
        b"<cluster name=\"a\" config_version=\"1\"",
        &["CM0004", file_name],
    )?;
    refused_config(&mut cluster, b"just a sentence", &["CM0004"])?;
    refused_config(&mut cluster, b"\x7fELF\x02\x01\x01\x00\xff\xfe\x00\x80", &["CM0003"])?;
    refused_config(
        &mut cluster,
        b"<?xml version=\"1.0\"?>\n<html/>\n",
        &["CM0006", "html", "cluster"],
    )?;

    // These files would exhaust memory or the stack.
    let entities = b"<!DOCTYPE c [<!ENTITY a \"aaaa\"><!ENTITY b \"&a;&a;\">]><cluster/>";
    refused_config(&mut cluster, entities, &["CM0005"])?;
    let mut huge = good.clone().into_bytes();
    huge.resize(64 << 20, b' ');
    refused_config(&mut cluster, &huge, &["CM0002"])?;
    let deep = "<a>".repeat(500_000);
    refused_config(&mut cluster, deep.as_bytes(), &[file_name])?;

    // The failed starts have left nothing behind that would hinder a good one.
    fs::write(&path, &good)?;
    cluster.node_mut(1)?.start()?;
    cluster.wait_formed(&[1], REFUSAL_TIME_MAX)?;
    Ok(())
}

#[test]
fn all_problems_of_a_file_are_reported_together() -> Result<()> {
    let mut cluster = lone_node()?;
    let text = "<?xml version=\"1.0\"?>\n\
        <cluster name=\"\" config_version=\"zero\">\n\
        <clusternodes>\n\
        <clusternode name=\"n1\" nodeid=\"1\" votes=\"many\"/>\n\
        <clusternode name=\"n2\" nodeid=\"1\"/>\n\
        <clusternode name=\"n3\"/>\n\
        </clusternodes>\n\
        <totem token=\"5\"/>\n\
        </cluster>\n";
    // Line 2 has an empty name and a version that is no number, line 4 votes that are no number,
    // line 5 a duplicate id, line 6 no id, and line 8 a timeout that is too short.
    let codes = ["CM0204", "CM0201", "CM0301", "CM0104", "CM0202"];
    let printed = refused_config(&mut cluster, text.as_bytes(), &codes)?;
    for place in [":2:", ":4:", ":5:", ":6:", ":8:"] {
        ensure!(printed.contains(place), "no line number {place} in\n{printed}");
    }
    expect_words(&printed, &["\"many\"", "\"5\"", "zero"])
}

#[test]
fn missing_or_unusable_files_are_refused() -> Result<()> {
    let mut cluster = lone_node()?;
    let node = cluster.node_mut(1)?;
    let config = node.config();
    let key = node.keyfile();
    let good = fs::read(&config)?;
    let secret = fs::read(&key)?;

    // The configuration is missing, a directory, or a link to itself.
    fs::remove_file(&config)?;
    refused_start(node, &["cluster.conf", "no such file", "--config"], REFUSAL_TIME_MAX)?;
    fs::create_dir(&config)?;
    refused_start(node, &["cluster.conf", "directory"], REFUSAL_TIME_MAX)?;
    fs::remove_dir(&config)?;
    symlink(&config, &config)?;
    refused_start(node, &["cluster.conf"], REFUSAL_TIME_MAX)?;
    fs::remove_file(&config)?;
    fs::write(&config, good)?;

    // The key is missing, damaged, or readable by others.
    fs::remove_file(&key)?;
    refused_start(node, &["cman.key", "cman key create"], REFUSAL_TIME_MAX)?;
    for content in [&b""[..], b"cman-key-1 1234\n", b"\xff\x00\xff\x00", &[b'a'; 1 << 20]] {
        write_private(&key, content)?;
        let printed = refused_start(node, &["cman.key"], REFUSAL_TIME_MAX)?;
        ensure!(!printed.contains("1234"), "it shows the key:\n{printed}");
    }
    write_private(&key, &secret)?;
    fs::set_permissions(&key, fs::Permissions::from_mode(0o644))?;
    refused_start(node, &["cman.key", "chmod 600"], REFUSAL_TIME_MAX)?;
    Ok(())
}

fn write_private(path: &Path, content: &[u8]) -> Result<()> {
    fs::write(path, content)?;
    Ok(fs::set_permissions(path, fs::Permissions::from_mode(0o600))?)
}

#[test]
fn unusual_content_is_a_warning_with_a_suggestion() -> Result<()> {
    let mut cluster = lone_node()?;
    let node = cluster.node_mut(1)?;
    let good = fs::read_to_string(node.config())?;
    let strange = good
        .replace("</cluster>", "<rm/><clusternods/></cluster>")
        .replace("nodeid=\"1\"", "nodeid=\"1\" vote=\"1\"");
    node.configure_text(&strange)?;
    node.start()?;
    cluster.wait_formed(&[1], REFUSAL_TIME_MAX)?;
    let log = cluster.node(1)?.log();
    expect_words(&log, &["CM0101", "clusternods", "clusternodes", "CM0102", "`vote`", "`votes`"])
}

#[test]
fn a_wrong_own_address_is_refused_and_an_unresolved_peer_is_a_warning() -> Result<()> {
    let mut cluster = binaries::cluster(&Conf::new(2).token(TOKEN_MS))?;
    let one = Lab::address(1);
    let two = Lab::address(2);

    // The node's own name resolves to a loopback address, as Debian's installer sets it up.
    cluster.lab().write_hosts(1, &format!("127.0.0.1 localhost\n127.0.1.1 n1\n{two} n2\n"))?;
    let loopback = ["n1", "127.0.1.1", "loopback", "/etc/hosts"];
    refused_start(cluster.node_mut(1)?, &loopback, REFUSAL_TIME_MAX)?;

    // Its name resolves to an address that none of its interfaces has.
    cluster.lab().write_hosts(1, &format!("127.0.0.1 localhost\n10.77.0.99 n1\n{two} n2\n"))?;
    refused_start(cluster.node_mut(1)?, &["n1", "10.77.0.99", "interface"], RESOLVE_TIME_MAX)?;

    // A peer that does not resolve causes a warning. Its address is learnt from its datagrams.
    cluster.lab().write_hosts(1, &format!("127.0.0.1 localhost\n{one} n1\n"))?;
    cluster.node_mut(1)?.start()?;
    cluster.node_mut(2)?.start()?;
    cluster.wait_formed(&[1, 2], Duration::from_secs(20))?;
    expect_words(&cluster.node(1)?.log(), &["n2", "resolve"])
}

#[test]
fn the_daemon_waits_a_limited_time_for_its_own_name_to_resolve() -> Result<()> {
    let mut cluster = lone_node()?;
    cluster.lab().write_hosts(1, "127.0.0.1 localhost\n")?;
    refused_start(cluster.node_mut(1)?, &["n1", "resolve", "/etc/hosts"], RESOLVE_TIME_MAX)?;

    // The name may become known later, because the machine may still be booting.
    let node = cluster.node_mut(1)?;
    fs::write(node.log_file(), "")?;
    node.start()?;
    cluster.wait_until("waiting", REFUSAL_TIME_MAX, |cluster| {
        Ok(cluster.node(1)?.log().contains("trying again"))
    })?;
    let node = cluster.node_mut(1)?;
    ensure!(node.is_running(), "it did not wait for its name:\n{}", node.log());

    let address = Lab::address(1);
    // `ip netns exec` has bound the file itself over /etc/hosts, so it is changed in place.
    let hosts = Path::new("/etc/netns").join(cluster.lab().namespace(1)).join("hosts");
    fs::File::options()
        .append(true)
        .open(hosts)?
        .write_all(format!("{address} n1\n").as_bytes())?;
    cluster.wait_formed(&[1], REFUSAL_TIME_MAX)?;
    Ok(())
}

#[test]
fn a_second_daemon_cannot_use_the_directories_or_port_of_the_first() -> Result<()> {
    let mut cluster = lone_node()?;
    cluster.node_mut(1)?.start()?;
    cluster.wait_formed(&[1], REFUSAL_TIME_MAX)?;

    let programs = binaries::programs()?;
    let run = cluster.node(1)?.run_dir();
    let other = cluster.lab().directory().join("other");
    let second = |run_dir: &Path, state_dir: &Path| -> Result<Command> {
        let node = cluster.node(1)?;
        let mut command = cluster.lab().command(1, &programs.cmand);
        command.args(["--foreground", "--name", "n1", "--config"]).arg(node.config());
        command.arg("--keyfile").arg(node.keyfile());
        command.arg("--run-dir").arg(run_dir).arg("--state-dir").arg(state_dir);
        Ok(command)
    };

    // The second daemon shares the run directory, then the state directory, then only the port.
    refused(&mut second(&run, &other.join("state"))?, FAILED, &[run.to_str().context("UTF-8")?])?;
    refused(&mut second(&other.join("run"), &cluster.node(1)?.state_dir())?, FAILED, &["state"])?;
    // 5405 is the default UDP port.
    let port = ["5405", "in use"];
    refused(&mut second(&other.join("run"), &other.join("state"))?, FAILED, &port)?;
    cman_e2e::attempt::expect_nothing_left(&other.join("run"))?;

    // The first daemon is unaffected.
    let status = cluster.node(1)?.status()?;
    ensure!(status.is_formed(&[1]), "the first daemon suffered: {:?}", status.raw);
    Ok(())
}

#[test]
fn stale_sockets_are_replaced_but_other_files_are_not() -> Result<()> {
    let mut cluster = lone_node()?;
    let node = cluster.node_mut(1)?;
    let socket = node.run_dir().join("cman.sock");

    // A socket without a daemon: the tool reports that, and a new daemon replaces it.
    drop(UnixListener::bind(&socket)?);
    refused(node.tool_command().arg("status"), FAILED, &["not running", "cman_tool join"])?;
    node.start()?;
    cluster.wait_formed(&[1], REFUSAL_TIME_MAX)?;

    // A killed daemon leaves its socket behind.
    cluster.node_mut(1)?.kill()?;
    ensure!(fs::exists(&socket)?, "kill -9 left no socket: this tests nothing");
    refused(cluster.node(1)?.tool_command().arg("status"), FAILED, &["not running"])?;
    cluster.node_mut(1)?.start()?;
    cluster.wait_formed(&[1], REFUSAL_TIME_MAX)?;
    cluster.node_mut(1)?.stop(REFUSAL_TIME_MAX)?;

    // The daemon must not remove a file that is not a socket.
    let node = cluster.node_mut(1)?;
    fs::write(&socket, "precious")?;
    fs::write(node.log_file(), "")?;
    node.start()?;
    let status = node.wait_exit(REFUSAL_TIME_MAX)?;
    ensure!(status.code() == Some(1), "it ended with {status}: {}", node.log());
    expect_words(&node.log(), &["cman.sock"])?;
    Ok(())
}

/// Prepares a command that runs a program on node 1 as `nobody`, without any capabilities.
fn as_unprivileged_user(lab: &Lab, program: &Path) -> Command {
    let mut command = lab.command(1, "setpriv");
    command.args(["--reuid=65534", "--regid=65534", "--clear-groups", "--no-new-privs"]);
    command.arg("--inh-caps=-all").arg("--bounding-set=-all").arg(program);
    command
}

/// A daemon that is not run by root starts only once it owns its key and its directories.
#[test]
fn no_permission() -> Result<()> {
    let cluster = lone_node()?;
    let programs = binaries::programs()?;
    let programs = reachable_copies(&cluster, &programs)?;
    let node = cluster.node(1)?;
    let daemon = |run_dir: &Path, state_dir: &Path| {
        let mut command = as_unprivileged_user(cluster.lab(), &programs.cmand);
        command.args(["--foreground", "--name", "n1", "--config"]).arg(node.config());
        command.arg("--keyfile").arg(node.keyfile());
        command.arg("--run-dir").arg(run_dir).arg("--state-dir").arg(state_dir);
        command
    };

    // The key is for root only.
    refused(&mut daemon(&node.run_dir(), &node.state_dir()), FAILED, &["cman.key", "permission"])?;
    give_to_unprivileged_user(&node.keyfile())?;

    // The directories belong to root.
    let printed =
        refused(&mut daemon(&node.run_dir(), &node.state_dir()), FAILED, &["permission"])?;
    ensure!(
        printed.contains("run") || printed.contains("state"),
        "it does not say where:\n{printed}"
    );
    give_to_unprivileged_user(&node.state_dir())?;
    give_to_unprivileged_user(&node.run_dir())?;
    cman_e2e::attempt::expect_nothing_left(&node.run_dir())?;

    // With directories and a key of its own it runs, and warns that it can neither raise its
    // priority nor lock its memory.
    let mut command = daemon(&node.run_dir(), &node.state_dir());
    let log = fs::File::create(node.log_file())?;
    command.stderr(log.try_clone()?).stdout(log);
    let mut child = command.spawn()?;
    let formed = cluster.wait_formed(&[1], REFUSAL_TIME_MAX);
    let warned = expect_words(&cluster.node(1)?.log(), &["priority", "lock"]);
    // Another user may not stop the daemon.
    let setpriv = Path::new("/usr/bin/setpriv");
    let mut tool = cluster.lab().command(1, setpriv);
    tool.args(["--reuid=65533", "--regid=65533", "--clear-groups"]).arg(&programs.cman_tool);
    tool.arg("--run-dir").arg(cluster.node(1)?.run_dir()).arg("leave");
    let forbidden = refused(&mut tool, FAILED, &["permitted"]);

    // Results are checked only after the daemon is killed, so that a failure leaves no process.
    child.kill()?;
    child.wait()?;
    formed?;
    warned?;
    forbidden?;
    Ok(())
}

/// Copies the programs into a directory where every user may run them.
fn reachable_copies(
    cluster: &Cluster,
    programs: &cman_e2e::node::Programs,
) -> Result<cman_e2e::node::Programs> {
    let directory = cluster.lab().directory().join("bin");
    fs::create_dir_all(&directory)?;
    fs::copy(&programs.cmand, directory.join("cmand"))?;
    fs::copy(&programs.cman_tool, directory.join("cman_tool"))?;
    cman_e2e::node::Programs::in_directory(&directory)
}

fn give_to_unprivileged_user(path: &Path) -> Result<()> {
    Ok(std::os::unix::fs::chown(path, Some(65534), Some(65534))?)
}

#[test]
fn wrong_arguments_are_refused() -> Result<()> {
    let cluster = lone_node()?;
    let programs = binaries::programs()?;
    for arguments in [&["--nonsense"][..], &["--log-level", "loud"], &["stray"], &["--run-dir"]] {
        let mut command = cluster.lab().command(1, &programs.cmand);
        refused(command.args(arguments), FAILED, &[])?;
    }
    let mut command = cluster.lab().command(1, &programs.cmand);
    command.args(["--foreground", "--name", "n9", "--config"]).arg(cluster.node(1)?.config());
    refused(&mut command, FAILED, &["n9", "n1", "--name"])?;
    let help = bounded(cluster.lab().command(1, &programs.cmand).arg("--help"), REFUSAL_TIME_MAX)?;
    ensure!(help.status.success(), "--help failed: {}", printed(&help));
    Ok(())
}
