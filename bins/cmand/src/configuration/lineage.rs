//! The versions from which a configuration descends. They show whether it continues the one that it
//! replaces, or whether two parts of the cluster have changed it apart (CF-15).

use cman_config::Parsed;
use cman_types::FeatureLevel;
use core::fmt;

/// How many versions are remembered.
const LENGTH_MAX: usize = 256;
/// A lineage travels as a comment, so that earlier releases can still name the level as their
/// reason against the file.
const OPENING: &str = "<!-- cman-lineage ";
const CLOSING: &str = "-->";

/// Each version with the hash of its content, the oldest first. The last is the configuration.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Lineage(Vec<(u64, u64)>);

const fn entry(parsed: &Parsed) -> (u64, u64) {
    (parsed.config.config_version, parsed.content_hash)
}

impl Lineage {
    /// Reads the text of a lineage. If that is damaged or belongs to another configuration, no
    /// earlier version is known.
    pub(crate) fn of(parsed: &Parsed, text: &[u8]) -> Self {
        let read = |word: &str| {
            let (version, hash) = word.split_once(':')?;
            Some((version.parse().ok()?, u64::from_str_radix(hash, 16).ok()?))
        };
        let found: Option<Vec<_>> =
            String::from_utf8_lossy(text).split_whitespace().map(read).collect();
        let own = entry(parsed);
        Self(found.filter(|it| it.last() == Some(&own)).unwrap_or_else(|| vec![own]))
    }

    /// The lineage of a successor.
    pub(crate) fn followed_by(&self, next: &Parsed) -> Self {
        let forgotten = (self.0.len() + 1).saturating_sub(LENGTH_MAX);
        Self(self.0.iter().copied().skip(forgotten).chain([entry(next)]).collect())
    }

    /// Whether it is certain that this configuration does not descend from the other one.
    pub(crate) fn overrules(&self, other: &Self) -> bool {
        let ends = self.0.first().zip(other.0.last());
        ends.is_some_and(|(oldest, other)| oldest.0 <= other.0 && !self.0.contains(other))
    }

    /// The file as it travels. Nodes of a lower level would take the lineage for a part of it.
    pub(crate) fn attached_to(&self, file: &[u8], level: FeatureLevel) -> Vec<u8> {
        if level < FeatureLevel::LINEAGE {
            return file.to_vec();
        }
        [file, format!("{OPENING}{self}{CLOSING}").as_bytes()].concat()
    }
}

impl fmt::Display for Lineage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|(version, hash)| writeln!(f, "{version}:{hash:x}"))
    }
}

/// Splits what has travelled into the file and the text of its lineage.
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

    /// CF-15
    #[test]
    fn only_a_certain_rival_overrules() {
        let common = Lineage::of(&config(1, "a"), b"");
        let ours = common.followed_by(&config(2, "a"));
        let theirs = common.followed_by(&config(2, "b")).followed_by(&config(3, "b"));
        assert!(theirs.overrules(&ours) && ours.overrules(&theirs) && common.overrules(&ours));
        assert!(!theirs.overrules(&common) && !ours.overrules(&ours));
        let late = (4..400).fold(theirs, |it, version| it.followed_by(&config(version, "b")));
        assert_eq!(late.0.len(), LENGTH_MAX);
        assert!(!late.overrules(&common), "it has forgotten that version");
    }

    #[test]
    fn the_lineage_of_release_0_4_0_is_read_and_written_alike() {
        let stored = include_str!("../../../../testing/releases/0.4.0/lineage");
        let (first, second) = (config(1, "a"), config(2, "a"));
        let lineage = Lineage::of(&first, b"").followed_by(&second);
        let sent = lineage.attached_to(b"", FeatureLevel::LINEAGE);
        assert_eq!(String::from_utf8(sent).unwrap(), format!("<!-- cman-lineage {stored}-->"));
        assert_eq!(Lineage::of(&second, stored.as_bytes()), lineage);
    }

    #[test]
    fn it_travels_from_the_third_level_on_and_leaves_the_file_as_it_is() {
        let (first, second, file) = (config(1, "a"), config(2, "a"), b"<cluster/><!-- own -->");
        let lineage = Lineage::of(&first, b"damaged").followed_by(&second);
        assert_eq!(lineage.attached_to(file, FeatureLevel(2)), file);
        assert_eq!(detach(file).0, file);
        let sent = lineage.attached_to(file, FeatureLevel::LINEAGE);
        let (received, text) = detach(&sent);
        assert_eq!((received, Lineage::of(&second, text)), (&file[..], lineage));
        assert_eq!(Lineage::of(&first, text).0.len(), 1, "it is that of another version");
    }
}
