//! Converts the repository's Markdown documents into the manual pages of a package, with `lowdown`.
//!
//! `docs/manual/NAME.SECTION.md` becomes the page `NAME` of that section. Other files there, and
//! those in `docs/development`, become pages `cman-NAME` of section 7. Links between documents
//! would not work in the package, so they are replaced by the names of manual pages.

use super::{compress, layout::Layout, text_of, version};
use crate::repository;
use anyhow::{Context, Result};
use cman_e2e::command::run_with_input;
use std::{fs, path::Path};

/// The directories whose files become manual pages.
const DIRECTORIES: &[&str] = &["docs/manual", "docs/development"];

/// This page lists the paths of all package formats, so its paths must not be adapted to one.
const ALL_LAYOUTS: &str = "installation.md";

/// The documents that the package contains as Markdown.
const DOCUMENTS: &[&str] = &["README.md", "CHANGELOG.md", "SECURITY.md"];

/// Writes all pages and documents into `tree`, the directory from which the package is made.
pub(super) fn fill(tree: &Path, layout: &Layout) -> Result<()> {
    for directory in DIRECTORIES {
        write_pages(directory, tree, layout)?;
    }
    // That page also describes lvmlockd.
    write_reference(&tree.join("usr/share/man/man7"), "cman-lvmlockd", "cman-gfs2", "7")?;

    for name in DOCUMENTS {
        let text = fs::read_to_string(repository::root().join(name))?;
        let to = tree.join("usr/share/doc/cmand").join(name);
        fs::create_dir_all(to.parent().unwrap_or(tree))?;
        fs::write(&to, with_packaged_links(&text))?;
    }
    Ok(())
}

fn write_pages(sources: &str, tree: &Path, layout: &Layout) -> Result<()> {
    let directory = repository::root().join(sources);
    for entry in fs::read_dir(&directory).with_context(|| format!("no pages in {sources}"))? {
        let path = entry?.path();
        let file = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let Some((page, number)) = page_of(&file) else { continue };
        let mut text = fs::read_to_string(&path)?;
        if file != ALL_LAYOUTS {
            text = layout.adapted(&text);
        }

        let target = tree.join(format!("usr/share/man/man{number}/{page}.{number}"));
        fs::create_dir_all(target.parent().unwrap_or(tree))?;
        fs::write(&target, in_roff(&page, &number, &text)?)
            .with_context(|| format!("cannot write {}", text_of(&target).unwrap_or(&page)))?;
        compress(&target)?;

        let directory = target.parent().unwrap_or(tree);
        for name in names_of_page(&page, &text) {
            write_reference(directory, name, &page, &number)?;
        }
    }
    Ok(())
}

/// The roff requests that turn off hyphenation, because a name such as `disable_openais` must not
/// be broken. They also turn off justification, which looks bad without hyphenation.
const NO_HYPHENATION: &str = ".nr HY 0\n.ds AD l\n.nh\n.ad l";

/// Converts a document to roff, the format that `man` reads.
fn in_roff(page: &str, section: &str, text: &str) -> Result<String> {
    let title = format!("title={page}");
    let number = format!("section={section}");
    // Underscores within a word belong to the word: they do not emphasise a part of it.
    let flags = ["--parse-no-intraemph", "-s", "-T", "man", "-M", &title, "-M", &number];
    // Some versions of lowdown would otherwise write today's date.
    let date = format!("date={}", version::date("%Y-%m-%d")?);
    let flags = [&flags[..], &["-M", &date]].concat();
    let page = run_with_input("lowdown", &flags, &as_page(page, &with_packaged_links(text)))?;

    let is_title = |line: &&str| line.starts_with(".TH");
    let title = page.lines().find(is_title).context("lowdown wrote a page without a title")?;
    Ok(page.replacen(title, &format!("{title}\n{NO_HYPHENATION}"), 1))
}

