//! The units of the package. Each belongs to its own node, so no service can have it.

use crate::services::GENERATED_PREFIX;

/// Their names without suffix and instance.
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
/// The first of them make a file unusable. This cannot grow, because a file with one of the others
/// may be in force (CF-10).
const REFUSED_IN_FILES: usize = 5;

/// Whether a unit, with its suffix, is a part of cman.
#[must_use]
pub fn is_own_unit(unit: &str) -> bool {
    let stem = [".service", ".socket", ".timer"].iter().find_map(|it| unit.strip_suffix(it));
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
        assert!(units.len() == OWN_UNITS.len() && units.iter().all(|it| is_own_unit(it)));
        assert!(is_own_unit("cman-key-rotation.timer"));
        assert!(!is_own_unit("cman-backup.service") && !is_own_unit("cman.mount"));
    }
}
