//! Slow links and slow readers in a random run.
//!
//! Neither is a fault that excuses anything. The senders have to slow down, and the
//! checkers still expect every message, and the quorum of a connected majority.
//!
//! The random numbers come from a generator of their own, so that other runs do not depend on them.

use cman_node::{Command, GroupName, GroupRequest, Session};
use cman_types::Prng;
use core::time::Duration;

use crate::{
    capacity::{Cable, Capacity},
    clock::nanos,
    coverage::CoveragePoint,
    random_run::RunOptions,
    violation::{Check, Violation},
    world::{World, clients::pid},
};

/// The rates of slow links in Mbit/s. The manual promises nothing below 10.
const MEGABITS: [u64; 4] = [10, 10, 20, 100];

/// A short queue drops datagrams before it delays them much, and a long one does the reverse.
const QUEUES: [Duration; 3] =
    [Duration::from_millis(10), Duration::from_millis(200), Duration::from_secs(2)];

/// A round trip may take one heartbeat interval at most. The smallest windows of the
/// senders take 52 ms on the slowest link, and they keep a queue of 25 ms. So links are not
/// slowed down in clusters with quicker heartbeats.
const HEARTBEAT_INTERVAL_MIN: Duration = Duration::from_millis(52 + 25);

/// The longest message that is sent to fill a slow link. It takes half a second at 10 Mbit/s.
const FLOOD_BYTES_MAX: usize = 600_000;

/// On each host, this program reads and sends in [`GROUP`].
const PROGRAM: Session = Session(1 << 30);
const GROUP: &[u8] = b"slow readers";

/// One burst is more than a program may send to a paused group, which is 32 KiB.
const BURST_MESSAGES: usize = 10;
const BURST_MESSAGE_BYTES: usize = 4000;

/// How often a program repeats a message that its node has refused.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// Slows down links and readers between the faults of a run.
#[derive(Debug)]
pub struct Bottlenecks {
    prng: Prng,
    has_slow_links: bool,
    has_slow_readers: bool,
}

impl Bottlenecks {
    /// One seed in five has slow links, and one in seven has slow readers. Runs without messages,
    /// or with a single kind of fault, have neither.
    #[must_use]
    pub fn draw(order: &RunOptions) -> Self {
        let is_eligible = !order.silent && order.only.is_none();
        Self {
            prng: Prng::new(order.seed ^ 0x736c_6f77),
            has_slow_links: is_eligible && order.seed % 5 == 1,
            has_slow_readers: is_eligible && order.seed % 7 == 1,
        }
    }

    /// Changes the bottlenecks, and sends messages that run into them. The links stay slow until
    /// the world is healed, and the readers until [`Self::check_pauses_end`].
    pub fn step(&mut self, world: &mut World) {
        if self.has_slow_links && world.cluster().heartbeat_interval() >= HEARTBEAT_INTERVAL_MIN {
            match self.prng.below(4) {
                0 => self.slow_down_link(world),
                1 => self.flood(world),
                _ => {}
            }
        }
        if self.has_slow_readers {
            self.change_reader(world);
            self.send_burst(world);
        }
    }

    fn slow_down_link(&mut self, world: &mut World) {
        let host = self.prng.index(world.hosts.len());
        let capacity = Capacity {
            megabits: MEGABITS[self.prng.index(MEGABITS.len())],
            queue: QUEUES[self.prng.index(QUEUES.len())],
        };
        world.network.cables.insert(host, Cable::new(capacity));
        world.coverage.count_one(CoveragePoint::SlowLinks);
        world.log(host, || format!("has a slow link: {capacity:?}"));
    }

    fn flood(&mut self, world: &mut World) {
        let Some(sender) = self.draw_responsive_host(world) else { return };
        let bytes = self.prng.index(FLOOD_BYTES_MAX);
        world.log(sender, || format!("sends {bytes} bytes"));
        world.send_message(sender, bytes, false);
    }

    /// The program of one host falls behind, or catches up.
    fn change_reader(&mut self, world: &mut World) {
        let Some(host) = self.draw_responsive_host(world) else { return };
        let is_slow = self.prng.below(2) == 0;
        if is_slow {
            world.coverage.count_one(CoveragePoint::SlowReaders);
        }
        join(world, host);
        set_slow(world, host, is_slow);
    }

    fn send_burst(&mut self, world: &mut World) {
        let Some(sender) = self.draw_responsive_host(world) else { return };
        join(world, sender);
        if !(0..BURST_MESSAGES).all(|_| send(world, sender)) {
            world.coverage.count_one(CoveragePoint::PausedSenders);
        }
    }

    fn draw_responsive_host(&mut self, world: &World) -> Option<usize> {
        let mut hosts = world.living();
        hosts.retain(|&host| !world.is_stalled(host));
        self.prng.choose(&hosts)
    }

    /// All readers of a whole cluster catch up. Every node must then accept a whole burst again,
    /// whichever pauses it has received from nodes that have since crashed or been cut off.
    ///
    /// # Errors
    /// A node still refuses messages after a token timeout, or an invariant was broken.
    pub fn check_pauses_end(&self, world: &mut World) -> Check {
        if !self.has_slow_readers {
            return Ok(());
        }
        for host in world.living() {
            join(world, host);
            set_slow(world, host, false);
        }

        for host in world.living() {
            let deadline = world.now + nanos(world.cluster().token);
            for _ in 0..BURST_MESSAGES {
                while !send(world, host) {
                    if world.now > deadline {
                        let what = "refuses messages although no reader is slow".to_owned();
                        world.fail(Violation::new("pauses end", &[world.hosts[host].node], what));
                    }
                    world.run_for(RETRY_INTERVAL)?;
                }
            }
        }
        Ok(())
    }
}

fn set_slow(world: &mut World, host: usize, is_slow: bool) {
    let readers = if is_slow { vec![PROGRAM] } else { Vec::new() };
    // A node that runs and is not stalled never refuses this command.
    _ = world.command(host, Command::SetSlowReaders(readers));
}

/// The program of a host joins the group. The node refuses that if it is a member already.
fn join(world: &mut World, host: usize) {
    if let Ok(group) = GroupName::new(GROUP) {
        world.client_request(host, PROGRAM, GroupRequest::Join { group, pid: pid(PROGRAM) });
    }
}

/// The program of a host sends one message to the group. Returns whether the node accepted it.
fn send(world: &mut World, host: usize) -> bool {
    GroupName::new(GROUP).is_ok_and(|group| {
        let payload = vec![0; BURST_MESSAGE_BYTES].into();
        world.client_request(host, PROGRAM, GroupRequest::Send { group, payload, safe: false })
    })
}
