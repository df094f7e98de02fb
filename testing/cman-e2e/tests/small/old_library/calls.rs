//! Each command once.

use super::*;
use anyhow::ensure;
use cman_e2e::timeout::TIMEOUT;

const EPERM: i32 = -1;
const ENOENT: i32 = -2;
const EBUSY: i32 = -16;
const EINVAL: i32 = -22;
const EALREADY: i32 = -114;

/// Sends these requests, and expects these replies.
fn expect(client: &mut OldClient, table: &[(u32, Vec<u8>, i32)]) -> Result<()> {
    for (number, body, status) in table {
        let answered = client.status(*number, body)?;
        ensure!(answered == *status, "{number:#x} {body:?}: {answered}, not {status}");
    }
    Ok(())
}

/// A node record that asks for a node.
fn wanted(id: i32, name: &str) -> Vec<u8> {
    let mut record = [ints(&[440, id]), vec![0; 16], name.as_bytes().to_vec()].concat();
    record.resize(440, 0);
    record
}

fn fencing(node: i32, at: u64, agent: &str) -> Vec<u8> {
    let head = [ints(&[node, 0]), at.to_ne_bytes().to_vec()].concat();
    let mut record = [head, agent.as_bytes().to_vec()].concat();
    record.resize(272, 0);
    record
}

#[test]
fn questions_are_answered() -> Result<()> {
    let cluster = formed(2)?;
    let mut client = OldClient::open(cluster.node(1)?, SocketKind::Client)?;
    // CL-10: quorate; active; two clients would be one more; two nodes; ports 0 and 11.
    let listening = |port: u8, node: i32| [vec![port, 0, 0, 0], ints(&[node])].concat();
    let table = [
        (0x5, vec![], 1),
        (0xb, vec![], 1),
        (0xd, vec![], 1),
        (0xe, vec![], 2),
        (0x6, listening(0, 2), 1),
        (0x6, listening(11, 2), 0),
        (0x6, listening(11, 3), ENOENT),
        (0x90, wanted(9, ""), ENOENT),
        (0x3, vec![], EINVAL),
    ];
    expect(&mut client, &table)?;

    let (count, nodes) = client.request(0x7, &[])?;
    ensure!((count, nodes.len()) == (2, 880), "{count} nodes in {} bytes", nodes.len());
    for (at, number) in [(0, 1), (440, 2)] {
        let (id, us, state) = (int(&nodes, at + 4)?, int(&nodes, at + 8)?, int(&nodes, at + 20)?);
        ensure!((id, us, state) == (number, i32::from(number == 1), 2), "{id} {us} {state}");
        ensure!(text(&nodes, at + 24)? == format!("n{number}"));
    }
    for record in [wanted(2, ""), wanted(0, "n2")] {
        let (status, node) = client.request(0x90, &record)?;
        // Without the time of the join, which differs between nodes.
        ensure!(status == 0 && node[..416] == nodes[440..856], "{status} {node:?}");
    }
    let (status, addresses) = client.request(0xbf, &ints(&[2]))?;
    ensure!((status, int(&addresses, 0)?, addresses.len()) == (0, 1, 144), "{addresses:?}");
    // The address is in the record, too.
    ensure!(addresses[16..32] == nodes[440 + 279..440 + 295]);
    let (status, version) = client.request(0x9, &[])?;
    ensure!((status, version) == (0, ints(&[6, 2, 0, 1])));
    let (status, name) = client.request(0x91, &[])?;
    ensure!((status, name.len()) == (0, 24) && !text(&name, 0)?.is_empty(), "{name:?}");
    let (status, extra) = client.request(0x92, &[])?;
    let numbers = [0, 8, 12, 16, 20, 24, 60].map(|at| int(&extra, at).unwrap_or(-1));
    ensure!(status == 0 && numbers == [2, 1, 2, 2, 2, 2, 1], "{numbers:?}");
    Ok(())
}

#[test]
fn only_administrators_change_the_cluster() -> Result<()> {
    let mut cluster = formed(2)?;
    let mut admin = OldClient::open(cluster.node(1)?, SocketKind::Admin)?;
    let mut client = OldClient::open(cluster.node(1)?, SocketKind::Client)?;
    let device =
        |votes: i32, name: &str| [ints(&[votes]), name.as_bytes().to_vec(), vec![0]].concat();
    let table = [
        (0x8000_0004, ints(&[3]), 0),
        (0x8000_0004, ints(&[2]), 0),
        (0x8000_0004, ints(&[9]), EINVAL),
        (0x8000_0008, ints(&[2, 2]), 0),
        (0x8000_0008, ints(&[9, 2]), ENOENT),
        (0x8000_000a, ints(&[6, 2, 0, 1]), 0),
        (0x8000_000a, ints(&[5, 0, 0, 1]), EINVAL),
        (0x8000_000c, ints(&[9]), EINVAL),
        (0x8000_00b5, device(1, "n2"), EALREADY),
        (0x8000_00b5, device(1, "disk"), 0),
        (0x8000_00b5, device(1, "other"), EBUSY),
        (0x8000_00b7, ints(&[1]), 0),
        (0x8000_00b6, vec![], EBUSY),
        (0x8000_00b7, ints(&[0]), 0),
        (0x8000_00b6, vec![], 0),
        (0x8000_00bd, fencing(2, 99, "apc"), 0),
        (0x8000_00bd, fencing(9, 99, "apc"), EINVAL),
        (0x8000_00c3, ints(&[8]), 0),
        (0x8000_00c2, vec![], 0),
    ];
    for (number, body, _) in &table {
        expect(&mut client, &[(*number, body.clone(), EPERM)])?;
    }
    expect(&mut admin, &table)?;
    expect(&mut admin, &[(0x1, vec![], EINVAL), (0x101, ints(&[11]), EINVAL)])?;
    let (status, fenced) = client.request(0xbe, &ints(&[2]))?;
    ensure!((status, int(&fenced, 8)?) == (0, 99) && text(&fenced, 16)? == "apc", "{fenced:?}");

    expect(&mut client, &[(0x1, vec![], 0)])?;
    expect(&mut admin, &[(0x8000_000c, ints(&[2]), 0)])?;
    cluster.node_mut(2)?.wait_exit(TIMEOUT)?;
    // The other one had two of the three votes.
    client.wait_for(&Notice::Event { reason: 1, argument: 0 })?;
    expect(&mut admin, &[(0x8000_00b4, ints(&[0]), 0)])?;
    cluster.node_mut(1)?.wait_exit(TIMEOUT)?;
    client.wait_for_the_end()
}
