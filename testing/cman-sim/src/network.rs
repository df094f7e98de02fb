//! The simulated network. For each datagram it decides whether, when and how often it arrives.
//!
//! Hosts are given as indices. A *path* is one direction from one host to another. A cluster may
//! have several redundant *links*, and a fault can hit a path on all links, or on only one.

use cman_types::Prng;
use core::time::Duration;
use std::collections::BTreeMap;

use crate::{capacity::Cable, clock::nanos, data_port::DataPorts};

/// The latency and error rates of all paths. The probabilities are in parts per million.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Quality {
    /// The shortest time that a datagram is on its way.
    pub latency: Duration,
    /// How much longer it may take.
    pub jitter: Duration,
    /// How many datagrams are lost.
    pub loss: u64,
    /// How many arrive twice.
    pub duplicate: u64,
    /// How many are late, so that other datagrams overtake them.
    pub late: u64,
    /// The longest extra delay of a late datagram.
    pub late_max: Duration,
}

impl Quality {
    /// A quiet switched network.
    pub const QUIET: Self = Self {
        latency: Duration::from_micros(60),
        jitter: Duration::from_micros(140),
        loss: 0,
        duplicate: 0,
        late: 0,
        late_max: Duration::ZERO,
    };
}

/// The current faults of a path.
#[derive(Clone, Copy, Debug, Default)]
struct Path {
    /// How many faults cut it now.
    cuts: u16,
    /// Parts per million lost on top of the general loss.
    loss: u32,
    /// Larger datagrams are lost, in bytes of payload.
    size_limit: Option<usize>,
    no_multicast: bool,
}

impl Path {
    /// Combines two sets of faults that apply to the same datagram.
    fn combine(self, other: Self) -> Self {
        let limits = self.size_limit.into_iter().chain(other.size_limit);
        Self {
            cuts: self.cuts + other.cuts,
            loss: self.loss.max(other.loss),
            size_limit: limits.min(),
            no_multicast: self.no_multicast || other.no_multicast,
        }
    }
}

/// What is wrong with the path over one link, in one direction.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LinkFault {
    None,
    /// It carries nothing.
    Cut,
    /// It loses so many datagrams, in parts per million.
    Loss(u32),
    /// It loses datagrams of more than this many bytes.
    Size(usize),
    /// It loses multicasts.
    Multicast,
}

/// The delays in nanoseconds after which the copies of one datagram arrive. There are no, one or
/// two copies.
pub type Copies = [Option<u64>; 2];

/// A network between `hosts` hosts.
#[derive(Debug)]
pub struct Network {
    hosts: usize,
    /// The faults that apply on all links, at the index `from * hosts + to`.
    paths: Vec<Path>,
    /// What is wrong with the path over one link only: by link, sender and receiver.
    links: BTreeMap<(u8, usize, usize), Path>,
    /// For each host, how many faults currently keep multicast from reaching it.
    multicast_cuts: Vec<u16>,
    /// Firewalls in front of the UDP ports on which the nodes receive messages.
    pub data: DataPorts,
    /// The cables that have a limited rate, by host.
    pub cables: BTreeMap<usize, Cable>,
    /// Quality of all paths.
    pub quality: Quality,
    prng: Prng,
}

impl Network {
    /// A network in which every host reaches every other.
    #[must_use]
    pub fn new(hosts: usize, quality: Quality, prng: Prng) -> Self {
        Self {
            hosts,
            paths: vec![Path::default(); hosts * hosts],
            links: BTreeMap::new(),
            multicast_cuts: vec![0; hosts],
            data: DataPorts::new(hosts),
            cables: BTreeMap::new(),
            quality,
            prng,
        }
    }

    fn path(&mut self, from: usize, to: usize) -> Option<&mut Path> {
        self.paths.get_mut(from * self.hosts + to)
    }

    /// Cuts a path. Faults can overlap, so the cuts are counted.
    pub fn cut(&mut self, from: usize, to: usize) {
        if let Some(path) = self.path(from, to) {
            path.cuts += 1;
        }
    }

    /// Undoes one call of [`Self::cut`].
    pub fn repair(&mut self, from: usize, to: usize) {
        if let Some(path) = self.path(from, to) {
            path.cuts = path.cuts.saturating_sub(1);
        }
    }

    /// Datagrams in this direction are lost with this probability, besides the general loss.
    pub fn set_loss(&mut self, from: usize, to: usize, per_million: u32) {
        if let Some(path) = self.path(from, to) {
            path.loss = per_million;
        }
    }

    /// Datagrams above this size are lost in this direction.
    pub fn set_size_limit(&mut self, from: usize, to: usize, limit: Option<usize>) {
        if let Some(path) = self.path(from, to) {
            path.size_limit = limit;
        }
    }

    /// Sets the fault of a path on one link, in place of its previous fault.
    pub fn set_link(&mut self, link: u8, (from, to): (usize, usize), fault: LinkFault) {
        let path = match fault {
            LinkFault::None => {
                self.links.remove(&(link, from, to));
                return;
            }
            LinkFault::Cut => Path { cuts: 1, ..Path::default() },
            LinkFault::Loss(per_million) => Path { loss: per_million, ..Path::default() },
            LinkFault::Size(limit) => Path { size_limit: Some(limit), ..Path::default() },
            LinkFault::Multicast => Path { no_multicast: true, ..Path::default() },
        };
        self.links.insert((link, from, to), path);
    }

    /// Keeps multicast from reaching a host. Unicast is not affected.
    pub fn cut_multicast(&mut self, to: usize) {
        if let Some(cuts) = self.multicast_cuts.get_mut(to) {
            *cuts += 1;
        }
    }

