//! Checks that the Debian package contains the documents that it refers to, and that its list of
//! files is sound.
//!
//! `run(1, ...)` runs a shell script on the machine n1, and fails if the script fails.

use crate::installed;
use anyhow::{Context, Result, ensure};

/// Prints the manual pages that a text names and the package should contain, as `SECTION/PAGE`.
const NAMED_PAGES: &str = "grep -Eoh '\\b(c|ccs_|cman[-_]?|fence_|lib)[a-z_.-]*\\([1-8]\\)' \
    /usr/share/doc/cmand/*.md | sed -E 's|(.*)\\((.)\\)|\\2/\\1|' | sort -u";

#[test]
fn the_package_has_all_documents_that_it_names() -> Result<()> {
    let machines = installed(1)?;

    let pages = machines.run(1, NAMED_PAGES)?;
    ensure!(pages.contains("7/cman-troubleshooting"), "the README names no handbook: {pages}");
    for page in pages.lines().chain(["7/cman-gfs2", "7/cman-lvmlockd", "8/fence_node"]) {
        let (section, name) = page.split_once('/').context("no section")?;
        machines.run(1, &format!("ls /usr/share/man/man{section}/{name}.{section}.gz"))?;
    }

    // Each Markdown link is a URL, or names a file in the package.
    let links = machines.run(1, "grep -Eoh '\\]\\([^)]*\\)' /usr/share/doc/cmand/*.md || true")?;
    for link in links.lines().map(|link| link.trim_matches([']', '(', ')'])) {
        let file = link.split('#').next().unwrap_or_default();
        let leads_somewhere = link.contains("://")
            || machines.run(1, &format!("ls /usr/share/doc/cmand/{file}")).is_ok();
        ensure!(leads_somewhere, "the packaged link to {link} leads nowhere");
    }

    for example in ["leader.c", "leader.py", "election.c", "election.py"] {
        machines.run(1, &format!("test -s /usr/share/doc/cmand/examples/{example}"))?;
    }
    for program in ["cman", "cman_tool", "ccs_tool", "fence_node"] {
        machines.run(1, &format!("test -s /usr/share/bash-completion/completions/{program}"))?;
    }
    Ok(())
}

#[test]
fn the_package_has_checksums_and_only_usual_paths() -> Result<()> {
    let machines = installed(1)?;
    let files = machines.run(1, "dpkg --listfiles cmand")?;
    // No file is in `/lib` instead of `/usr/lib`, and no manual page has an empty name.
    ensure!(!files.contains("\n/lib") && !files.contains("/.7"), "{files}");
    machines
        .run(1, "dpkg-deb --info /root/cmand_*.deb md5sums | (cd / && md5sum --check --quiet)")?;
    Ok(())
}
