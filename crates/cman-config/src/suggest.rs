//! Finds the known name that is closest to a misspelt one, for "did you mean ...?".

/// Longer names get no suggestion, which limits the time of the comparison.
const NAME_LEN_MAX: usize = 64;

/// Returns the candidate with the smallest edit distance from `name`, ignoring case. The distance
/// may be at most a third of the name's length. Of equally close candidates, the first one wins.
pub(crate) fn nearest<'a>(
    name: &str,
    candidates: impl Iterator<Item = &'a str>,
) -> Option<&'a str> {
    let name: Vec<char> =
        name.chars().take(NAME_LEN_MAX + 1).flat_map(char::to_lowercase).collect();
    if name.len() > NAME_LEN_MAX {
        return None;
    }

    let edits_max = (name.len() / 3).max(1);
    candidates
        .map(|candidate| (distance(&name, &lower(candidate)), candidate))
        // With as many edits as the candidate has letters, nothing of it need be in `name`.
        .filter(|&(edits, candidate)| edits <= edits_max && edits < candidate.len())
        .min_by_key(|&(edits, _)| edits)
        .map(|(_, candidate)| candidate)
}

fn lower(text: &str) -> Vec<char> {
    text.chars().flat_map(char::to_lowercase).collect()
}

/// Counts the insertions, deletions, replacements and swaps of neighbours that turn one text into
/// the other. This is the usual dynamic programming, which keeps the last two rows of its table.
fn distance(from: &[char], to: &[char]) -> usize {
    let mut before_last: Vec<usize> = Vec::new();
    let mut last: Vec<usize> = (0..=to.len()).collect();
    let mut previous_char = None;
    for (row, &have) in from.iter().enumerate() {
        let mut current = Vec::with_capacity(to.len() + 1);
        let mut left = row + 1;
        current.push(left);
        for (column, &want) in to.iter().enumerate() {
            let at = |row: &[usize], column: usize| row.get(column).copied().unwrap_or(usize::MAX);
            let by_replacing = at(&last, column).saturating_add(usize::from(have != want));
            let by_deleting = at(&last, column + 1).saturating_add(1);
            let by_inserting = left + 1;
            let mut best = by_replacing.min(by_deleting).min(by_inserting);

            let swapped =
                column > 0 && to.get(column - 1) == Some(&have) && previous_char == Some(want);
            if swapped {
                best = best.min(at(&before_last, column - 1).saturating_add(1));
            }
            left = best;
            current.push(best);
        }
        before_last = core::mem::replace(&mut last, current);
        previous_char = Some(have);
    }
    last.last().copied().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn edits_between(from: &str, to: &str) -> usize {
        distance(&lower(from), &lower(to))
    }

    #[test]
    fn each_edit_counts_once() {
        assert_eq!(edits_between("", "abc"), 3);
        assert_eq!(edits_between("abc", ""), 3);
        assert_eq!(edits_between("votes", "votes"), 0);
        assert_eq!(edits_between("vtoes", "votes"), 1);
        assert_eq!(edits_between("vote", "votes"), 1);
        assert_eq!(edits_between("kitten", "sitting"), 3);
    }

    #[test]
    fn suggests_only_similar_names() {
        let known = ["expected_votes", "two_node", "port"];
        assert_eq!(nearest("expected_vote", known.into_iter()), Some("expected_votes"));
        assert_eq!(nearest("TwoNode", known.into_iter()), Some("two_node"));
        assert_eq!(nearest("prot", known.into_iter()), Some("port"));
        assert_eq!(nearest("colour", known.into_iter()), None);
        assert_eq!(nearest("", ["a"].into_iter()), None);
        assert_eq!(nearest(&"x".repeat(100), known.into_iter()), None);
    }
}
