//! The feature level of a file, and the settings that need a level (CF-10).
//!
//! Nodes of different releases must understand a file in the same way. An earlier release ignores a
//! setting that it does not know, and refuses a file whose feature level is too high for it. So a
//! release that knows the setting must ignore it too, until the level of the file keeps earlier
//! releases out. Such *later settings* are blanked out before the file is interpreted, so that no
//! other module can forget to check the level.

use crate::{
    code::Code,
    diagnostic::Findings,
    fencing::OPTIONS_FILE,
    schema::{CLUSTER, Child, Element, Treatment},
    value::{self, Number},
};
use cman_types::FeatureLevel;
use core::ops::Range;
use roxmltree::Node;

/// The attribute of `<cluster>` that names the level.
pub const LEVEL_ATTRIBUTE: &str = "feature_level";

/// The feature levels that a release supports. Tests use this type to imitate other releases.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Levels {
    pub(crate) highest: FeatureLevel,
    /// All elements and attributes that were added after the first level.
    pub(crate) settings: fn() -> Vec<LaterSetting>,
}

/// An element or attribute that counts only from a level on.
#[derive(Debug)]
pub struct LaterSetting {
    /// Its place below `<cluster>`, such as `witness` or `clusternodes/clusternode/@site`.
    pub path: String,
    /// The level that has added it.
    pub level: FeatureLevel,
}

/// Returns all elements and attributes that need a higher feature level than the element around
/// them. Each element comes before its attributes and children.
#[must_use]
pub fn later_settings() -> Vec<LaterSetting> {
    // The schema does not list the options of fence devices, and this is the only one that cman
    // reads itself.
    let options_file = format!("fencedevices/fencedevice/@{OPTIONS_FILE}");
    let mut later = vec![LaterSetting::new(&options_file, FeatureLevel::FENCE_OPTIONS_FILE)];
    collect_later_settings(&CLUSTER, "", FeatureLevel::BASE, &mut later);
    later
}

/// Adds everything within `element` that needs more than `level`, which is the level at which the
/// element itself counts. `prefix` is the path of the element, with a final slash.
fn collect_later_settings(
    element: &Element,
    prefix: &str,
    level: FeatureLevel,
    later: &mut Vec<LaterSetting>,
) {
    for &(name, treatment) in element.attributes {
        if let Treatment::ReadFrom(needed) = treatment
            && needed > level
        {
            later.push(LaterSetting::new(&format!("{prefix}@{name}"), needed));
        }
    }

    for child in element.children {
        let Child::Checked(child) = child else { continue };
        let path = format!("{prefix}{}", child.name);
        if child.level > level {
            later.push(LaterSetting::new(&path, child.level));
        }
        collect_later_settings(child, &format!("{path}/"), level.max(child.level), later);
    }
}

impl Levels {
    /// The levels of this release.
    pub(crate) const SUPPORTED: Self =
        Self { highest: FeatureLevel::HIGHEST, settings: later_settings };

    /// Reads the level of a file. An unsupported level is reported and gives `None`, because the
    /// meaning of the rest of the file is then unknown.
    pub(crate) fn read(
        self,
        root: Node<'_, '_>,
        findings: &mut Findings<'_>,
    ) -> Option<FeatureLevel> {
        let help = "leave it out: the command that needs a higher level writes it";
        let given = Number::new(1..=u16::MAX, help).of(root, LEVEL_ATTRIBUTE, findings);
        let level = given.map_or(FeatureLevel::BASE, FeatureLevel);
        let highest = self.highest;
        if level <= highest {
            return Some(level);
        }

        let message = format!(
            "the configuration has feature level {level}, and this release of cman supports \
             levels up to {highest}"
        );
        let help = "install the release of cman that the other nodes have";
        findings.report(Code::LevelUnknown, value::span_of(root, LEVEL_ATTRIBUTE), message, help);
        None
    }