/// The name and the section of the page that is made from a file.
fn page_of(file: &str) -> Option<(String, String)> {
    let name = file.strip_suffix(".md")?;
    let numbered = name
        .rsplit_once('.')
        .filter(|(_, section)| section.len() == 1 && section.chars().all(|c| c.is_ascii_digit()));
    let (page, section) = numbered.unwrap_or((name, "7"));
    let prefix = if numbered.is_some() { "" } else { "cman-" };
    Some((format!("{prefix}{page}"), section.to_owned()))
}

/// Gives a document the structure of a manual page. Its title is dropped, and all other headings
/// move one level up. If it has no NAME section, it gets one that is made from the title.
fn as_page(name: &str, text: &str) -> String {
    let has_name = text.contains("\n## NAME\n");
    let mut in_code_block = false;
    let mut page = String::new();
    for line in text.lines() {
        in_code_block ^= line.starts_with("```");
        match line.strip_prefix('#') {
            Some(title) if !in_code_block && title.starts_with(' ') => {
                if !has_name {
                    let title = title.trim();
                    page.push_str(&format!("# NAME\n\n{name} - {title}\n\n# DESCRIPTION\n"));
                }
                continue;
            }
            Some(section) if !in_code_block => page.push_str(section),
            _ => page.push_str(line),
        }
        page.push('\n');
    }
    page
}

/// Rewrites the links of a document so that they work in the package. Pictures are left out, and so
/// are the rows of tables that describe a document that is not packaged.
fn with_packaged_links(text: &str) -> String {
    let is_kept = |line: &&str| !line.starts_with("![") && !describes_unpackaged_document(line);
    let text = text.lines().filter(is_kept).collect::<Vec<_>>().join("\n") + "\n";

    // A link has the form `[shown](target)`, and may span lines.
    let mut packaged = String::new();
    let mut rest = text.as_str();
    while let Some((before, after)) = rest.split_once("](") {
        if let Some((plain, shown)) = before.rsplit_once('[')
            && let Some((target, after_link)) = after.split_once(')')
        {
            packaged.push_str(plain);
            packaged.push_str(&link(shown, target));
            rest = after_link;
        } else {
            packaged.push_str(before);
            packaged.push_str("](");
            rest = after;
        }
    }
    packaged + rest
}

/// Whether a line is a row of a table that begins with a link to a document outside the package.
fn describes_unpackaged_document(line: &str) -> bool {
    let link = line.strip_prefix("| [").and_then(|row| row.split_once("]("));
    let target = link.and_then(|(_, rest)| rest.split(')').next());
    target.is_some_and(|target| !target.starts_with('#') && !is_packaged(target))
}

fn is_packaged(target: &str) -> bool {
    target.contains("://") || DOCUMENTS.contains(&target) || manual_page(target).is_some()
}

/// Returns the replacement for a link: its text with the name of a manual page, the unchanged link,
/// or only its text.
fn link(shown: &str, target: &str) -> String {
    match manual_page(target) {
        Some(page) if shown.contains(&page) => shown.to_owned(),
        Some(page) => format!("{shown} ({page})"),
        None if is_packaged(target) => format!("[{shown}]({target})"),
        None => shown.to_owned(),
    }
}

/// The manual page that a link leads to, such as `cmand(8)`.
fn manual_page(target: &str) -> Option<String> {
    let file = target.split('#').next().and_then(|path| path.rsplit('/').next())?;
    let (page, section) = page_of(file)?;
    let root = repository::root();
    let exists = DIRECTORIES.iter().any(|directory| root.join(directory).join(file).is_file());
    exists.then(|| format!("{page}({section})"))
}

/// Returns the other names that a page lists in its NAME section, such as the functions it covers.
fn names_of_page<'a>(page: &str, text: &'a str) -> Vec<&'a str> {
    let names = text.lines().skip_while(|line| *line != "## NAME").nth(2).unwrap_or_default();
    let names = names.split(" - ").next().unwrap_or_default();
    let is_other = |name: &&str| !name.is_empty() && *name != page && !name.contains(' ');
    names.split(", ").filter(is_other).collect()
}

