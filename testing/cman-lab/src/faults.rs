//! Network faults in a test: the frames that the bridge between the nodes drops.
//!
//! [`Faults`] describes all current faults, and turns them into one nftables transaction.
//!
//! The rules are in the *bridge* forward hook. Each copy of a multicast passes it once for each
//! receiver, so the two directions of a path can fail separately. ARP is affected too. Traffic of a
//! node with itself never passes here.

use crate::lab::Network;
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write,
};

/// A directed path: from a node to a node, by number.
pub type Path = (usize, usize);

/// Everything that is broken at the moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Faults {
    cuts: BTreeSet<Path>,
    /// The probability of loss on single paths, in thousandths.
    losses: BTreeMap<Path, u32>,
    /// The same for all paths that have no entry in `losses`.
    loss_everywhere: u32,
    /// The length of the longest IPv4 packet that passes a path.
    size_limits: BTreeMap<Path, u16>,
    /// Nodes that receive no multicast.
    no_multicast: BTreeSet<usize>,
    /// UDP ports that a firewall closes, by node.
    closed: BTreeSet<(usize, u16)>,
}

impl Faults {
    /// `to` receives nothing from `from`.
    pub fn one_way(&mut self, from: usize, to: usize) {
        self.cuts.insert((from, to));
    }

    /// `a` and `b` receive nothing from each other.
    pub fn cut(&mut self, a: usize, b: usize) {
        self.one_way(a, b);
        self.one_way(b, a);
    }

    /// The path between `a` and `b` works again in both directions, without loss of its own.
    pub fn mend(&mut self, a: usize, b: usize) {
        for path in [(a, b), (b, a)] {
            self.cuts.remove(&path);
            self.losses.remove(&path);
        }
    }

    /// Nodes of different groups receive nothing from each other. Nodes in no group are not
    /// affected.
    pub fn partition(&mut self, groups: &[&[usize]]) {
        for (at, group) in groups.iter().enumerate() {
            for other in groups.iter().skip(at + 1) {
                for (&a, &b) in group.iter().flat_map(|a| other.iter().map(move |b| (a, b))) {
                    self.cut(a, b);
                }
            }
        }
    }

    /// Each frame from `from` to `to` is lost with `percent` probability (0 to 100).
    pub fn loss(&mut self, from: usize, to: usize, percent: f64) {
        self.losses.insert((from, to), permille(percent));
    }

    /// Each frame is lost with `percent` probability (0 to 100) on every directed path that has
    /// no loss of its own.
    pub fn loss_all(&mut self, percent: f64) {
        self.loss_everywhere = permille(percent);
    }

    /// `to` receives no IPv4 packets from `from` that are longer than `bytes`, as on a path with a
    /// smaller MTU.
    pub fn limit_size(&mut self, from: usize, to: usize, bytes: u16) {
        self.size_limits.insert((from, to), bytes);
    }

    /// `to` receives no multicast, as behind a switch that snoops without a querier.
    pub fn block_multicast(&mut self, to: usize) {
        self.no_multicast.insert(to);
    }

    /// Blocks this UDP port of `to`, as a firewall without a rule for it does.
    pub fn close_port(&mut self, to: usize, port: u16) {
        self.closed.insert((to, port));
    }

    /// Nothing is broken any more.
    pub fn heal(&mut self) {
        *self = Self::default();
    }

    /// Returns an nftables transaction that replaces all rules of a network by these faults.
    #[must_use]
    pub fn script(&self, network: Network) -> String {
        let table = network.table();
        let mut out = format!(
            "table bridge {table}\ndelete table bridge {table}\ntable bridge {table} {{\n \
             chain faults {{\n  type filter hook forward priority 0; policy accept;\n",
        );
        // Frames from other ports belong to other networks.
        _ = writeln!(out, "  iifname != \"{}*\" accept", network.ports());

        let port = |node: &usize| network.port(*node);
        // Writing to a string cannot fail.
        let mut rule = |text: String| _ = writeln!(out, "  {text}");
        if !self.cuts.is_empty() {
            rule(format!("iifname . oifname {} drop", paths(network, self.cuts.iter())));
        }
        for (path, bytes) in &self.size_limits {
            let set = paths(network, core::iter::once(path));
            rule(format!("iifname . oifname {set} ip length > {bytes} drop"));
        }
        for &node in &self.no_multicast {
            rule(format!("oifname \"{}\" ip daddr 224.0.0.0/4 drop", port(&node)));
            // Neighbour discovery is link-local multicast: without it no unicast passes either.
            let groups = "ip6 daddr ff00::/8 ip6 daddr != ff02::/16";
            rule(format!("oifname \"{}\" {groups} drop", port(&node)));
        }
        for (node, closed) in &self.closed {
            rule(format!("oifname \"{}\" udp dport {closed} drop", port(node)));
        }

        for (permille, lossy) in self.losses_by_permille() {
            let set = paths(network, lossy.iter());
            if permille > 0 {
                rule(format!("iifname . oifname {set} {}", lose(permille)));
            }
            // The general loss below must not apply to these paths too.
            rule(format!("iifname . oifname {set} accept"));
        }
        if self.loss_everywhere > 0 {
            rule(lose(self.loss_everywhere));
        }
        out.push_str(" }\n}\n");
        out
    }