    /// Undoes one call of [`Self::cut_multicast`].
    pub fn repair_multicast(&mut self, to: usize) {
        if let Some(cuts) = self.multicast_cuts.get_mut(to) {
            *cuts = cuts.saturating_sub(1);
        }
    }

    /// All faults end.
    pub fn heal(&mut self, quality: Quality) {
        self.paths.fill(Path::default());
        self.links.clear();
        self.cables.clear();
        self.multicast_cuts.fill(0);
        self.data = DataPorts::new(self.hosts);
        self.quality = quality;
    }

    /// Whether datagrams can get from one host to another, apart from loss.
    #[must_use]
    pub fn connects(&self, from: usize, to: usize) -> bool {
        from == to || self.paths.get(from * self.hosts + to).is_some_and(|path| path.cuts == 0)
    }

    /// Decides whether and when one datagram arrives at one host.
    pub fn carry(
        &mut self,
        link: u8,
        (from, to): (usize, usize),
        multicast: bool,
        size: usize,
    ) -> Copies {
        if from == to {
            return [Some(0), None];
        }
        let Some(path) = self.paths.get(from * self.hosts + to).copied() else {
            return [None, None];
        };

        let link_faults = self.links.get(&(link, from, to)).copied().unwrap_or_default();
        let path = path.combine(link_faults);
        let has_multicast_cut = self.multicast_cuts.get(to).is_some_and(|cuts| *cuts > 0);
        let is_multicast_blocked = multicast && (path.no_multicast || has_multicast_cut);
        let too_large = path.size_limit.is_some_and(|limit| size > limit);
        if too_large || path.cuts > 0 || is_multicast_blocked {
            return [None, None];
        }

        let twice = self.quality.duplicate > 0 && self.prng.chance(self.quality.duplicate);
        [self.draw_delay(path), if twice { self.draw_delay(path) } else { None }]
    }

    /// Draws the delay of one copy of a datagram, or returns `None` if the copy is lost.
    fn draw_delay(&mut self, path: Path) -> Option<u64> {
        let quality = self.quality;
        if quality.loss > 0 && self.prng.chance(quality.loss) {
            return None;
        }
        if path.loss > 0 && self.prng.chance(u64::from(path.loss)) {
            return None;
        }
        let mut delay = nanos(quality.latency) + self.prng.below(nanos(quality.jitter) + 1);
        if quality.late > 0 && self.prng.chance(quality.late) {
            delay += self.prng.below(nanos(quality.late_max) + 1);
        }
        Some(delay)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const UNICAST: bool = false;
    const MULTICAST: bool = true;
    const LINK: u8 = 0;
    const SMALL_BYTES: usize = 100;

    fn network() -> Network {
        Network::new(3, Quality::QUIET, Prng::new(1))
    }

    fn arrives(network: &mut Network, from: usize, to: usize, multicast: bool) -> bool {
        network.carry(LINK, (from, to), multicast, SMALL_BYTES)[0].is_some()
    }

    #[test]
    fn cuts_are_one_way_and_add_up() {
        let mut network = network();
        network.cut(0, 1);
        network.cut(0, 1);
        assert!(!arrives(&mut network, 0, 1, UNICAST));
        assert!(arrives(&mut network, 1, 0, UNICAST));
        assert!(arrives(&mut network, 0, 2, UNICAST));
        network.repair(0, 1);
        assert!(!arrives(&mut network, 0, 1, UNICAST), "one of two faults is still there");
        network.repair(0, 1);
        assert!(arrives(&mut network, 0, 1, UNICAST));
    }

    #[test]
    fn blocked_multicast_keeps_unicast() {
        let mut network = network();
        network.cut_multicast(2);
        assert!(!arrives(&mut network, 0, 2, MULTICAST));
        assert!(arrives(&mut network, 0, 2, UNICAST));
        assert!(arrives(&mut network, 0, 1, MULTICAST));
        network.heal(Quality::QUIET);
        assert!(arrives(&mut network, 0, 2, MULTICAST));
    }

    #[test]
    fn datagrams_are_lost_duplicated_and_delayed_at_the_configured_rates() {
        let mut network = network();
        network.quality = Quality {
            loss: 300_000,
            duplicate: 200_000,
            late: 500_000,
            late_max: Duration::from_secs(1),
            ..Quality::QUIET
        };

        let mut lost = 0;
        let mut twice = 0;
        let mut late = 0;
        for _ in 0..10_000 {
            let [first, second] = network.carry(LINK, (0, 1), UNICAST, SMALL_BYTES);
            lost += u32::from(first.is_none());
            twice += u32::from(second.is_some());
            // Only a late datagram takes more than a millisecond.
            late += u32::from(first.is_some_and(|delay| delay > 1_000_000));
        }

        // The loss of 30 % also applies to the duplicated and the late datagrams. So we expect
        // 3,000 lost, 70 % of 2,000 duplicated, and 70 % of 5,000 late.
        assert!((2_800..3_200).contains(&lost), "{lost}");
        assert!((1_250..1_550).contains(&twice), "{twice}");
        assert!((3_300..3_700).contains(&late), "{late}");
    }

    #[test]
    fn a_path_with_a_small_mtu_loses_large_datagrams() {
        let mut network = network();
        network.set_size_limit(0, 1, Some(1272));
        assert!(network.carry(LINK, (0, 1), UNICAST, 1273)[0].is_none());
        assert!(network.carry(LINK, (0, 1), UNICAST, 1272)[0].is_some());
        assert!(network.carry(LINK, (1, 0), UNICAST, 1400)[0].is_some());
    }

    #[test]
    fn a_lossy_path_is_lossy_one_way() {
        let mut network = network();
        network.set_loss(0, 1, 1_000_000);
        assert!(!arrives(&mut network, 0, 1, UNICAST));
        assert!(arrives(&mut network, 1, 0, UNICAST));
    }
}
