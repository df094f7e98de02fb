//! The members that can be asked for repairs.

use cman_types::Prng;

/// About how many members help at a time where the coordinator and a member miss each other.
const HELPERS: u64 = 3;

/// Member indices in the view, without this node.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Peers(Vec<u16>);

impl Peers {
    /// `members`, ascending, without `me`.
    pub(crate) fn new(members: impl IntoIterator<Item = u16>, me: u16) -> Self {
        Self(members.into_iter().filter(|member| *member != me).collect())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether this node is one of the few that help this time: all together would flood the
    /// receiver. Neither the coordinator nor the member that needs the help counts. R-166.
    pub(crate) fn is_helper(&self, prng: &mut Prng) -> bool {
        let others = self.0.len().saturating_sub(1) as u64;
        others <= HELPERS || prng.below(others) < HELPERS
    }

    /// `peer` if it can be asked, otherwise a random member.
    pub(crate) fn or_another(&self, peer: u16, prng: &mut Prng) -> u16 {
        if self.0.binary_search(&peer).is_ok() { peer } else { self.any(prng).unwrap_or(peer) }
    }

    /// A random member.
    pub(crate) fn any(&self, prng: &mut Prng) -> Option<u16> {
        self.0.get(usize::try_from(prng.below(self.0.len() as u64)).ok()?).copied()
    }

    /// A replacement for `silent`, which did not respond: a random member the first time, then each
    /// member in turn, so that every holder of a unit is asked eventually.
    pub(crate) fn instead_of(&self, silent: u16, tries: u32, prng: &mut Prng) -> u16 {
        let chosen = (tries <= 1).then(|| self.any(prng)).flatten();
        chosen.filter(|chosen| *chosen != silent).unwrap_or_else(|| {
            let next = self.0.partition_point(|peer| *peer <= silent);
            self.0.get(next).or(self.0.first()).copied().unwrap_or(silent)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_go_to_all_peers_in_turn() {
        let (peers, mut prng) = (Peers::new(0..5, 2), Prng::new(1));
        let (mut last, mut seen) = (3, vec![]);
        for tries in 1..6 {
            let next = peers.instead_of(last, tries, &mut prng);
            assert!(next != last && next != 2);
            last = next;
            seen.push(next);
        }
        seen.sort_unstable();
        seen.dedup();
        assert_eq!(seen, [0, 1, 3, 4]);
    }

    #[test]
    fn unsuitable_helper_is_replaced() {
        let (peers, mut prng) = (Peers::new([1, 4], 0), Prng::new(1));
        assert_eq!(peers.or_another(4, &mut prng), 4);
        assert!([1, 4].contains(&peers.or_another(3, &mut prng)));
        let pair = Peers::new(0..2, 0);
        assert_eq!(pair.instead_of(1, 1, &mut prng), 1);
    }
}
