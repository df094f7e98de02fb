//! The systemd units of cman itself. They run on every node, so no service may contain them.

use crate::services::GENERATED_PREFIX;

/// The names of the units, without suffix and instance.
const OWN_UNITS: [&str; 10] = [
    "cman",
    "cman-fence",
    "cman-guard",
    "cman-services",
    "corosync",
    "cman-key-rotation",
    "cman-metrics",
    "cman-notify",
    "cman-web",
    "cman-witness",
];
/// A service with one of the first five units is an error, and the others only get a warning.
/// Earlier releases accepted those, so a running cluster may have such a file (CF-10).
const REFUSED_IN_FILES: usize = 5;

/// Whether a unit, with its suffix, is a part of cman.
#[must_use]
pub fn is_own_unit(unit: &str) -> bool {
    let stem =
        [".service", ".socket", ".timer"].iter().find_map(|suffix| unit.strip_suffix(suffix));
    stem.and_then(|stem| stem.split('@').next()).is_some_and(|name| OWN_UNITS.contains(&name))
        || unit.starts_with(GENERATED_PREFIX)
}

pub(crate) fn is_refused_in_files(unit: &str) -> bool {
    OWN_UNITS.iter().take(REFUSED_IN_FILES).any(|&own| unit.strip_suffix(".service") == Some(own))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_unit_of_the_package_is_known() {
        let files = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../../packaging"));
        let names = files.unwrap().map(|file| file.unwrap().file_name().into_string().unwrap());
        let units: Vec<_> = names.filter(|name| name.ends_with(".service")).collect();
        assert!(units.len() == OWN_UNITS.len() && units.iter().all(|unit| is_own_unit(unit)));
        assert!(is_own_unit("cman-key-rotation.timer"));
        assert!(!is_own_unit("cman-backup.service") && !is_own_unit("cman.mount"));
    }
}
