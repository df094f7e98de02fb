//! Sends the commands of the original `libcman` to a real daemon, and checks the answers.
//!
//! Requests and answers are C structures, which the tests build and read by their offsets. The
//! layouts are in `docs/spec/classic.md`. Every answer begins with a status, which is a negative
//! error number on failure.

use super::*;
use anyhow::ensure;
use cman_e2e::timeout::TIMEOUT;
use errno::{EALREADY, EBUSY, EINVAL, ENOENT, EPERM};

// The layout of a node record.
const NODE_LEN: usize = 440;
const NODE_ID: usize = 4;
const NODE_IS_LOCAL: usize = 8;
const NODE_STATE: usize = 20;
const NODE_NAME: usize = 24;
const NODE_ADDRESS: usize = 279;
const NODE_JOIN_TIME: usize = 416;

const STATE_MEMBER: i32 = 2;
const FENCING_LEN: usize = 272;
/// The id of a node that is not in the cluster.
const UNKNOWN_NODE: i32 = 9;

/// Sends the command and body of each row, and expects the row's status as the answer.
fn expect(client: &mut OldClient, table: &[(u32, Vec<u8>, i32)]) -> Result<()> {
    for (number, body, status) in table {
        let answered = client.status(*number, body)?;
        ensure!(answered == *status, "{number:#x} {body:?}: {answered}, not {status}");
    }
    Ok(())
}

/// Builds the node record that asks for a node by its name, or by its id if the name is empty.
fn node_query(id: i32, name: &str) -> Vec<u8> {
    // The first field is the size of the record.
    let mut record = ints(&[440, id]);
    record.resize(NODE_NAME, 0);
    record.extend_from_slice(name.as_bytes());
    record.resize(NODE_LEN, 0);
    record
}

fn fencing_record(node: i32, time: u64, agent: &str) -> Vec<u8> {
    let head = [ints(&[node, 0]), time.to_ne_bytes().to_vec()].concat();
    let mut record = [head, agent.as_bytes().to_vec()].concat();
    record.resize(FENCING_LEN, 0);
    record
}

#[test]
fn queries_are_answered() -> Result<()> {
    let cluster = formed(2)?;
    let mut client = OldClient::open(cluster.node(1)?, SocketKind::Client)?;

    // These queries are answered with a status alone. `listening` asks whether a client on a node
    // has bound a message port. Port 0 is always bound, and there is no node 3.
    let listening = |port: u8, node: i32| [vec![port, 0, 0, 0], ints(&[node])].concat();
    let table = [
        (command::IS_QUORATE, vec![], 1),
        (command::IS_ACTIVE, vec![], 1),
        (command::CLIENT_COUNT, vec![], 1),
        (command::NODE_COUNT, vec![], 2),
        (command::IS_LISTENING, listening(0, 2), 1),
        (command::IS_LISTENING, listening(11, 2), 0),
        (command::IS_LISTENING, listening(11, 3), ENOENT),
        (command::ONE_NODE, node_query(UNKNOWN_NODE, ""), ENOENT),
        (command::UNASSIGNED, vec![], EINVAL),
    ];
    expect(&mut client, &table)?;

    let (count, nodes) = client.request(command::ALL_NODES, &[])?;
    ensure!((count, nodes.len()) == (2, 2 * NODE_LEN), "{count} nodes in {} bytes", nodes.len());
    for (record, number) in nodes.chunks(NODE_LEN).zip(1..) {
        let id = int(record, NODE_ID)?;
        let is_local = int(record, NODE_IS_LOCAL)?;
        let state = int(record, NODE_STATE)?;
        let expected = (number, i32::from(number == 1), STATE_MEMBER);
        ensure!((id, is_local, state) == expected, "{id} {is_local} {state}");
        ensure!(text(record, NODE_NAME)? == format!("n{number}"));
    }

    // A query for node 2, by id or by name, returns the same record, apart from the time of the
    // join.
    let second = &nodes[NODE_LEN..];
    for record in [node_query(2, ""), node_query(0, "n2")] {
        let (status, node) = client.request(command::ONE_NODE, &record)?;
        ensure!(
            status == 0 && node[..NODE_JOIN_TIME] == second[..NODE_JOIN_TIME],
            "{status} {node:?}"
        );
    }

    // Node 2 has one address, which is also in its record. The answer begins with the number of
    // addresses, and the first one is at offset 16.
    let (status, addresses) = client.request(command::NODE_ADDRESSES, &ints(&[2]))?;
    ensure!((status, int(&addresses, 0)?, addresses.len()) == (0, 1, 144), "{addresses:?}");
    ensure!(addresses[16..32] == second[NODE_ADDRESS..NODE_ADDRESS + 16]);

    // The protocol has the version 6.2.0, and the configuration has the version 1.
    let (status, version) = client.request(command::VERSION, &[])?;
    ensure!((status, version) == (0, ints(&[6, 2, 0, 1])));

    // The record of the cluster has 24 bytes, and begins with its name.
    let (status, name) = client.request(command::CLUSTER, &[])?;
    ensure!((status, name.len()) == (0, 24) && !text(&name, 0)?.is_empty(), "{name:?}");

    // The offsets are those of the node's state, its votes, the total votes, the expected votes,
    // the quorum, the number of members and the number of addresses.
    let (status, extra) = client.request(command::EXTRA_INFO, &[])?;
    let numbers = [0, 8, 12, 16, 20, 24, 60].map(|at| int(&extra, at).unwrap_or(-1));
    ensure!(status == 0 && numbers == [2, 1, 2, 2, 2, 2, 1], "{numbers:?}");
    Ok(())
}

