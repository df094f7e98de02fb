//! Chooses the member to ask when a frame was lost. Every member keeps what it has received until
//! all have it, so any of them may be able to repair the loss.

use cman_types::Prng;

/// About how many members pass frames on at a time, if the path between a member and the
/// *coordinator*, which orders the messages, is down.
const HELPERS: u64 = 3;

/// The indexes of the members that can be asked, in ascending order. This node is not among them.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Peers(Vec<u16>);

impl Peers {
    /// `members` must be in ascending order.
    pub(crate) fn new(members: impl IntoIterator<Item = u16>, me: u16) -> Self {
        Self(members.into_iter().filter(|member| *member != me).collect())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Draws lots for whether this node passes a frame on between the coordinator and a member that
    /// cannot reach each other. If all members did so, they would flood the receiver.
    pub(crate) fn is_helper(&self, prng: &mut Prng) -> bool {
        // The candidates are the peers and this node, without the two ends of the broken path.
        // Adding one and taking away two leaves one less than there are peers.
        let candidates = self.0.len().saturating_sub(1) as u64;
        candidates <= HELPERS || prng.below(candidates) < HELPERS
    }

    /// `peer` if it can be asked, otherwise a random member.
    pub(crate) fn or_another(&self, peer: u16, prng: &mut Prng) -> u16 {
        if self.0.binary_search(&peer).is_ok() { peer } else { self.any(prng).unwrap_or(peer) }
    }

    /// A random member.
    pub(crate) fn any(&self, prng: &mut Prng) -> Option<u16> {
        let index = usize::try_from(prng.below(self.0.len() as u64)).ok()?;
        self.0.get(index).copied()
    }

    /// Chooses whom to ask next. `tries` requests have been sent so far, and the last one went to
    /// the member `silent`, which has not answered.
    ///
    /// The first replacement is random, which spreads the load. After that the members are asked in
    /// turn, so that one that has the frame is certain to be asked eventually.
    pub(crate) fn instead_of(&self, silent: u16, tries: u32, prng: &mut Prng) -> u16 {
        if tries <= 1
            && let Some(random_peer) = self.any(prng)
            && random_peer != silent
        {
            return random_peer;
        }
        let next = self.0.partition_point(|peer| *peer <= silent);
        self.0.get(next).or(self.0.first()).copied().unwrap_or(silent)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_go_to_all_peers_in_turn() {
        let me = 2;
        let peers = Peers::new(0..5, me);
        let mut prng = Prng::new(1);

        let mut last = 3;
        let mut seen = vec![];
        for tries in 1..6 {
            let next = peers.instead_of(last, tries, &mut prng);
            assert!(next != last && next != me);
            last = next;
            seen.push(next);
        }

        seen.sort_unstable();
        seen.dedup();
        assert_eq!(seen, [0, 1, 3, 4]);
    }

    #[test]
    fn a_member_that_is_not_a_peer_is_replaced() {
        let peers = Peers::new([1, 4], 0);
        let mut prng = Prng::new(1);
        assert_eq!(peers.or_another(4, &mut prng), 4);
        assert!([1, 4].contains(&peers.or_another(3, &mut prng)));
    }

    #[test]
    fn the_only_peer_is_asked_again() {
        let peers = Peers::new(0..2, 0);
        assert_eq!(peers.instead_of(1, 1, &mut Prng::new(1)), 1);
    }
}
