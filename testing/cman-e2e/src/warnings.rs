//! Checks the logs of daemons for warnings: a healthy cluster has none.

use crate::cluster::Cluster;
use anyhow::{Result, ensure};

/// Parts of the warnings that a daemon rightly logs if the machine is busy, or if the tests run
/// without root.
const ALWAYS_ALLOWED: [&str; 4] = [
    "this node was stopped for",
    "the state directory is slow",
    "no real-time priority",
    "memory is not locked",
];

/// Fails if the daemon of one of these nodes has ever logged an error, or a warning that contains
/// none of the `expected` phrases.
pub fn expect_only(cluster: &Cluster, numbers: &[usize], expected: &[&str]) -> Result<()> {
    for &number in numbers {
        let log = cluster.node(number)?.log();
        let unexpected = unexpected(&log, expected);
        ensure!(
            unexpected.is_empty(),
            "the daemon of node {number} complained:\n{}\nits log:\n{log}",
            unexpected.join("\n")
        );
    }
    Ok(())
}

fn unexpected<'a>(log: &'a str, expected: &[&str]) -> Vec<&'a str> {
    let is_unexpected = |line: &&str| match line.split(' ').nth(1) {
        Some("info:" | "debug:" | "trace:") => false,
        Some("warning:") => {
            !ALWAYS_ALLOWED.iter().chain(expected).any(|words| line.contains(words))
        }
        // An error, or a line in another format, such as the text of a panic.
        _ => true,
    };
    log.lines().filter(is_unexpected).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warnings_errors_and_panics_are_found() {
        let log = "2026-11-22T20:55:13.938Z info: a warning: of nothing\n\
                   2026-11-22T20:55:13.939Z warning: this node was stopped for 900 ms; look\n\
                   2026-11-22T20:55:13.940Z warning: quorum lost: no votes\n\
                   2026-11-22T20:55:13.941Z error: this node is out of the cluster\n\
                   thread 'main' panicked at src/main.rs:1:1:\n";
        let found = |expected: &[&str]| unexpected(log, expected).len();
        assert_eq!(found(&[]), 3);
        assert_eq!(found(&["quorum lost"]), 2);
        assert_eq!(found(&["quorum lost", "is out of"]), 2, "an error is never expected");
    }
}
