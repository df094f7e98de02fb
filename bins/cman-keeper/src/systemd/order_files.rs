//! Finds out whether the order of two units comes only from a drop-in that cman has generated.
//!
//! cman starts the units of a service in the order in which the configuration lists them as
//! *steps*. When the steps are rearranged, an order that cman itself has added can be dropped,
//! while one from the units' own files cannot. systemd reports only the merged settings, so the
//! files have to be read.

use cman_config::GENERATED_PREFIX;
use std::{fs, path::Path};

/// A unit, and the paths of its own file and its drop-ins.
pub(super) struct UnitFiles<'a> {
    pub(super) name: &'a str,
    pub(super) paths: Vec<String>,
}

/// Whether cman's files put the unit `later` after `earlier`, while no other file does.
pub(super) fn is_generated(later: &UnitFiles<'_>, earlier: &UnitFiles<'_>) -> bool {
    let (generated, foreign): (Vec<_>, Vec<_>) = later.paths.iter().partition(|path| {
        let name = Path::new(path).file_name().and_then(|name| name.to_str());
        name.is_some_and(|name| name.starts_with(GENERATED_PREFIX))
    });

    generated.iter().any(|path| lists(path, "After", earlier.name))
        && !foreign.iter().any(|path| lists(path, "After", earlier.name))
        && !earlier.paths.iter().any(|path| lists(path, "Before", later.name))
}

/// Whether a setting in a unit file names this unit.
fn lists(path: &str, setting: &str, unit: &str) -> bool {
    let text = fs::read_to_string(path).unwrap_or_default().replace("\\\n", " ");
    let assignments = text.lines().filter_map(|line| line.split_once('='));
    assignments
        .filter(|(key, _)| key.trim() == setting)
        .any(|(_, units)| units.split_whitespace().any(|listed| listed == unit))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_order_is_generated_only_if_neither_unit_asks_for_it() {
        let directory = tempfile::tempdir().unwrap();
        let file = |name: &str, text: &str| {
            let path = directory.path().join(name);
            fs::write(&path, text).unwrap();
            path.to_str().unwrap().to_owned()
        };
        // The arguments are the contents of `a.service`, of `b.service`, and of cman's drop-in for
        // `a.service` (KP-30).
        let is_generated_with = |of_a: &str, of_b: &str, of_cman: &str| {
            let paths = vec![file("a.service", of_a), file("cman-service-db.conf", of_cman)];
            let later = UnitFiles { name: "a.service", paths };
            let earlier = UnitFiles { name: "b.service", paths: vec![file("b.service", of_b)] };
            is_generated(&later, &earlier)
        };

        let after_b = "After=x.service \\\n  b.service";
        assert!(is_generated_with("#After=b.service", "", after_b));
        assert!(!is_generated_with(after_b, "", after_b));
        assert!(!is_generated_with("", "Before = a.service", after_b));
        assert!(!is_generated_with("", "", ""));
    }
}