#[test]
fn only_administrators_change_the_cluster() -> Result<()> {
    let mut cluster = formed(2)?;
    let mut admin = OldClient::open(cluster.node(1)?, SocketKind::Admin)?;
    let mut client = OldClient::open(cluster.node(1)?, SocketKind::Client)?;
    // The body that registers a quorum device, which is an additional voter.
    let device =
        |votes: i32, name: &str| [ints(&[votes]), name.as_bytes().to_vec(), vec![0]].concat();

    let table = [
        // 9 expected votes are refused, because the cluster would lose quorum.
        (command::SET_EXPECTED_VOTES, ints(&[3]), 0),
        (command::SET_EXPECTED_VOTES, ints(&[2]), 0),
        (command::SET_EXPECTED_VOTES, ints(&[9]), EINVAL),
        // Node 2 gets two votes.
        (command::SET_VOTES, ints(&[2, 2]), 0),
        (command::SET_VOTES, ints(&[UNKNOWN_NODE, 2]), ENOENT),
        // The first three numbers must be the version of the protocol, 6.2.0.
        (command::SET_VERSION, ints(&[6, 2, 0, 1]), 0),
        (command::SET_VERSION, ints(&[5, 0, 0, 1]), EINVAL),
        (command::KILL, ints(&[UNKNOWN_NODE]), EINVAL),
        // A quorum device cannot have the name of a node, and there can be only one. It cannot be
        // unregistered while it is available, which a poll reports with 1, and revokes with 0.
        (command::REGISTER_DEVICE, device(1, "n2"), EALREADY),
        (command::REGISTER_DEVICE, device(1, "disk"), 0),
        (command::REGISTER_DEVICE, device(1, "other"), EBUSY),
        (command::POLL_DEVICE, ints(&[1]), 0),
        (command::UNREGISTER_DEVICE, vec![], EBUSY),
        (command::POLL_DEVICE, ints(&[0]), 0),
        (command::UNREGISTER_DEVICE, vec![], 0),
        // Node 2 is reported as fenced at the time 99, by the agent `apc`.
        (command::NODE_FENCED, fencing_record(2, 99, "apc"), 0),
        (command::NODE_FENCED, fencing_record(UNKNOWN_NODE, 99, "apc"), EINVAL),
        (command::SET_DEBUG_LOG, ints(&[8]), 0),
        (command::SET_DIRTY, vec![], 0),
    ];

    // The ordinary client may do none of this.
    for (number, body, _) in &table {
        expect(&mut client, &[(*number, body.clone(), EPERM)])?;
    }
    expect(&mut admin, &table)?;

    // The socket for administrators offers neither notifications nor ports.
    expect(
        &mut admin,
        &[(command::START_EVENTS, vec![], EINVAL), (command::BIND, ints(&[11]), EINVAL)],
    )?;

    // The fencing that was reported above has been recorded, with its time and its agent.
    let (status, fenced) = client.request(command::FENCE_INFO, &ints(&[2]))?;
    ensure!((status, int(&fenced, 8)?) == (0, 99) && text(&fenced, 16)? == "apc", "{fenced:?}");

    // Node 2 is killed. It had two of the three votes, so the client is told that quorum is lost.
    expect(&mut client, &[(command::START_EVENTS, vec![], 0)])?;
    expect(&mut admin, &[(command::KILL, ints(&[2]), 0)])?;
    cluster.node_mut(2)?.wait_exit(TIMEOUT)?;
    client.wait_for(&Notice::Event { reason: reason::STATE_CHANGE, argument: 0 })?;

    expect(&mut admin, &[(command::LEAVE, ints(&[0]), 0)])?;
    cluster.node_mut(1)?.wait_exit(TIMEOUT)?;
    client.wait_for_the_end()
}
