//! Programs with the old library that need each other, on several nodes.

use super::*;
use anyhow::ensure;
use cman_e2e::{attempt::bounded, timeout::TIMEOUT};
use std::{thread::sleep, time::Duration};

fn data(node: i32, port: i32, payload: &[u8]) -> Vec<u8> {
    [&ints(&[node, port])[..], payload].concat()
}

fn received_data(node: i32, port: i32, payload: &[u8]) -> Notice {
    Notice::Data { node, port, payload: payload.to_vec() }
}

fn barrier(what: u8, name: &str, flags: i32, argument: i64) -> Vec<u8> {
    let mut body = [vec![what], name.as_bytes().to_vec()].concat();
    body.resize(36, 0);
    body.extend(flags.to_ne_bytes());
    body.extend(argument.to_ne_bytes());
    body
}

#[test]
fn data_goes_both_ways_and_ports_are_noticed() -> Result<()> {
    let cluster = formed(2)?;
    let mut one = OldClient::open(cluster.node(1)?, SocketKind::Client)?;
    ensure!(one.status(0x101, &ints(&[11]))? == 0);
    one.wait_for(&Notice::Event { reason: 2, argument: 1 })?;
    let mut two = OldClient::open(cluster.node(2)?, SocketKind::Client)?;
    ensure!(two.status(0x101, &ints(&[11]))? == 0);
    one.wait_for(&Notice::Event { reason: 2, argument: 2 })?;

    one.send_command(0x100, &data(2, 11, b"to one"))?;
    two.wait_for(&received_data(1, 11, b"to one"))?;
    // To all nodes, from the own port to the same port: the sender receives it, too.
    let longest = vec![7; 1492];
    two.send_command(0x100, &data(0, 0, &longest))?;
    one.wait_for(&received_data(2, 11, &longest))?;
    two.wait_for(&received_data(2, 11, &longest))?;
    // Another program cannot bind the port, and messages that are too long reach no node.
    let mut three = OldClient::open(cluster.node(2)?, SocketKind::Client)?;
    ensure!(three.status(0x101, &ints(&[11]))? == -98);
    three.send_command(0x100, &data(0, 11, &[0; 1493]))?;
    three.send_command(0x100, &data(0, 11, b"without a port"))?;
    ensure!(one.next()? == received_data(2, 0, b"without a port"));
    // Messages sent before the end arrive before it.
    two.send_command(0x100, &data(0, 11, b"bye"))?;
    drop(two);
    ensure!(one.next()? == received_data(2, 11, b"bye"));
    ensure!(one.next()? == Notice::Event { reason: 0, argument: 2 });
    Ok(())
}

#[test]
fn views_and_lost_nodes_are_reported() -> Result<()> {
    let mut cluster = formed(3)?;
    let mut client = OldClient::open(cluster.node(1)?, SocketKind::Client)?;
    ensure!(client.status(0xc0, &[])? == 0 && client.status(0x1, &[])? == 0);
    cluster.kill_together(&[3])?;
    client.wait_for(&Notice::View([vec![1, 2], vec![3], vec![]]))?;
    client.wait_for(&Notice::Event { reason: 1, argument: 1 })?;
    ensure!(client.status(0xc1, &[])? == 0 && client.status(0x2, &[])? == 0);
    cluster.node_mut(3)?.start()?;
    cluster.wait_formed(&[1, 2, 3], TIMEOUT)?;
    ensure!(client.status(0xc0, &[])? == 0);
    cluster.kill_together(&[3])?;
    client.wait_for(&Notice::View([vec![1, 2], vec![3], vec![]]))
}

