//! Finds the known name that is closest to a misspelt one, for "did you mean ...?".

/// Longer names get no suggestion, which limits the time of the comparison.
const NAME_LEN_MAX: usize = 64;

/// Returns the candidate with the smallest edit distance from `name`, ignoring case. The distance
/// may be at most a third of the name's length. Of equally close candidates, the first one wins.
pub(crate) fn nearest<'a>(
    name: &str,
    candidates: impl Iterator<Item = &'a str>,
) -> Option<&'a str> {
    let name = name.to_lowercase();
    let name_len = name.chars().count();
    if name_len > NAME_LEN_MAX {
        return None;
    }

    // An edit is an insertion, a deletion, a replacement, or a swap of neighbours.
    let edits_max = (name_len / 3).max(1);
    candidates
        .map(|candidate| (strsim::osa_distance(&name, &candidate.to_lowercase()), candidate))
        // With as many edits as the candidate has letters, nothing of it need be in `name`.
        .filter(|&(edits, candidate)| edits <= edits_max && edits < candidate.len())
        .min_by_key(|&(edits, _)| edits)
        .map(|(_, candidate)| candidate)
}

#[cfg(test)]
mod tests {
    use super::*;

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
