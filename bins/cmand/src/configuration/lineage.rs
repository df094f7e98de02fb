//! The *lineage* of a configuration: the list of versions that led to it.
//!
//! Two partitions of a cluster may each change the configuration. When they meet, one configuration
//! replaces the other, whose changes are lost. The lineage lets a node tell this case from an
//! ordinary update, so that it can warn the operator (CF-15).

use cman_config::Parsed;
use core::fmt;

/// How many versions are remembered.
const LENGTH_MAX: usize = 256;
/// On the network, the lineage is appended to the file as an XML comment.
const OPENING: &str = "<!-- cman-lineage ";
const CLOSING: &str = "-->";

/// The versions, oldest first. The last entry is the configuration itself.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Lineage(Vec<Entry>);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Entry {
    version: u64,
    content_hash: u64,
}

const fn entry(parsed: &Parsed) -> Entry {
    Entry { version: parsed.config.config_version, content_hash: parsed.content_hash }
}

impl Lineage {
    /// Parses `text` as the lineage of `parsed`. If the text is damaged or belongs to another
    /// configuration, the result contains only `parsed` itself.
    pub(crate) fn of(parsed: &Parsed, text: &[u8]) -> Self {
        let read = |word: &str| {
            let (version, hash) = word.split_once(':')?;
            let content_hash = u64::from_str_radix(hash, 16).ok()?;
            Some(Entry { version: version.parse().ok()?, content_hash })
        };
        let found: Option<Vec<_>> =
            String::from_utf8_lossy(text).split_whitespace().map(read).collect();
        let own = entry(parsed);
        Self(found.filter(|entries| entries.last() == Some(&own)).unwrap_or_else(|| vec![own]))
    }

    /// The lineage of a successor.
    pub(crate) fn followed_by(&self, next: &Parsed) -> Self {
        let forgotten = (self.0.len() + 1).saturating_sub(LENGTH_MAX);
        Self(self.0.iter().copied().skip(forgotten).chain([entry(next)]).collect())
    }

    /// Whether this configuration certainly does not descend from `other`. That is certain only if
    /// this lineage reaches back to the version of `other`.
    pub(crate) fn overrules(&self, other: &Self) -> bool {
        let (Some(oldest), Some(replaced)) = (self.0.first(), other.0.last()) else { return false };
        oldest.version <= replaced.version && !self.0.contains(replaced)
    }

    /// Appends the lineage to a file that is sent to other nodes.
    pub(crate) fn attached_to(&self, file: &[u8]) -> Vec<u8> {
        [file, format!("{OPENING}{self}{CLOSING}").as_bytes()].concat()
    }
}

impl fmt::Display for Lineage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for Entry { version, content_hash } in &self.0 {
            writeln!(f, "{version}:{content_hash:x}")?;
        }
        Ok(())
    }
}

/// Splits received content into the file and the text of its lineage, which may be empty.
pub(crate) fn detach(content: &[u8]) -> (&[u8], &[u8]) {
    let split = || {
        let (file, comment) = content.split_at(content.iter().rposition(|byte| *byte == b'<')?);
        Some((file, comment.strip_prefix(OPENING.as_bytes())?.strip_suffix(CLOSING.as_bytes())?))
    };
    split().unwrap_or((content, &[]))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(version: u64, node: &str) -> Parsed {
        let text = format!(
            "<cluster name=\"a\" config_version=\"{version}\"><clusternodes>\
             <clusternode name=\"{node}\" nodeid=\"1\"/></clusternodes></cluster>"
        );
        cman_config::parse("cluster.conf", text.as_bytes()).unwrap()
    }

    /// An alarm about lost changes needs proof that the lineages have diverged (CF-15).
    #[test]
    fn a_lineage_overrules_only_if_it_has_certainly_diverged() {
        // Two partitions have each made a different version 2 from version 1.
        let common = Lineage::of(&config(1, "a"), b"");
        let ours = common.followed_by(&config(2, "a"));
        let theirs = common.followed_by(&config(2, "b")).followed_by(&config(3, "b"));

        assert!(theirs.overrules(&ours) && ours.overrules(&theirs) && common.overrules(&ours));
        assert!(!theirs.overrules(&common) && !ours.overrules(&ours));

        // After more than `LENGTH_MAX` further versions, the lineage no longer reaches back to
        // version 1.
        let late =
            (4..400).fold(theirs, |lineage, version| lineage.followed_by(&config(version, "b")));
        assert_eq!(late.0.len(), LENGTH_MAX);
        assert!(!late.overrules(&common), "it has forgotten that version");
    }

    #[test]
    fn the_lineage_of_release_0_4_0_is_read_and_written_alike() {
        let stored = include_str!("../../../../testing/releases/0.4.0/lineage");
        let [first, second] = [1, 2].map(|version| config(version, "a"));
        let lineage = Lineage::of(&first, b"").followed_by(&second);
        let sent = lineage.attached_to(b"");
        assert_eq!(String::from_utf8(sent).unwrap(), format!("<!-- cman-lineage {stored}-->"));
        assert_eq!(Lineage::of(&second, stored.as_bytes()), lineage);
    }

    #[test]
    fn a_lineage_is_attached_and_detached_without_changing_the_file() {
        let [first, second] = [1, 2].map(|version| config(version, "a"));
        let file = b"<cluster/><!-- own -->";
        let lineage = Lineage::of(&first, b"damaged").followed_by(&second);

        assert_eq!(detach(file).0, file);

        let sent = lineage.attached_to(file);
        let (received, text) = detach(&sent);
        assert_eq!((received, Lineage::of(&second, text)), (&file[..], lineage));
        assert_eq!(
            Lineage::of(&first, text).0.len(),
            1,
            "the lineage of another version is ignored"
        );
    }
}