#[test]
fn client_at_a_barrier_can_send() -> Result<()> {
    let cluster = formed(2)?;
    let mut one = OldClient::open(cluster.node(1)?, SocketKind::Client)?;
    let mut two = OldClient::open(cluster.node(2)?, SocketKind::Client)?;
    ensure!(two.status(0x101, &ints(&[11]))? == 0);
    for client in [&mut one, &mut two] {
        ensure!(client.status(0xa0, &barrier(1, "gate", 0, 2))? == 0);
    }
    one.send_command(0xa0, &barrier(4, "gate", 0, 0))?;
    one.send_command(0x100, &data(0, 11, b"I am here"))?;
    two.wait_for(&received_data(1, 0, b"I am here"))?;
    ensure!(two.status(0xa0, &barrier(4, "gate", 0, 0))? == 0);
    ensure!(one.answer(0xa0)? == (0, vec![]));
    ensure!(one.status(0xa0, &barrier(3, "gate", 0, 0))? == 0);
    ensure!(one.status(0xa0, &barrier(3, "gate", 0, 0))? == -2);
    Ok(())
}

#[test]
fn programs_object_to_a_shutdown_or_agree() -> Result<()> {
    let mut cluster = formed(1)?;
    let notice = Notice::Event { reason: 3, argument: 0 };
    let mut client = OldClient::open(cluster.node(1)?, SocketKind::Client)?;
    ensure!(client.status(0x1, &[])? == 0);
    let mut admin = OldClient::open(cluster.node(1)?, SocketKind::Admin)?;
    for (agree, status) in [(0, -16), (1, 0)] {
        admin.send_command(0x8000_00bb, &ints(&[0]))?;
        client.wait_for(&notice)?;
        client.send_command(0xbc, &ints(&[agree]))?;
        ensure!(admin.answer(0x8000_00bb)?.0 == status);
    }
    cluster.node_mut(1)?.wait_exit(TIMEOUT)?;
    client.wait_for_the_end()?;
    // CL-11: the program is named by its name.
    let log = std::fs::read_to_string(cluster.node(1)?.log_file())?;
    ensure!(log.contains("with an old libcman objects"), "{log}");
    Ok(())
}

/// CL-12: programs and scripts check for the sockets to find out whether the daemon runs.
#[test]
fn sockets_are_there_while_the_daemon_answers() -> Result<()> {
    let mut cluster = formed(1)?;
    let sockets = [SocketKind::Client, SocketKind::Admin].map(SocketKind::file);
    let run_dir = cluster.node(1)?.run_dir();
    let there = || sockets.map(|name| run_dir.join(name).exists());
    ensure!(there() == [true, true]);
    // One that was killed leaves them, and the next one answers there.
    cluster.kill_together(&[1])?;
    ensure!(OldClient::open(cluster.node(1)?, SocketKind::Client).is_err());
    cluster.node_mut(1)?.start()?;
    cluster.wait_formed(&[1], TIMEOUT)?;
    ensure!(OldClient::open(cluster.node(1)?, SocketKind::Client)?.status(0xb, &[])? == 1);
    cluster.node_mut(1)?.stop(TIMEOUT)?;
    sleep(Duration::from_millis(10));
    ensure!(there() == [false, false]);
    Ok(())
}

/// CL-12: the daemon of the default run directory, on a machine with a `/run` of its own.
#[test]
fn the_daemon_of_the_machine_is_found_where_the_library_looks() -> Result<()> {
    const SCRIPT: &str = "
        mount -t tmpfs none /run || exit
        \"$@\" &
        trap \"kill -9 $! 2>/dev/null\" EXIT
        tries=0
        until test -S /var/run/cman_admin || test $((tries += 1)) -gt 500; do sleep 0.05; done
        test -S /var/run/cman_client && echo found
        kill $! && wait $!
        test ! -L /var/run/cman_client && test ! -L /var/run/cman_admin && echo gone";
    let cluster = binaries::cluster(&Conf::new(1))?;
    let node = cluster.node(1)?;
    let mut shell = cluster.lab().command(1, "unshare");
    shell.args(["--mount", "sh", "-c", SCRIPT, "sh"]).arg(node.program("cmand"));
    shell.args(["--foreground", "--name", "n1", "--config"]).arg(node.config());
    shell.arg("--state-dir").arg(node.state_dir()).arg("--keyfile").arg(node.keyfile());
    shell.env_remove("CMAN_RUN_DIR");
    let printed = bounded(&mut shell, TIMEOUT)?;
    ensure!(printed.status.success() && printed.stdout == b"found\ngone\n", "{printed:?}");
    Ok(())
}
