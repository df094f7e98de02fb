//! Writes the file `copyright` of a package, with the licence notices of cman and of everything
//! that it links.
//!
//! All packages have it in Debian's machine-readable format: `packaging/debian/copyright`, followed
//! by one paragraph for each *component*: a third-party crate, or the standard library.

use super::{
    Format, install,
    linked::{Component, Linked},
    source, write,
};
use anyhow::Result;
use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

/// The name under which the package has [`Linked::standard_library_page`].
const RUST_PAGE: &str = "copyright-rust.html";

/// The first and the last line of the terms of the Apache License.
const APACHE_BEGIN: &str = "TERMS AND CONDITIONS FOR USE, REPRODUCTION, AND DISTRIBUTION";
const APACHE_END: &str = "END OF TERMS AND CONDITIONS";

/// Puts the notices into the tree of a package.
pub(super) fn fill(tree: &Path, format: Format, linked: &Linked) -> Result<()> {
    let (directory, apache_file) = match format {
        Format::Deb => ("usr/share/doc/cmand", "/usr/share/common-licenses/Apache-2.0"),
        Format::Rpm | Format::Tar => ("usr/share/licenses/cmand", "LICENSE-APACHE"),
    };

    let mut paragraphs = Paragraphs { apache_file, first_places: BTreeMap::new() };
    let mut text = source("packaging/debian/copyright")?;
    for component in &linked.crates {
        text += &paragraphs.about(component);
    }
    text += &paragraphs.about(&linked.standard_library);
    text += &format!("Comment: {RUST_PAGE} names its authors and its own dependencies.\n");

    let directory = tree.join(directory);
    write(&directory.join("copyright"), text, 0o644)?;
    install(&linked.standard_library_page, &directory.join(RUST_PAGE), 0o644)
}

/// Writes the paragraphs. Many crates have the same notices, so each text is written only once.
struct Paragraphs {
    /// The file that has the terms of the Apache License. Debian's policy forbids repeating them.
    apache_file: &'static str,
    /// For each text that has been written, the file from which it came.
    first_places: BTreeMap<String, String>,
}

impl Paragraphs {
    fn about(&mut self, component: &Component) -> String {
        let name = &component.name;
        let mut paragraph = format!("\nFiles: {name}/*\nCopyright:\n");
        paragraph += &indented(&copyright_lines(component));
        paragraph += &format!("License: {}\n", in_debian_syntax(&component.licence));

        for (file, notice) in &component.notices {
            let notice = self.without_apache_terms(notice);
            if let Some(place) = self.first_places.get(&notice) {
                paragraph += &format!(" [{file} has the same text as {place} above.]\n");
            } else {
                paragraph += &format!(" [{file}]\n{}", indented(&notice));
                self.first_places.insert(notice, format!("{name}/{file}"));
            }
        }
        paragraph
    }

    fn without_apache_terms(&self, notice: &str) -> String {
        let Some((before, terms)) = notice.split_once(APACHE_BEGIN) else {
            return notice.to_owned();
        };
        let Some((_, after)) = terms.split_once(APACHE_END) else { return notice.to_owned() };
        let after = self.without_apache_terms(after);
        format!("{before}[The terms of this licence are in {}.]{after}", self.apache_file)
    }
}

/// The lines of the notices that name a copyright holder. Many crates have none.
fn copyright_lines(component: &Component) -> String {
    let lines = component.notices.values().flat_map(|notice| notice.lines()).map(str::trim);
    let is_template = |line: &str| line.contains("yyyy") || line.contains("<year>");
    let holders: BTreeSet<_> =
        lines.filter(|line| line.starts_with("Copyright ") && !is_template(line)).collect();
    if holders.is_empty() {
        return format!("The authors of {}", component.name);
    }
    Vec::from_iter(holders).join("\n")
}

/// Debian's format has no parentheses. A comma makes `and` bind less tightly than `or`.
fn in_debian_syntax(spdx: &str) -> String {
    let words = spdx.replace(" OR ", " or ").replace(" AND ", ", and ").replace(" WITH ", " with ");
    words.replace(['(', ')'], "")
}

/// A text as the continuation of a field. An empty line would end the paragraph, so it gets a dot.
fn indented(text: &str) -> String {
    let line = |line: &str| match line.trim_end() {
        "" => " .\n".to_owned(),
        line => format!(" {line}\n"),
    };
    text.lines().map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn paragraphs() -> Paragraphs {
        Paragraphs { apache_file: "APACHE", first_places: BTreeMap::new() }
    }

    fn component(name: &str, notice: &str) -> Component {
        Component {
            name: name.to_owned(),
            licence: "(MIT OR Apache-2.0) AND ISC".to_owned(),
            notices: [("LICENSE".to_owned(), notice.to_owned())].into(),
        }
    }

    #[test]
    fn a_notice_is_written_once_and_then_referred_to() {
        let mut paragraphs = paragraphs();
        let notice = "Copyright 2020 Ann\r\n\r\nUse it.\r\n";
        assert_eq!(
            paragraphs.about(&component("a-1", notice)),
            "\nFiles: a-1/*\nCopyright:\n Copyright 2020 Ann\nLicense: MIT or Apache-2.0, and \
             ISC\n [LICENSE]\n Copyright 2020 Ann\n .\n Use it.\n"
        );
        let second = paragraphs.about(&component("b-2", notice));
        assert!(second.ends_with(" [LICENSE has the same text as a-1/LICENSE above.]\n"));
    }

    #[test]
    fn the_notices_around_the_terms_of_the_apache_license_are_kept() {
        let notice = format!("Ann\n{APACHE_BEGIN}\n1. Definitions\n{APACHE_END}\nBob\n");
        assert_eq!(
            paragraphs().without_apache_terms(&notice),
            "Ann\n[The terms of this licence are in APACHE.]\nBob\n"
        );
    }
}