    fn losses_by_permille(&self) -> BTreeMap<u32, Vec<Path>> {
        let mut by_permille = BTreeMap::<u32, Vec<Path>>::new();
        for (&path, &permille) in &self.losses {
            by_permille.entry(permille).or_default().push(path);
        }
        by_permille
    }
}

/// Percent as whole thousandths, limited to the valid range.
fn permille(percent: f64) -> u32 {
    let bounded = (percent * 10.0).round().clamp(0.0, 1000.0);
    #[expect(clippy::cast_possible_truncation, reason = "clamped to 0..=1000 above")]
    #[expect(clippy::cast_sign_loss, reason = "clamped to 0..=1000 above")]
    let whole = bounded as u32;
    whole
}

/// The statement that drops a frame with this probability. A comparison that always holds is
/// refused by nftables.
fn lose(permille: u32) -> String {
    match permille {
        1000 => "drop".to_owned(),
        _ => format!("numgen random mod 1000 < {permille} drop"),
    }
}

/// An nftables set of directed paths, as pairs of ports of the bridge.
fn paths<'a>(network: Network, paths: impl Iterator<Item = &'a Path>) -> String {
    let port = |node: usize| network.port(node);
    let each = paths.map(|&(from, to)| format!("\"{}\" . \"{}\"", port(from), port(to)));
    let each: Vec<_> = each.collect();
    format!("{{ {} }}", each.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_cuts_exactly_the_pairs_across() {
        let mut faults = Faults::default();
        faults.partition(&[&[1], &[2, 3], &[4]]);
        let across = [(1, 2), (1, 3), (1, 4), (2, 4), (3, 4)];
        let both: BTreeSet<_> = across.iter().flat_map(|&(a, b)| [(a, b), (b, a)]).collect();
        assert_eq!(faults.cuts, both);
    }

    #[test]
    fn one_way_cuts_one_way() {
        let mut faults = Faults::default();
        faults.one_way(1, 2);
        assert!(
            faults.script(Network::FIRST).contains("iifname . oifname { \"v1\" . \"v2\" } drop")
        );
        assert!(!faults.script(Network::FIRST).contains("\"v2\" . \"v1\""));
    }

    #[test]
    fn repairing_one_pair_leaves_the_others_cut() {
        let mut faults = Faults::default();
        faults.partition(&[&[1], &[2, 3]]);
        faults.mend(1, 2);
        assert_eq!(faults.cuts, BTreeSet::from([(1, 3), (3, 1)]));
    }

    #[test]
    fn healing_leaves_an_empty_chain() {
        let mut faults = Faults::default();
        faults.loss_all(30.0);
        faults.loss(1, 2, 12.5);
        faults.block_multicast(3);
        assert!(
            faults
                .script(Network::FIRST)
                .contains("\"v1\" . \"v2\" } numgen random mod 1000 < 125 drop")
        );
        assert!(faults.script(Network::FIRST).contains("  numgen random mod 1000 < 300 drop"));
        faults.heal();
        assert!(!faults.script(Network::FIRST).contains("drop"));
    }

    #[test]
    fn certain_loss_drops_without_a_comparison() {
        assert_eq!(
            (lose(1000), lose(0)),
            ("drop".into(), "numgen random mod 1000 < 0 drop".into())
        );
    }

    #[test]
    fn senseless_percentages_are_bounded() {
        assert_eq!((permille(-3.0), permille(250.0), permille(f64::NAN)), (0, 1000, 0));
    }
}
