//! Sets of numbers, stored as ranges.

/// Ranges (first, last), ascending and not adjacent.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Ranges(Vec<(u64, u64)>);

impl Ranges {
    /// The union of any ranges. Ranges that end before they begin are ignored.
    pub(crate) fn union(mut ranges: Vec<(u64, u64)>) -> Self {
        ranges.retain(|(first, last)| first <= last);
        ranges.sort_unstable();
        let mut union: Vec<(u64, u64)> = Vec::with_capacity(ranges.len());
        for (first, last) in ranges {
            match union.last_mut() {
                Some(before) if first <= before.1.saturating_add(1) => {
                    before.1 = before.1.max(last)
                }
                _ => union.push((first, last)),
            }
        }
        Self(union)
    }

    /// The end of the range that contains `number`.
    pub(crate) fn end_of(&self, number: u64) -> Option<u64> {
        let (first, last) = self.0.get(self.0.partition_point(|(_, last)| *last < number))?;
        (*first <= number).then_some(*last)
    }

    /// The first range of the numbers that are not in `other`.
    pub(crate) fn first_without(&self, other: &Self) -> Option<(u64, u64)> {
        self.0.iter().find_map(|&(first, last)| {
            let first = other.end_of(first).map_or(Some(first), |end| end.checked_add(1))?;
            let next = other.0.get(other.0.partition_point(|(from, _)| *from <= first));
            (first <= last).then(|| (first, next.map_or(last, |(from, _)| last.min(from - 1))))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_types::Prng;
    use std::collections::BTreeSet;

    #[test]
    fn neighbours_become_one() {
        let ranges =
            Ranges::union(vec![(5, 6), (1, 2), (3, 3), (9, 8), (6, 7), (u64::MAX, u64::MAX)]);
        assert_eq!(ranges.0, [(1, 3), (5, 7), (u64::MAX, u64::MAX)]);
        assert_eq!((ranges.end_of(2), ranges.end_of(4), ranges.end_of(8)), (Some(3), None, None));
    }

    #[test]
    fn they_are_sets_of_numbers() {
        let mut prng = Prng::new(5);
        for _ in 0..2000 {
            let mut some = || {
                let mut range = || (prng.below(20), prng.below(20));
                (0..4).map(|_| range()).collect::<Vec<_>>()
            };
            let numbers = |ranges: &[(u64, u64)]| {
                ranges.iter().flat_map(|&(a, b)| a..=b).collect::<BTreeSet<_>>()
            };
            let (a, b) = (some(), some());
            let (in_a, in_b) = (numbers(&a), numbers(&b));
            let left = Ranges::union((&in_a - &in_b).into_iter().map(|one| (one, one)).collect());
            assert_eq!(Ranges::union(a).first_without(&Ranges::union(b)), left.0.first().copied());
        }
    }
}
