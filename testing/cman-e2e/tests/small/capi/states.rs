//! Results of the C library while the cluster is not healthy.

use super::*;
use anyhow::ensure;
use cman_client::{
    Socket,
    ipc::{ClassicRequest, Reply, Request},
    split_connection::RequestConnection,
};
use cman_e2e::{command::run, timeout::TIMEOUT};

/// A node searches for the others for a part of the token before it continues alone.
#[test]
fn queries_before_the_first_view_report_it() -> Result<()> {
    let mut cluster = binaries::cluster(&Conf::new(3).token(20_000))?;
    let program = Program::compile(&cluster, "tests/states", Watched::No)?;
    cluster.node_mut(1)?.start()?;
    cluster.wait_until("answer", TIMEOUT, |cluster| Ok(cluster.node(1)?.status().is_ok()))?;
    program.succeeds(cluster.node(1)?, &["newcomer"], BOUND).map(drop)
}

#[test]
fn disallowed_nodes_are_listed() -> Result<()> {
    let mut cluster = formed_as(&Conf::new(4).token(1000))?;
    let program = Program::compile(&cluster, "tests/states", Watched::No)?;
    for node in cluster.nodes() {
        let admin = RequestConnection::open(&node.run_dir(), Socket::Admin, "state")?;
        let reply = admin.request(Request::Classic(ClassicRequest::SetDirty))?;
        ensure!(reply == Reply::Done, "{reply:?}");
    }
    cluster.lab_mut().partition(&[&[1, 2], &[3, 4]])?;
    cluster.remove_silent(&[1, 2], TIMEOUT)?;
    cluster.remove_silent(&[3, 4], TIMEOUT)?;
    cluster.lab_mut().heal()?;
    cluster.wait_until("disallowed nodes", TIMEOUT, |cluster| {
        let nodes = cluster.node(1)?.nodes()?;
        Ok(nodes.iter().filter(|node| node.state == "disallowed").count() == 2)
    })?;
    program.succeeds(cluster.node(1)?, &["apart", "3", "4"], BOUND).map(drop)
}

/// The first node receives views, but no messages.
#[test]
fn ports_of_a_new_member_are_unknown_at_first() -> Result<()> {
    let conf = Conf::new(3);
    let mut cluster = binaries::cluster(&conf)?;
    let program = Program::compile(&cluster, "tests/states", Watched::No)?;
    for number in [1, 2] {
        cluster.node_mut(number)?.start()?;
    }
    cluster.wait_formed(&[1, 2], TIMEOUT)?;
    // All but the questions whether messages pass, or the node would stay out.
    let rules = "table inet deaf { chain input { type filter hook input priority 0; \
                 udp dport 5404 udp length > 110 udp length != 1408 drop; }; }";
    let namespace = cluster.lab().namespace(1);
    run("ip", &["netns", "exec", &namespace, "nft", rules])?;
    cluster.node_mut(3)?.start()?;
    cluster.wait_until("view of three", TIMEOUT, |cluster| {
        Ok(cluster.node(1)?.status()?.view.is_some_and(|view| view.members.len() == 3))
    })?;
    program.succeeds(cluster.node(1)?, &["behind", "3", "21"], BOUND).map(drop)
}
