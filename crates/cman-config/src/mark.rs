//! The *mark*: an XML comment that shows that a running cluster has written a file.
//!
//! A node without stored state uses the mark to tell whether its cluster already exists. If it
//! does, the node must join it, and must not found a second one. Because the mark is a
//! comment, it changes neither the hash of the configuration nor what other programs read, and it
//! is copied together with the file.

use crate::editable::EditableFile;

/// The mark is recognised by this beginning alone.
const BEGINNING: &str = "<!-- written by cmand";
const REST: &str = ": nodes without state join this cluster, and do not found it -->";

/// Whether a running cluster has written this file, or the one of which it is a copy.
#[must_use]
pub fn is_marked(content: &[u8]) -> bool {
    EditableFile::read("", content).is_ok_and(|file| file.text().contains(BEGINNING))
}

/// Appends the mark after the last element. A file that has the mark, or that cannot be
/// changed in its encoding, stays as it is.
#[must_use]
pub fn marked(content: &[u8]) -> Vec<u8> {
    let add = || {
        let file = EditableFile::read("", content).ok()?;
        let text = file.text();
        if text.contains(BEGINNING) {
            return None;
        }

        let end = file.document().ok()?.root_element().range().end;
        let (elements, tail) = text.split_at_checked(end)?;
        let line_break = if text.contains("\r\n") { "\r\n" } else { "\n" };
        file.encode(&[elements, line_break, BEGINNING, REST, tail].concat()).ok()
    };
    add().unwrap_or_else(|| content.to_vec())
}

/// Whether two files are the same, apart from the mark.
#[must_use]
pub fn is_same_file(one: &[u8], other: &[u8]) -> bool {
    one == other || marked(one) == marked(other)
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: &str = "<cluster name=\"a\" config_version=\"1\">\n<clusternodes>\
        <clusternode name=\"n1\" nodeid=\"1\"/></clusternodes>\n</cluster>\n";

    /// The cluster must be able to mark a file without creating a new version.
    #[test]
    fn the_mark_changes_no_configuration_in_any_encoding() {
        let utf_16 = format!("\u{feff}{FILE}").encode_utf16().flat_map(u16::to_le_bytes).collect();
        let windows = FILE.replace('\n', "\r\n").into_bytes();
        for file in [FILE.into(), FILE.trim_end().into(), windows, utf_16] {
            let with_mark = marked(&file);
            assert!(is_marked(&with_mark) && !is_marked(&file));
            assert_eq!(marked(&with_mark), with_mark);
            assert!(is_same_file(&file, &with_mark));
            let [before, after] = [&file, &with_mark].map(|file| crate::parse("", file).unwrap());
            assert_eq!((after.content_hash, after.config), (before.content_hash, before.config));
        }
        assert!(!is_same_file(FILE.as_bytes(), &marked(FILE.replace("n1", "n2").as_bytes())));
        assert_eq!(marked(b"<cluster"), b"<cluster");
    }
}
