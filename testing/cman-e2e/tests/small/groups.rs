//! Tests that all members of a process group receive its messages in the same order, through real
//! daemons. The senders and receivers are instances of `cman_bench`.

use anyhow::{Context, Result, ensure};
use cman_e2e::{
    binaries,
    cluster::Cluster,
    conf::Conf,
    load::{finish_alike, start},
};
use std::time::Duration;

const BOUND: Duration = Duration::from_secs(60);

fn formed(nodes: usize) -> Result<Cluster> {
    let mut cluster = binaries::cluster(&Conf::new(nodes))?;
    cluster.start_all()?;
    let all: Vec<_> = (1..=nodes).collect();
    cluster.wait_formed(&all, Duration::from_secs(20))?;
    Ok(cluster)
}

#[test]
fn all_members_see_the_same_messages_of_all_sizes_in_the_same_order() -> Result<()> {
    let cluster = formed(3)?;
    // The size of a message, the number that each node sends, and further options of the sender.
    let cases = [
        (0, 100, ""),
        (64, 20_000, ""),
        (1024, 5000, ""),
        (1000, 5000, " --safe"),
        (65_536, 100, ""),
        (4 << 20, 3, ""),
    ];
    for (size, count, options) in cases {
        // Each node runs a receiver and a sender, so the group has six members.
        let mut receivers = Vec::new();
        for node in cluster.nodes() {
            let arguments = format!("receive --group g{size} --count {} --members 6", 3 * count);
            receivers.push(start(node, &arguments)?);
        }
        let mut senders = Vec::new();
        for node in cluster.nodes() {
            let arguments =
                format!("send --group g{size} --size {size} --count {count} --members 6{options}");
            senders.push(start(node, &arguments)?);
        }

        // `finish_alike` fails unless all receivers saw the same order.
        let reports = finish_alike(receivers, BOUND).with_context(|| format!("{size} bytes"))?;
        ensure!(reports.iter().all(|report| report.delivered == 3 * count), "{reports:?}");
        for sender in senders {
            ensure!(sender.finish(BOUND)?.sent == Some(count), "not all were sent");
        }
    }
    Ok(())
}