    /// Reports each setting that needs more than `level`, and returns the text of the document with
    /// spaces in their place. The result is `None` if there is no such setting.
    pub(crate) fn without_later_settings(
        self,
        root: Node<'_, '_>,
        level: FeatureLevel,
        findings: &mut Findings<'_>,
    ) -> Option<String> {
        let mut text = None;
        for setting in (self.settings)().iter().filter(|setting| setting.level > level) {
            for place in setting.places(root) {
                setting.report(place.clone(), level, findings);
                let text = text.get_or_insert_with(|| root.document().input_text().to_owned());
                text.replace_range(place.clone(), &" ".repeat(place.len()));
            }
        }
        text
    }
}

impl LaterSetting {
    fn new(path: &str, level: FeatureLevel) -> Self {
        Self { path: path.to_owned(), level }
    }

    /// Returns the ranges of the text in which the document has this setting.
    #[must_use]
    pub fn places(&self, root: Node<'_, '_>) -> Vec<Range<usize>> {
        let mut elements = vec![root];
        for step in self.path.split('/') {
            if let Some(name) = step.strip_prefix('@') {
                let found = elements.iter().filter_map(|&element| value::attribute(element, name));
                return found.map(|attribute| attribute.range()).collect();
            }
            elements =
                elements.iter().flat_map(|&element| value::children(element, step)).collect();
        }
        elements.iter().map(Node::range).collect()
    }

    fn report(&self, place: Range<usize>, level: FeatureLevel, findings: &mut Findings<'_>) {
        let Self { path, level: needed } = self;
        let code = if path.contains('@') { Code::UnknownAttribute } else { Code::UnknownElement };
        let message = format!(
            "`{path}` needs feature level {needed}, and has no effect in this file of level {level}"
        );
        let help = format!(
            "write {LEVEL_ATTRIBUTE}=\"{needed}\" in `<cluster>` when all nodes support that level"
        );
        findings.report(code, place, message, help);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Diagnostics, Parsed, parse_with};
    use std::collections::BTreeSet;

    /// An imaginary release in which the element `guard` and the attribute `votes` are later
    /// settings.
    const LATER: Levels = Levels {
        highest: FeatureLevel(3),
        settings: || {
            vec![
                LaterSetting::new("guard", FeatureLevel(2)),
                LaterSetting::new("clusternodes/clusternode/@votes", FeatureLevel(3)),
            ]
        },
    };

    /// A release that knows only the first level.
    const FIRST: Levels = Levels { highest: FeatureLevel::BASE, settings: Vec::new };

    fn parse(levels: Levels, level: &str, inside: &str) -> Result<Parsed, Diagnostics> {
        let text = format!(
            "<cluster name=\"a\" config_version=\"1\" {level}>{inside}<clusternodes>\
             <clusternode name=\"n1\" nodeid=\"1\" votes=\"2\"/>\
             <clusternode name=\"n2\" votes=\"3\" nodeid=\"2\"/></clusternodes></cluster>"
        );
        parse_with(levels, "cluster.conf", text.as_bytes())
    }

    fn codes(problems: &Diagnostics) -> Vec<Code> {
        problems.iter().map(|problem| problem.code).collect()
    }

    /// The guard needs level 2 here, and the votes need level 3 (CF-10).
    #[test]
    fn a_setting_counts_only_from_its_level_on() {
        let read = |level| {
            let Parsed { config, warnings, .. } = parse(LATER, level, "<guard/>").unwrap();
            (config.feature_level.0, config.guard.is_some(), config.expected_votes, warnings.len())
        };

        // The columns are: level, whether there is a guard, expected votes, number of warnings. The
        // nodes have 2 + 3 votes, or one each while `votes` is ignored. Each ignored setting gives
        // a warning.
        assert_eq!(read(""), (1, false, 2, 3));
        assert_eq!(read("feature_level=\"1\""), (1, false, 2, 3));
        assert_eq!(read("feature_level=\"2\""), (2, true, 2, 2));
        assert_eq!(read("feature_level=\"3\""), (3, true, 5, 0));
    }