/// Writes a page `from` that only redirects to the page `to`.
fn write_reference(directory: &Path, from: &str, to: &str, section: &str) -> Result<()> {
    let file = directory.join(format!("{from}.{section}"));
    fs::write(&file, format!(".so man{section}/{to}.{section}\n"))
        .with_context(|| format!("cannot write {}", text_of(&file).unwrap_or(from)))?;
    compress(&file)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sections_move_up_and_comments_stay() {
        let text = "# a(8)\n\n## NAME\na - b\n```\n# comment\n```\n### join\n";
        assert_eq!(as_page("a", text), "\n# NAME\na - b\n```\n# comment\n```\n## join\n");
        let page = as_page("cman-a", "# How to a\n\ntext\n\n## More\n");
        let wanted = "# NAME\n\ncman-a - How to a\n\n# DESCRIPTION\n\ntext\n\n# More\n";
        assert_eq!(page, wanted);
    }

    #[test]
    #[ignore = "needs lowdown"]
    fn names_keep_their_underscores() {
        let text = "# a(5)\n\n## NAME\n**quorum_dev_poll**, cman_get_fd(3), _emphasis_\n";
        let page = in_roff("a", "5", text).unwrap();
        assert!(page.contains("quorum_dev_poll") && page.contains("cman_get_fd(3)"), "{page}");
        assert!(!page.contains("_emphasis_"), "{page}");
        let (title, _) = page.split_once(NO_HYPHENATION).unwrap();
        let date = version::date("%Y-%m-%d").unwrap();
        assert!(title.trim_end().ends_with(&format!(r#".TH "a" "5" "{date}""#)), "{page}");
    }

    #[test]
    fn every_page_of_the_manual_has_a_name() {
        let page = |file| page_of(file).map(|(page, section)| format!("{page}({section})"));
        assert_eq!(page("cman_tool.8.md").unwrap(), "cman_tool(8)");
        assert_eq!(page("cluster.conf.5.md").unwrap(), "cluster.conf(5)");
        assert_eq!(page("postgresql-pair.md").unwrap(), "cman-postgresql-pair(7)");
        assert_eq!(page("cmand.8.txt"), None);
    }

    #[test]
    fn links_lead_somewhere_in_the_package() {
        let text = "![a picture](a.png)\n\
                    [fence_node(8)](fence_node.8.md) [adding\na node](nodes.md#a)\n\
                    [safe](SECURITY.md) [why](decisions/0001.md) [web](https://a.b) a[1](x)\n\
                    | [ARCHITECTURE.md](ARCHITECTURE.md) | how |\n| [more](SECURITY.md) | x |\n";
        let wanted = "fence_node(8) adding\na node (cman-nodes(7))\n\
                      [safe](SECURITY.md) why [web](https://a.b) a1\n| [more](SECURITY.md) | x |\n";
        assert_eq!(with_packaged_links(text), wanted);
        assert_eq!(with_packaged_links("| [below](#below) | x |\n"), "| below | x |\n");
        let across = "[a](../development/testing.md#drbd) [b](../manual/drbd.md)\n";
        assert_eq!(with_packaged_links(across), "a (cman-testing(7)) b (cman-drbd(7))\n");
    }

    #[test]
    fn a_page_is_found_by_all_its_names() {
        let text = "# a(3)\n\n## NAME\n\na, b, c - things\n\n## SYNOPSIS\n";
        assert_eq!(names_of_page("a", text), ["b", "c"]);
        assert_eq!(names_of_page("d", "## NAME\n\nd - one thing\n"), [""; 0]);
    }

    #[test]
    fn a_guide_has_no_other_names() {
        assert_eq!(names_of_page("cman-a", "# How to a\n\ntext\n"), [""; 0]);
        assert_eq!(names_of_page("a", "# a(3)\n\n## NAME\n\na, b - two calls\n"), ["b"]);
    }
}
