//! Tests how programs with the original `libcman` work together through real daemons, and how they
//! find the daemon's sockets.
//!
//! A client binds a *port* to receive the data messages that are sent to that number. A *barrier*
//! makes clients wait until a given number of them have arrived. A status of 0 means success.

use super::*;
use anyhow::ensure;
use cman_e2e::{attempt::bounded, timeout::TIMEOUT};
use std::{thread::sleep, time::Duration};

const PORT: i32 = 11;
/// In a data message, these stand for every node, and for the port that the sender has bound.
const ALL_NODES: i32 = 0;
const OWN_PORT: i32 = 0;
const PAYLOAD_MAX: usize = 1492;

// The operations on a barrier.
const REGISTER: u8 = 1;
const DELETE: u8 = 3;
const WAIT: u8 = 4;

/// Builds the body of a data message to this node and port.
fn data(node: i32, port: i32, payload: &[u8]) -> Vec<u8> {
    [&ints(&[node, port])[..], payload].concat()
}

fn received_data(node: i32, port: i32, payload: &[u8]) -> Notice {
    Notice::Data { node, port, payload: payload.to_vec() }
}

/// Builds the body of an operation on the barrier `gate`. For `REGISTER`, the argument is the
/// number of clients to wait for.
fn barrier(operation: u8, argument: i64) -> Vec<u8> {
    const ARGUMENT_OFFSET: usize = 40;
    let mut body = [&[operation][..], b"gate"].concat();
    // This pads the name, and leaves the flags at 0.
    body.resize(ARGUMENT_OFFSET, 0);
    body.extend(argument.to_ne_bytes());
    body
}

#[test]
fn data_goes_both_ways_and_ports_are_noticed() -> Result<()> {
    let cluster = formed(2)?;

    // A client is told of each node that binds its port.
    let mut one = OldClient::open(cluster.node(1)?, SocketKind::Client)?;
    ensure!(one.status(command::BIND, &ints(&[PORT]))? == 0);
    one.wait_for(&Notice::Event { reason: reason::PORT_OPENED, argument: 1 })?;
    let mut two = OldClient::open(cluster.node(2)?, SocketKind::Client)?;
    ensure!(two.status(command::BIND, &ints(&[PORT]))? == 0);
    one.wait_for(&Notice::Event { reason: reason::PORT_OPENED, argument: 2 })?;

    one.send_command(command::SEND_DATA, &data(2, PORT, b"to one"))?;
    two.wait_for(&received_data(1, PORT, b"to one"))?;

    // A message to all nodes also reaches its sender.
    let longest = vec![7; PAYLOAD_MAX];
    two.send_command(command::SEND_DATA, &data(ALL_NODES, OWN_PORT, &longest))?;
    one.wait_for(&received_data(2, PORT, &longest))?;
    two.wait_for(&received_data(2, PORT, &longest))?;

    // A second client cannot bind the same port. Its overlong message is dropped, and its next one
    // arrives with 0 as the sender's port.
    let mut three = OldClient::open(cluster.node(2)?, SocketKind::Client)?;
    ensure!(three.status(command::BIND, &ints(&[PORT]))? == errno::EADDRINUSE);
    three.send_command(command::SEND_DATA, &data(ALL_NODES, PORT, &[0; PAYLOAD_MAX + 1]))?;
    three.send_command(command::SEND_DATA, &data(ALL_NODES, PORT, b"without a port"))?;
    ensure!(one.next()? == received_data(2, 0, b"without a port"));

    // A client's last message arrives before the notification that its port has closed.
    two.send_command(command::SEND_DATA, &data(ALL_NODES, PORT, b"bye"))?;
    drop(two);
    ensure!(one.next()? == received_data(2, PORT, b"bye"));
    ensure!(one.next()? == Notice::Event { reason: reason::PORT_CLOSED, argument: 2 });
    Ok(())
}

/// A `View` lists the members, the nodes that have left, and those that have joined.
#[test]
fn views_and_lost_nodes_are_reported() -> Result<()> {
    let mut cluster = formed(3)?;
    let mut client = OldClient::open(cluster.node(1)?, SocketKind::Client)?;
    ensure!(
        client.status(command::START_VIEWS, &[])? == 0
            && client.status(command::START_EVENTS, &[])? == 0
    );
    cluster.kill_together(&[3])?;
    client.wait_for(&Notice::View([vec![1, 2], vec![3], vec![]]))?;
    // The argument 1 means that the node has quorum.
    client.wait_for(&Notice::Event { reason: reason::STATE_CHANGE, argument: 1 })?;

    // The client turns the notifications off while node 3 returns, and then on again.
    ensure!(
        client.status(command::STOP_VIEWS, &[])? == 0
            && client.status(command::STOP_EVENTS, &[])? == 0
    );
    cluster.node_mut(3)?.start()?;
    cluster.wait_formed(&[1, 2, 3], TIMEOUT)?;
    ensure!(client.status(command::START_VIEWS, &[])? == 0);
    cluster.kill_together(&[3])?;
    client.wait_for(&Notice::View([vec![1, 2], vec![3], vec![]]))
}