    /// The file may have been activated when no node knew the element, so a later release must not
    /// refuse the file, even if the element is invalid (CF-10).
    #[test]
    fn below_its_level_a_setting_is_only_a_warning_whatever_it_contains() {
        let guard = "<guard timeout=\"größer\">text</guard>";
        let parsed = parse(LATER, "", guard).unwrap();
        assert_eq!(codes(&parsed.warnings)[0], Code::UnknownElement);
        assert!(parsed.warnings.to_string().contains("`guard` needs feature level 2"));
        assert!(parse(LATER, "feature_level=\"2\"", guard).is_err());
    }

    /// Two releases that read the same file differently could not form a cluster (CF-08, CF-10).
    #[test]
    fn releases_with_and_without_a_setting_read_a_file_of_the_first_level_alike() {
        const SITES: Levels = Levels {
            highest: FeatureLevel(2),
            settings: || vec![LaterSetting::new("sites", FeatureLevel(2))],
        };
        let [old, new] =
            [FIRST, SITES].map(|levels| parse(levels, "", "<sites votes=\"2\"/>").unwrap());
        assert_eq!((&old.config, old.content_hash), (&new.config, new.content_hash));
        assert_eq!([codes(&old.warnings), codes(&new.warnings)], [[Code::UnknownElement]; 2]);
    }

    /// The file's other settings look wrong, but might be valid at the unknown level (CF-10).
    #[test]
    fn an_unknown_level_is_the_only_problem_that_is_reported() {
        let refused = parse(FIRST, "feature_level=\"2\"", "<witness/><cman port=\"x\"/>");
        assert_eq!(codes(&refused.unwrap_err()), [Code::LevelUnknown]);
        for bad in ["0", "-1", "x", "65536"] {
            assert!(parse(LATER, &format!("feature_level=\"{bad}\""), "").is_err(), "{bad}");
        }
    }

    /// The paths of all settings within an element that have an effect.
    fn settings(prefix: &str, element: &Element) -> Vec<String> {
        let attributes = element.attributes.iter().filter(|(_, treatment)| treatment.is_read());
        let mut paths: Vec<_> = attributes.map(|(name, _)| format!("{prefix}@{name}")).collect();
        for child in element.children {
            let path = format!("{prefix}{}", child.name());
            match child {
                Child::Checked(known) => paths.extend(settings(&format!("{path}/"), known)),
                Child::Unchecked(_, Treatment::Read) => {}
                Child::Unchecked(..) => continue,
            }
            paths.push(path);
        }
        paths
    }

    /// Each release has stored a list of the settings that it added. If this test fails for a new
    /// setting, give the setting a new level in the schema, and do not edit those lists (CF-10).
    #[test]
    fn each_setting_that_a_release_ignores_needs_a_higher_level() {
        let releases = [
            (FeatureLevel(1), include_str!("../../../testing/releases/0.2.0/settings.txt")),
            (FeatureLevel(3), include_str!("../../../testing/releases/0.4.0/settings.txt")),
            (FeatureLevel(4), include_str!("../../../testing/releases/0.5.0/settings.txt")),
            (FeatureLevel(5), include_str!("../../../testing/releases/0.6.0/settings.txt")),
        ];
        let mut stored = BTreeSet::new();
        // At the highest level of each release, exactly the settings that it knew must have an
        // effect.
        for (level, added) in releases {
            let is_later = |path: &String| {
                let mut later =
                    later_settings().into_iter().filter(|setting| setting.level > level);
                later.any(|setting| format!("{path}/").starts_with(&format!("{}/", setting.path)))
            };

            let mut read = settings("", &CLUSTER);
            read.retain(|path| !is_later(path));
            stored.extend(added.lines().filter(|line| !line.starts_with('#')));
            assert_eq!(read.iter().map(String::as_str).collect::<BTreeSet<_>>(), stored);
        }
    }
}
