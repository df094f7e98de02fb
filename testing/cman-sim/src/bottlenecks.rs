//! Adds slow network links, and programs that read their messages slowly, to a random run.
//!
//! The cluster must cope with both by slowing down the senders. So the checkers are
//! not relaxed: every message must still be delivered, and a connected majority must keep its
//! quorum.
//!
//! The random numbers come from a separate generator, so that they do not change the other faults
//! that a seed draws.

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

/// Makes the random numbers differ from those of other generators with the same seed.
const SEED_SALT: u64 = 0x736c_6f77;

/// The rates of slow links in Mbit/s. The manual promises nothing below 10. That rate is listed
/// twice, to be drawn more often.
const MEGABITS: [u64; 4] = [10, 10, 20, 100];

/// How long a datagram may wait in the queue of a slow link. A short queue drops datagrams before
/// it delays them much, and a long one does the reverse.
const QUEUES: [Duration; 3] =
    [Duration::from_millis(10), Duration::from_millis(200), Duration::from_secs(2)];

/// The protocol requires a round trip to take at most one heartbeat interval. On the
/// slowest link, the smallest send windows take 52 ms to transmit, and the senders keep another 25
/// ms of data queued. So links are not slowed down in clusters with a shorter heartbeat
/// interval.
const HEARTBEAT_INTERVAL_MIN: Duration = Duration::from_millis(52 + 25);

/// The longest message that is sent to fill a slow link. It takes half a second at 10 Mbit/s.
const FLOOD_BYTES_MAX: usize = 600_000;

/// The client session of the simulated program that reads and sends in [`GROUP`] on each host.
const PROGRAM: Session = Session(1 << 30);

/// The process group in which the programs exchange their messages.
const GROUP: &[u8] = b"slow readers";

/// While a member of a process group reads slowly, the group is *paused*: a program may send only
/// 32 KiB more to it. One burst exceeds that limit.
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
    pub fn draw(options: &RunOptions) -> Self {
        let is_eligible = !options.silent && options.only.is_none();
        Self {
            prng: Prng::new(options.seed ^ SEED_SALT),
            has_slow_links: is_eligible && options.seed % 5 == 1,
            has_slow_readers: is_eligible && options.seed % 7 == 1,
        }
    }

    /// Changes the bottlenecks, and sends messages that run into them. The links stay slow until
    /// the run ends all faults of the network, and the readers until [`Self::check_pauses_end`].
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
        let is_safe_delivery = false;
        world.send_message(sender, bytes, is_safe_delivery);
    }

    /// Makes the program on a random host fall behind with reading, or catch up.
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
        let mut hosts = world.running_hosts();
        hosts.retain(|&host| !world.is_stalled(host));
        self.prng.choose(&hosts)
    }

    /// Lets all readers catch up, once the cluster is in one view again. Every node must then
    /// accept a complete burst within a token timeout (the time after which a silent node counts as
    /// dead), even if the group was paused by a node that has since crashed or been cut off
    ///
    pub fn check_pauses_end(&self, world: &mut World) -> Check {
        if !self.has_slow_readers {
            return Ok(());
        }
        for host in world.running_hosts() {
            join(world, host);
            let is_slow = false;
            set_slow(world, host, is_slow);
        }

        for host in world.running_hosts() {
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
