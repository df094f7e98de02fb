//! The attribute `feature_level` of `<cluster>`.
//!
//! Stored files may have this attribute, with a value from 1 to 5. It does not change what the file
//! means. A higher value says that the file is in a format that this program does not know.

use crate::{
    code::Code,
    diagnostic::Findings,
    value::{self, Number},
};
use roxmltree::Node;

/// The name of the attribute.
pub const LEVEL_ATTRIBUTE: &str = "feature_level";

/// The highest value that a file may state.
pub const LEVEL_MAX: u16 = 5;

/// Returns the level that a file states, or 1 if it states none. A level above [`LEVEL_MAX`] is
/// reported and gives `None`, because the meaning of the rest of the file is then unknown.
pub(crate) fn read(root: Node<'_, '_>, findings: &mut Findings<'_>) -> Option<u16> {
    let help = "leave it out: it has no effect";
    let level = Number::new(1..=u16::MAX, help).of(root, LEVEL_ATTRIBUTE, findings).unwrap_or(1);
    if level <= LEVEL_MAX {
        return Some(level);
    }

    let message = format!(
        "the configuration has feature level {level}, and this release of cman supports levels up \
         to {LEVEL_MAX}"
    );
    let help = "install the later release of cman that has written the file; if you have written \
                it, leave the attribute out";
    findings.report(Code::LevelUnknown, value::span_of(root, LEVEL_ATTRIBUTE), message, help);
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Diagnostics, Parsed};
    use core::time::Duration;

    /// The attribute with each value that a stored file may have, and without it.
    fn all_levels() -> Vec<String> {
        let stated = (1..=LEVEL_MAX).map(|level| format!("feature_level='{level}'"));
        stated.chain([String::new()]).collect()
    }

    fn parse(attributes: &str, inside: &str) -> Result<Parsed, Diagnostics> {
        let text = format!(
            "<cluster name='a' config_version='1' {attributes}>{inside}<clusternodes>\
             <clusternode name='n1' nodeid='1'/><clusternode name='n2' nodeid='2' drained='1'/>\
             </clusternodes></cluster>"
        );
        crate::parse("cluster.conf", text.as_bytes())
    }

    /// Up to release 0.7.0, each of these settings was ignored below some level from 2 to 5.
    #[test]
    fn every_setting_takes_effect_at_every_level() {
        let inside = "<witness url='file:///w' id='a1' ping='10.0.0.254'/><alert command='true'/>\
            <services><service name='db' unit='db' fencing='off' stop_time='15'/></services>";
        let expected = parse("feature_level='5' tolerance='4000'", inside).unwrap().config;
        assert_eq!(expected.tolerance, Some(Duration::from_secs(4)));
        assert_eq!(expected.services[0].stop_time, Duration::from_secs(15));
        assert!(expected.alert.is_some() && expected.nodes[1].drained);
        assert!(expected.witness.as_ref().unwrap().ping.is_some());

        for level in all_levels() {
            let parsed = parse(&format!("{level} tolerance='4000'"), inside).unwrap();
            assert_eq!(parsed.config, expected, "{level}");
            assert!(!parsed.warnings.to_string().contains("level"), "{}", parsed.warnings);
        }
    }

    #[test]
    fn an_invalid_setting_is_refused_at_every_level() {
        for level in all_levels() {
            let refusal = parse(&format!("{level} tolerance='soon'"), "").unwrap_err().to_string();
            for words in ["error", "`tolerance` is \"soon\"", "such as tolerance=\"5000\""] {
                assert!(refusal.contains(words), "{level}: {refusal}");
            }
        }
    }

    /// The file's other settings look wrong, but might be valid in the unknown format.
    #[test]
    fn an_unknown_level_is_the_only_problem_that_is_reported() {
        let refused = parse("feature_level='6'", "<witness/><cman port='x'/>").unwrap_err();
        let codes: Vec<_> = refused.iter().map(|problem| problem.code).collect();
        assert_eq!(codes, [Code::LevelUnknown]);
    }

    #[test]
    fn a_level_must_be_a_positive_number() {
        for bad in ["0", "-1", "x", "65536"] {
            assert!(parse(&format!("feature_level='{bad}'"), "").is_err(), "{bad}");
        }
    }
}
