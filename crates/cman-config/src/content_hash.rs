//! The hash of all elements and attributes of a file.
//!
//! Nodes compare this hash to find out whether they have the same configuration, so every release
//! must compute the same value. Section 5 of `docs/spec/configuration.md` specifies the encoding
//! that is hashed (CF-08).

use cman_types::hash::fnv_1a;
use roxmltree::Node;

/// Hashes a document. Comments, text between elements and the order of attributes are ignored.
pub(crate) fn content_hash(root: Node<'_, '_>) -> u64 {
    fnv_1a(&encode(root))
}

fn encode(root: Node<'_, '_>) -> Vec<u8> {
    let mut out = Vec::new();
    for element in root.descendants().filter(Node::is_element) {
        let name = element.tag_name();
        write_texts(&[name.namespace().unwrap_or(""), name.name()], &mut out);

        let attributes = element.attributes();
        let mut attributes: Vec<_> = attributes
            .map(|attribute| {
                [attribute.namespace().unwrap_or(""), attribute.name(), attribute.value()]
            })
            .collect();
        attributes.sort_unstable();
        write_count(attributes.len(), &mut out);
        write_texts(attributes.as_flattened(), &mut out);

        // The number of children determines the shape of the tree.
        write_count(element.children().filter(Node::is_element).count(), &mut out);
    }
    out
}

fn write_texts(texts: &[&str], out: &mut Vec<u8>) {
    for text in texts {
        write_count(text.len(), out);
        out.extend_from_slice(text.as_bytes());
    }
}

fn write_count(count: usize, out: &mut Vec<u8>) {
    // The count always fits, because a file has at most a few megabytes.
    out.extend(u32::try_from(count).unwrap_or(u32::MAX).to_be_bytes());
}

#[cfg(test)]
mod tests {
    use super::*;
    use roxmltree::Document;
    use std::collections::BTreeSet;

    fn hash(text: &str) -> u64 {
        content_hash(Document::parse(text).unwrap().root_element())
    }

    /// Each text is preceded by its length, and each list by its count (CF-08).
    #[test]
    fn the_encoding_is_as_specified() {
        let document = Document::parse("<a c='ü&amp;' b=''><d xmlns='x'/></a>").unwrap();
        let expected: [&[u8]; 5] = [
            // The element `a`: its empty namespace, its name, and the number of its attributes.
            b"\0\0\0\0\0\0\0\x01a\0\0\0\x02",
            // The attributes `b` and `c`, in sorted order: namespace, name and value.
            b"\0\0\0\0\0\0\0\x01b\0\0\0\0",
            b"\0\0\0\0\0\0\0\x01c\0\0\0\x03\xc3\xbc&",
            // The number of children.
            b"\0\0\0\x01",
            // The element `d` in the namespace `x`, with no attributes and no children.
            b"\0\0\0\x01x\0\0\0\x01d\0\0\0\0\0\0\0\0",
        ];
        assert_eq!(encode(document.root_element()), expected.concat());
    }

    /// The hash relies on the XML parser to normalize character references and line ends as XML 1.0
    /// says. A new version of the parser must not change that (CF-08).
    #[test]
    fn layout_does_not_count() {
        let plain = hash("<a b=\"1 2 3\" c=\"&#10;\"><d/></a>");
        assert_eq!(plain, hash("<a c='&#xa;'\n b='1\r\n2\t&#51;'> <!-- e --> <d></d>text</a>"));
    }

    #[test]
    fn each_change_of_an_element_or_attribute_counts() {
        let texts = [
            "<a/>",
            "<a b=''/>",
            "<a b='c'/>",
            "<a bc=''/>",
            "<a xmlns:x='x' x:b='c'/>",
            "<a><b/><c/></a>",
            "<a><c/><b/></a>",
            "<a><b><c/></b></a>",
            "<a><b xmlns='x'/><c/></a>",
        ];
        assert_eq!(BTreeSet::from(texts.map(hash)).len(), texts.len());
    }
}
