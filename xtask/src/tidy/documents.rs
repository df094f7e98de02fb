//! Checks that each link in a Markdown file leads to an existing file and heading, and that the
//! table of contents lists every page of the *book*, which is the manual as a web site.
//!
//! The pages in `docs` are read as a book and as plain files. The book contains nothing from
//! outside of that directory, and no lists of directories, so its pages must not link to either.

use super::Finding;
use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd};
use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Component, Path, PathBuf},
};

const BOOK: &str = "docs";
const CONTENTS: &str = "docs/SUMMARY.md";

/// The links and headings of a Markdown file.
#[derive(Debug, Default)]
pub(crate) struct Document {
    /// The line and the target of each link and picture.
    links: Vec<(usize, String)>,
    anchors: BTreeSet<String>,
}

/// Documents by their path in the repository.
pub(crate) type Documents = BTreeMap<PathBuf, Document>;

impl Document {
    pub(crate) fn parse(text: &str) -> Self {
        let mut document = Self::default();
        let mut heading = String::new();
        for (event, range) in Parser::new_ext(text, Options::ENABLE_TABLES).into_offset_iter() {
            match event {
                Event::Start(Tag::Link { dest_url, .. } | Tag::Image { dest_url, .. }) => {
                    let line = text[..range.start].matches('\n').count() + 1;
                    document.links.push((line, dest_url.into_string()));
                }
                Event::Start(Tag::Heading { .. }) => heading.clear(),
                Event::Text(part) | Event::Code(part) => heading.push_str(&part),
                Event::End(TagEnd::Heading(_)) => document.add_anchor(&heading),
                _ => {}
            }
        }
        document
    }

    /// Derives the anchor as mdBook and code hosts do. A repeated heading gets a number.
    fn add_anchor(&mut self, heading: &str) {
        let mut name = heading.to_lowercase().replace(' ', "-");
        name.retain(|c| c.is_alphanumeric() || matches!(c, '-' | '_'));
        let mut anchor = name.clone();
        let mut number = 0;
        while !self.anchors.insert(anchor) {
            number += 1;
            anchor = format!("{name}-{number}");
        }
    }
}

/// Checks all documents. `files` are all files of the repository.
pub(crate) fn check(documents: &Documents, files: &[PathBuf]) -> Vec<Finding> {
    let mut findings = pages_without_entry(documents);
    for (file, document) in documents {
        for (line, target) in &document.links {
            if let Some(problem) = link_problem(file, target, documents, files) {
                findings.push(Finding {
                    file: file.display().to_string(),
                    line: Some(*line),
                    what: format!("the link to {target} {problem}"),
                });
            }
        }
    }
    findings
}

fn link_problem(
    from: &Path,
    target: &str,
    documents: &Documents,
    files: &[PathBuf],
) -> Option<&'static str> {
    if target.contains("://") || target.starts_with("mailto:") {
        return None;
    }

    let (path, anchor) = target.split_once('#').unwrap_or((target, ""));
    let Some(to) = resolve(from, path).filter(|to| files.iter().any(|file| file.starts_with(to)))
    else {
        return Some("leads nowhere");
    };
    if from.starts_with(BOOK) && !(to.starts_with(BOOK) && files.contains(&to)) {
        return Some("does not work in the book: link to a file in docs, or only name the target");
    }

    let has_anchor = documents.get(&to).is_some_and(|to| to.anchors.contains(anchor));
    (!anchor.is_empty() && !has_anchor).then_some("names no heading of that page")
}

/// The target of a link as a path in the repository; `None` if it is outside.
fn resolve(from: &Path, path: &str) -> Option<PathBuf> {
    if path.is_empty() {
        return Some(from.to_owned());
    }
    let mut resolved = from.parent()?.to_owned();
    for component in Path::new(path).components() {
        match component {
            Component::Normal(name) => resolved.push(name),
            Component::ParentDir => resolved = resolved.parent()?.to_owned(),
            Component::CurDir => {}
            Component::RootDir | Component::Prefix(_) => return None,
        }
    }
    Some(resolved)
}

fn pages_without_entry(documents: &Documents) -> Vec<Finding> {
    let contents = Path::new(CONTENTS);
    let entries = documents.get(contents).into_iter().flat_map(|document| &document.links);
    let listed: BTreeSet<_> = entries.filter_map(|(_, path)| resolve(contents, path)).collect();
    let pages = documents.keys().filter(|file| file.starts_with(BOOK) && *file != contents);
    let finding = |page: &PathBuf| Finding {
        file: page.display().to_string(),
        line: None,
        what: format!("the page is missing from the book: add it to {CONTENTS}"),
    };
    pages.filter(|page| !listed.contains(*page)).map(finding).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn problems(texts: &[(&str, &str)]) -> Vec<String> {
        let parsed = texts.iter().map(|(file, text)| (file.into(), Document::parse(text)));
        let documents: Documents = parsed.collect();
        let mut files: Vec<_> = documents.keys().cloned().collect();
        files.extend(["src/lib.rs".into(), "docs/pictures/a.png".into()]);
        check(&documents, &files).iter().map(ToString::to_string).collect()
    }

    #[test]
    fn a_link_needs_its_file() {
        let text = "[a](src/lib.rs) [b](./src) [c](https://a.b/c) `[code](no.md)`\n\
                    [two\nlines](no.md#x) ![picture](no.png)\n[above](../src)";
        let wanted = [
            "README.md:2: the link to no.md#x leads nowhere",
            "README.md:3: the link to no.png leads nowhere",
            "README.md:4: the link to ../src leads nowhere",
        ];
        assert_eq!(problems(&[("README.md", text)]), wanted);
    }

    #[test]
    fn an_anchor_needs_its_heading() {
        let page = "# 1. The `two_node` mode, *again*\n## A\n## A\n```\n# comment\n```\n[own](#a)";
        let links = "[a](a.md#1-the-two_node-mode-again) [b](a.md#a-1)\n\
                     [c](a.md#a-2)\n[d](a.md#comment)\n[e](#a)";
        let wanted = [
            "b.md:2: the link to a.md#a-2 names no heading of that page",
            "b.md:3: the link to a.md#comment names no heading of that page",
            "b.md:4: the link to #a names no heading of that page",
        ];
        assert_eq!(problems(&[("a.md", page), ("b.md", links)]), wanted);
    }

    #[test]
    fn a_page_of_the_book_links_only_to_files_of_the_book() {
        let page = "![a](../pictures/a.png)\n[b](../../src/lib.rs)\n[c](../pictures)";
        let found = problems(&[(CONTENTS, "- [A](x/a.md)"), ("docs/x/a.md", page)]);
        assert_eq!(found.len(), 2, "{found:?}");
        assert!(found[0].contains(":2: the link to ../../src/lib.rs does not work in the book"));
        assert!(found[1].contains(":3: the link to ../pictures does not work in the book"));
    }

    #[test]
    fn every_page_is_in_the_table_of_contents() {
        let texts = [(CONTENTS, "- [A](a.md)"), ("docs/a.md", ""), ("docs/b.md", ""), ("c.md", "")];
        let wanted = "docs/b.md: the page is missing from the book: add it to docs/SUMMARY.md";
        assert_eq!(problems(&texts), [wanted]);
    }
}
