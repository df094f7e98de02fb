//! Measures how the network traffic of one node grows with the size of an idle cluster.
//!
//! The traffic of an ordinary member must not grow at all. The coordinator exchanges heartbeats
//! with all members, so its traffic may grow in proportion to their number.

use core::time::Duration;
use serde_json::json;

use crate::{
    clock::nanos,
    cluster::Cluster,
    columns::print_line,
    faults,
    host::Traffic,
    permanent_faults,
    violation::Violation,
    world::{Options, World},
};

/// Traffic of a node in one direction, in a second of an idle cluster.
#[derive(Clone, Copy, Debug, Default)]
pub struct Rate {
    pub datagrams: f64,
    /// The total size of the datagrams.
    pub bytes: f64,
    /// The protocol frames in the datagrams, each of which may hold several.
    pub frames: f64,
}

/// Traffic of one node in a second of an idle cluster.
#[derive(Clone, Copy, Debug, Default)]
pub struct Rates {
    pub sent: Rate,
    pub read: Rate,
}

/// The traffic that was measured in one cluster.
#[derive(Clone, Copy, Debug, Default)]
pub struct NodeLoad {
    /// How many nodes it has.
    pub nodes: usize,
    /// For each counter, the highest value among the ordinary members.
    pub member: Rates,
    pub coordinator: Rates,
}

impl Rate {
    /// The traffic between two readings.
    fn between(before: Traffic, after: Traffic) -> Self {
        Self {
            datagrams: per_second(after.datagrams - before.datagrams),
            bytes: per_second(after.bytes - before.bytes),
            frames: per_second(after.frames - before.frames),
        }
    }

    fn max_of_each(self, other: Self) -> Self {
        Self {
            datagrams: self.datagrams.max(other.datagrams),
            bytes: self.bytes.max(other.bytes),
            frames: self.frames.max(other.frames),
        }
    }

    /// Whether this rate is at most `factor` times the other. It may exceed that by one datagram,
    /// one frame and [`HEARTBEAT_BYTES_SLACK`] a second.
    fn is_within(self, factor: f64, other: Self) -> bool {
        self.datagrams <= other.datagrams * factor + 1.0
            && self.bytes <= other.bytes * factor + HEARTBEAT_BYTES_SLACK
            && self.frames <= other.frames * factor + 1.0
    }
}

impl Rates {
    fn is_within(self, factor: f64, other: Self) -> bool {
        self.sent.is_within(factor, other.sent) && self.read.is_within(factor, other.read)
    }
}

/// How much the traffic may vary by chance, in bytes a second. A heartbeat lists the members that
/// have replied, as ranges of members. It grows when a reply arrives too late for the next
/// heartbeat, because that member then needs an entry of its own.
const HEARTBEAT_BYTES_SLACK: f64 = 500.0;

/// How long the idle cluster is measured.
const MEASUREMENT_TIME: Duration = Duration::from_secs(10);

/// Forms a cluster, and measures it while it is idle.
pub fn measure(nodes: usize) -> Result<NodeLoad, Violation> {
    let seed = 1;
    let mut options = Options::quiet(seed);
    options.check_states = false;
    let mut world = World::new(Cluster::plain(nodes), options);
    permanent_faults::form(&mut world)?;
    watch(&mut world)
}

/// Measures an idle cluster that has already formed.
pub fn watch(world: &mut World) -> Result<NodeLoad, Violation> {
    let before: Vec<_> = world.hosts.iter().map(|host| (host.sent, host.read)).collect();
    world.run_until(world.now + nanos(MEASUREMENT_TIME))?;

    let coordinator = faults::coordinator(world);
    let mut load = NodeLoad { nodes: world.hosts.len(), ..NodeLoad::default() };
    for (index, (host, (sent, read))) in world.hosts.iter().zip(before).enumerate() {
        let sent = Rate::between(sent, host.sent);
        let read = Rate::between(read, host.read);
        if coordinator == Some(index) {
            load.coordinator = Rates { sent, read };
        } else {
            let busiest = load.member;
            load.member = Rates {
                sent: busiest.sent.max_of_each(sent),
                read: busiest.read.max_of_each(read),
            };
        }
    }
    Ok(load)
}

#[expect(clippy::cast_precision_loss, reason = "a rate for people")]
fn per_second(count: u64) -> f64 {
    count as f64 / MEASUREMENT_TIME.as_secs_f64()
}

/// Measures clusters of these sizes, and prints the results. Returns whether each size
/// [`grows_well`] from the one before.
pub fn report(sizes: &[usize], as_json: bool) -> Result<bool, Violation> {
    let loads = sizes.iter().map(|&nodes| measure(nodes)).collect::<Result<Vec<_>, _>>()?;
    if as_json {
        let rows: Vec<_> = loads.iter().map(as_object).collect();
        print_line(&json!({ "a_second": rows }).to_string());
    } else {
        print_table(&loads);
    }
    Ok(loads.windows(2).all(|pair| matches!(pair, [small, large] if grows_well(small, large))))
}

fn as_object(load: &NodeLoad) -> serde_json::Value {
    let rate = |rate: Rate| {
        let Rate { datagrams, bytes, frames } = rate;
        json!({ "datagrams": datagrams, "bytes": bytes, "frames": frames })
    };
    let rates = |rates: Rates| json!({ "sent": rate(rates.sent), "read": rate(rates.read) });
    json!({
        "nodes": load.nodes,
        "member": rates(load.member),
        "coordinator": rates(load.coordinator),
    })
}

fn print_table(loads: &[NodeLoad]) {
    print_line("a second of an idle cluster, token 2000 ms: sent / read");
    print_line(&row(["nodes", "", "datagrams", "bytes", "frames"].map(str::to_owned)));
    for load in loads {
        for (role, rates) in [("busiest member", load.member), ("coordinator", load.coordinator)] {
            let Rates { sent, read } = rates;
            print_line(&row([
                load.nodes.to_string(),
                role.to_owned(),
                format!("{:.1} / {:.1}", sent.datagrams, read.datagrams),
                format!("{:.0} / {:.0}", sent.bytes, read.bytes),
                format!("{:.1} / {:.1}", sent.frames, read.frames),
            ]));
        }
    }
}

/// A row of the table.
fn row([nodes, role, datagrams, bytes, frames]: [String; 5]) -> String {
    format!("{nodes:>6}  {role:<14} {datagrams:>17} {bytes:>17} {frames:>17}")
}

/// Whether a member of the large cluster has no more traffic than one of the small cluster, and the
/// traffic of the coordinator has grown at most in proportion to the number of nodes.
#[must_use]
pub fn grows_well(small: &NodeLoad, large: &NodeLoad) -> bool {
    /// Allows for 10 % of noise in the measurement.
    const MARGIN: f64 = 1.1;

    #[expect(clippy::cast_precision_loss, reason = "a few thousand nodes")]
    let growth = (large.nodes as f64 / small.nodes as f64).max(1.0);
    large.member.is_within(MARGIN, small.member)
        && large.coordinator.is_within(growth * MARGIN, small.coordinator)
}
