//! Sets of numbers, stored as ranges. When a view ends, they are used to compare the numbers of the
//! frames that have been received with those that have been given a place in the total order.

/// Inclusive ranges (first, last) in ascending order. No two of them overlap or touch.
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
                Some((_, previous_last)) if first <= previous_last.saturating_add(1) => {
                    *previous_last = last.max(*previous_last);
                }
                _ => union.push((first, last)),
            }
        }
        Self(union)
    }

    /// The end of the range that contains `number`.
    pub(crate) fn end_of(&self, number: u64) -> Option<u64> {
        let index = self.0.partition_point(|(_, last)| *last < number);
        let &(first, last) = self.0.get(index)?;
        if first <= number { Some(last) } else { None }
    }

    /// The first range of the set difference `self - other`.
    pub(crate) fn first_without(&self, other: &Self) -> Option<(u64, u64)> {
        self.0.iter().find_map(|&(first, last)| {
            // If `other` covers the beginning of this range, start after the covered part.
            let start = match other.end_of(first) {
                Some(covered_to) => covered_to.checked_add(1)?,
                None => first,
            };
            if start > last {
                return None;
            }

            // Stop before the next range of `other`.
            let next_index = other.0.partition_point(|(other_first, _)| *other_first <= start);
            let end = match other.0.get(next_index) {
                Some((next_first, _)) => last.min(next_first - 1),
                None => last,
            };
            Some((start, end))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_types::Prng;
    use std::collections::BTreeSet;

    #[test]
    fn overlapping_and_adjacent_ranges_are_merged() {
        let ranges =
            Ranges::union(vec![(5, 6), (1, 2), (3, 3), (9, 8), (6, 7), (u64::MAX, u64::MAX)]);
        assert_eq!(ranges.0, [(1, 3), (5, 7), (u64::MAX, u64::MAX)]);
        assert_eq!((ranges.end_of(2), ranges.end_of(4), ranges.end_of(8)), (Some(3), None, None));
    }

    fn random_ranges(prng: &mut Prng) -> Vec<(u64, u64)> {
        (0..4).map(|_| (prng.below(20), prng.below(20))).collect()
    }

    fn numbers_in(ranges: &[(u64, u64)]) -> BTreeSet<u64> {
        ranges.iter().flat_map(|&(first, last)| first..=last).collect()
    }

    #[test]
    fn the_difference_agrees_with_that_of_plain_sets() {
        let mut prng = Prng::new(5);
        for _ in 0..2000 {
            let left = random_ranges(&mut prng);
            let right = random_ranges(&mut prng);
            let difference = &numbers_in(&left) - &numbers_in(&right);
            let expected =
                Ranges::union(difference.into_iter().map(|number| (number, number)).collect());

            let actual = Ranges::union(left).first_without(&Ranges::union(right));
            assert_eq!(actual, expected.0.first().copied());
        }
    }
}