#[test]
fn client_at_a_barrier_can_send() -> Result<()> {
    let cluster = formed(2)?;
    let mut one = OldClient::open(cluster.node(1)?, SocketKind::Client)?;
    let mut two = OldClient::open(cluster.node(2)?, SocketKind::Client)?;
    ensure!(two.status(command::BIND, &ints(&[PORT]))? == 0);
    for client in [&mut one, &mut two] {
        ensure!(client.status(command::BARRIER, &barrier(REGISTER, 2))? == 0);
    }

    // The first client sends a message while its wait is still unanswered.
    one.send_command(command::BARRIER, &barrier(WAIT, 0))?;
    one.send_command(command::SEND_DATA, &data(ALL_NODES, PORT, b"I am here"))?;
    two.wait_for(&received_data(1, 0, b"I am here"))?;

    // The second client arrives, which releases both.
    ensure!(two.status(command::BARRIER, &barrier(WAIT, 0))? == 0);
    ensure!(one.answer(command::BARRIER)? == (0, vec![]));

    ensure!(one.status(command::BARRIER, &barrier(DELETE, 0))? == 0);
    ensure!(one.status(command::BARRIER, &barrier(DELETE, 0))? == errno::ENOENT);
    Ok(())
}

#[test]
fn programs_object_to_a_shutdown_or_agree() -> Result<()> {
    let mut cluster = formed(1)?;
    let notice = Notice::Event { reason: reason::TRY_SHUTDOWN, argument: 0 };
    let mut client = OldClient::open(cluster.node(1)?, SocketKind::Client)?;
    ensure!(client.status(command::START_EVENTS, &[])? == 0);
    let mut admin = OldClient::open(cluster.node(1)?, SocketKind::Admin)?;

    // The client objects to the first shutdown, and agrees to the second.
    for (agree, status) in [(0, errno::EBUSY), (1, 0)] {
        admin.send_command(command::SHUTDOWN, &ints(&[0]))?;
        client.wait_for(&notice)?;
        client.send_command(command::SHUTDOWN_REPLY, &ints(&[agree]))?;
        ensure!(admin.answer(command::SHUTDOWN)?.0 == status);
    }
    cluster.node_mut(1)?.wait_exit(TIMEOUT)?;
    client.wait_for_the_end()?;

    // The log says who has objected (CL-11).
    let log = std::fs::read_to_string(cluster.node(1)?.log_file())?;
    ensure!(log.contains("with an old libcman objects"), "{log}");
    Ok(())
}

/// Programs and scripts check for the sockets to find out whether the daemon runs (CL-12).
#[test]
fn sockets_are_there_while_the_daemon_answers() -> Result<()> {
    let mut cluster = formed(1)?;
    let sockets = [SocketKind::Client, SocketKind::Admin].map(SocketKind::file);
    let run_dir = cluster.node(1)?.run_dir();
    let sockets_exist = || sockets.map(|name| run_dir.join(name).exists());
    ensure!(sockets_exist() == [true, true]);

    // A daemon that is killed leaves its sockets behind, and the next one replaces them.
    cluster.kill_together(&[1])?;
    ensure!(OldClient::open(cluster.node(1)?, SocketKind::Client).is_err());
    cluster.node_mut(1)?.start()?;
    cluster.wait_formed(&[1], TIMEOUT)?;
    ensure!(
        OldClient::open(cluster.node(1)?, SocketKind::Client)?.status(command::IS_ACTIVE, &[])?
            == 1
    );

    // A clean stop removes them.
    cluster.node_mut(1)?.stop(TIMEOUT)?;
    sleep(Duration::from_millis(10));
    ensure!(sockets_exist() == [false, false]);
    Ok(())
}

/// The old library has fixed paths in `/var/run`. A daemon with the default run directory must
/// create links there, and remove them when it stops (CL-12). The script runs it with a private
/// `/run`.
#[test]
fn the_daemon_of_the_machine_is_found_where_the_library_looks() -> Result<()> {
    // Starts the daemon from its arguments, waits up to 25 s for the links, and stops it again.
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
