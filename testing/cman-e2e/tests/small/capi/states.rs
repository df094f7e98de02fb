//! Tests what `libcman` returns while the cluster is not healthy. Each test brings the cluster into
//! a state, and the C program `capi/libcman/tests/states.c` checks the results of its calls.

use super::*;
use anyhow::ensure;
use cman_client::{
    Socket,
    ipc::{ClassicRequest, Reply, Request},
    split_connection::RequestConnection,
};
use cman_e2e::{command::run, timeout::TIMEOUT};

/// A starting node looks for the others for a part of the token timeout (the time after which a
/// silent node counts as dead) before it forms a view (a member list) alone. The long timeout keeps
/// it in that state.
#[test]
fn queries_before_the_first_view_report_it() -> Result<()> {
    let mut cluster = binaries::cluster(&Conf::new(3).token(20_000))?;
    let program = Program::compile(&cluster, "tests/states", Watched::No)?;
    cluster.node_mut(1)?.start()?;
    cluster.wait_until("answer", TIMEOUT, |cluster| Ok(cluster.node(1)?.status().is_ok()))?;
    program.succeeds(cluster.node(1)?, &["newcomer"], BOUND)?;
    Ok(())
}

/// Nodes are *dirty* if their programs carry state that cannot be merged. After a partition, dirty
/// nodes of the other side are *disallowed*: they may not join.
#[test]
fn disallowed_nodes_are_listed() -> Result<()> {
    let mut cluster = formed_as(&Conf::new(4).token(1000))?;
    let program = Program::compile(&cluster, "tests/states", Watched::No)?;
    for node in cluster.nodes() {
        let admin = RequestConnection::open(&node.run_dir(), Socket::Admin, "state")?;
        let reply = admin.request(Request::Classic(ClassicRequest::SetDirty))?;
        ensure!(reply == Reply::Done, "{reply:?}");
    }

    // The sides have no quorum, so they are told not to wait for their silent members.
    cluster.lab_mut().partition(&[&[1, 2], &[3, 4]])?;
    cluster.remove_silent(&[1, 2], TIMEOUT)?;
    cluster.remove_silent(&[3, 4], TIMEOUT)?;
    cluster.lab_mut().heal()?;
    cluster.wait_until("disallowed nodes", TIMEOUT, |cluster| {
        let nodes = cluster.node(1)?.nodes()?;
        Ok(nodes.iter().filter(|node| node.state == "disallowed").count() == 2)
    })?;

    // The program checks that nodes 3 and 4 are listed as disallowed.
    program.succeeds(cluster.node(1)?, &["apart", "3", "4"], BOUND)?;
    Ok(())
}

/// Node 1 learns that node 3 has joined, but receives no messages, and so does not know which
/// message ports are bound there.
#[test]
fn ports_of_a_new_member_are_unknown_at_first() -> Result<()> {
    let conf = Conf::new(3);
    let mut cluster = binaries::cluster(&conf)?;
    let program = Program::compile(&cluster, "tests/states", Watched::No)?;
    for number in [1, 2] {
        cluster.node_mut(number)?.start()?;
    }
    cluster.wait_formed(&[1, 2], TIMEOUT)?;

    // Drop the messages that arrive at node 1's data port. Node 3 is admitted only if the probes of
    // that port pass, so small datagrams, and those of exactly 1400 bytes, are let through.
    // `udp length` includes 8 bytes of header.
    let rules = "table inet deaf { chain input { type filter hook input priority 0; \
                 udp dport 5404 udp length > 110 udp length != 1408 drop; }; }";
    let namespace = cluster.lab().namespace(1);
    run("ip", &["netns", "exec", &namespace, "nft", rules])?;

    cluster.node_mut(3)?.start()?;
    cluster.wait_until("view of three", TIMEOUT, |cluster| {
        Ok(cluster.node(1)?.status()?.view.is_some_and(|view| view.members.len() == 3))
    })?;
    // The program asks whether node 3 has bound port 21, and expects `EBUSY`.
    program.succeeds(cluster.node(1)?, &["behind", "3", "21"], BOUND)?;
    Ok(())
}
