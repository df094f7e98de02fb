//! The report with which a node's witness program informs the other nodes (AN-02).
//!
//! The witness is a log on shared storage, the *store*, whose last record says which nodes have a
//! deciding vote. Each node runs a program that accesses this log. Its report serves the status
//! display, and also lets these programs coordinate with each other.
//!
//! A report is a text with one `name value` pair in each line.

use crate::{
    problem::{Problem, ProblemKind},
    record::{FencedNodes, Stamp, field, ids_of, ids_text},
    voter::Consent,
};
use cman_types::{NodeSet, text::one_line};
use core::time::Duration;

/// The description of a problem is truncated to this length.
const PROBLEM_CHARS_MAX: usize = 400;

/// The state of the witness, as one node sees it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Report {
    /// The id of the witness.
    pub id: String,
    /// What is wrong, if anything.
    pub problem: Option<Problem>,
    /// Whether this node has a *sole* vote: no other node may write the next record, so this one
    /// keeps the vote even while it cannot reach the store (W-11).
    pub is_sole: bool,
    /// The number of the last record, and the nodes that it names.
    pub record: Option<(u64, NodeSet)>,
    /// How long the store usually takes for a request.
    pub delay: Option<Duration>,
    /// A number that this node has written to a shared disk. The others look for it there, to check
    /// that they really use the same disk (DW-10).
    pub mark: Option<u64>,
    /// The node offers to write the record after the one with this number, on behalf of a node that
    /// has the vote but cannot reach the store (W-18).
    pub offer: Option<u64>,
    /// The node accepts another node's offer to write on its behalf.
    pub consent: Option<Consent>,
    /// The last record says that the other nodes have counted this one as fenced (W-22).
    pub fenced: Option<FencedNodes>,
    /// A new store is tested with *races*, in which all nodes try to create the same object. This
    /// tells for each race so far how many of this node's requests have succeeded.
    pub wins: Option<Vec<u8>>,
    /// How many steps of that test this node has completed, so that the nodes can keep in step.
    pub steps: u32,
}

impl Report {
    /// Writes one line for each field that has a value.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut lines = vec![format!("witness {}", self.id)];
        if let Some(problem) = &self.problem {
            // The text may come from the store, and must not be able to add lines to the report.
            let text: String = one_line(&problem.text).chars().take(PROBLEM_CHARS_MAX).collect();
            lines.push(format!("problem {text}"));
            lines.push(format!("code {}", problem.kind.code()));
        }
        if self.is_sole {
            lines.push("sole 1".to_owned());
        }
        if let Some((number, members)) = &self.record {
            lines.push(format!("record {number}"));
            lines.push(format!("members {}", ids_text(members)));
        }
        if let Some(delay) = self.delay {
            lines.push(format!("delay_us {}", delay.as_micros()));
        }
        if let Some(mark) = self.mark {
            lines.push(format!("mark {mark}"));
        }
        if let Some(number) = self.offer {
            lines.push(format!("offer {number}"));
        }
        if let Some(consent) = self.consent {
            lines.push(format!("consent {} {}", consent.after, consent.stamp.text()));
        }
        if let Some(fenced) = &self.fenced {
            lines.push(format!("fenced {}", fenced.text()));
        }
        if let Some(wins) = &self.wins {
            // Each race gets one digit.
            let digits: String = wins.iter().map(|&count| count.min(9).to_string()).collect();
            lines.push(format!("wins {digits}"));
        }
        if self.steps > 0 {
            lines.push(format!("steps {}", self.steps));
        }
        (lines.join("\n") + "\n").into_bytes()
    }

    /// Reads a report, and skips the lines that it does not understand. Returns `None` if the bytes
    /// are not a report about the witness `id`.
    #[must_use]
    pub fn decode(bytes: &[u8], id: &str) -> Option<Self> {
        let text = core::str::from_utf8(bytes).ok()?;
        if field(text, "witness")? != id {
            return None;
        }

        let integer = |name| field(text, name)?.parse::<u64>().ok();
        let digit = |digit: char| u8::try_from(digit.to_digit(10)?).ok();
        let kind = ProblemKind::from_code(field(text, "code").unwrap_or_default());
        Some(Self {
            id: id.to_owned(),
            problem: field(text, "problem").map(|problem| kind.with(one_line(problem))),
            is_sole: field(text, "sole").is_some(),
            record: integer("record").zip(field(text, "members").and_then(ids_of)),
            delay: integer("delay_us").map(Duration::from_micros),
            mark: integer("mark"),
            offer: integer("offer"),
            consent: field(text, "consent").and_then(consent_of),
            fenced: field(text, "fenced").and_then(FencedNodes::from_text),
            wins: field(text, "wins").and_then(|wins| wins.chars().map(digit).collect()),
            steps: field(text, "steps").and_then(|steps| steps.parse().ok()).unwrap_or(0),
        })
    }
}

fn consent_of(text: &str) -> Option<Consent> {
    let (after, stamp) = text.split_once(' ')?;
    Some(Consent { after: after.parse().ok()?, stamp: Stamp::from_text(stamp)? })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_is_written_and_read_as_in_release_0_4_0() {
        let report = Report {
            id: "ab12".into(),
            problem: Some(ProblemKind::Unreachable.with("the store is away")),
            is_sole: true,
            record: Some((9, ids_of("1 3").unwrap())),
            delay: Some(Duration::from_millis(12)),
            mark: Some(31),
            wins: Some(vec![1, 0, 2]),
            steps: 4,
            ..Report::default()
        };
        let stored = include_str!("../../../testing/releases/0.4.0/witness-report");
        assert_eq!(String::from_utf8(report.encode()).unwrap(), stored);
        assert_eq!(Report::decode(&report.encode(), "ab12"), Some(report.clone()));
        assert_eq!(Report::decode(&report.encode(), "other"), None);
        assert_eq!(Report::decode(b"\xff", "ab12"), None);
    }

    /// Release 0.5.0 added these lines. A consent with an incomplete stamp is ignored (W-18).
    #[test]
    fn an_offer_and_a_consent_have_lines_of_their_own() {
        let text = include_bytes!("../../../testing/releases/0.5.0/witness-report");
        let report = Report::decode(text, "a").unwrap();
        assert_eq!(report.offer, Some(7));
        assert_eq!(report.consent.unwrap().after, 6);
        assert_eq!(report.encode(), text);
        // The stamp after the record number 6 has only two of its three numbers.
        assert_eq!(Report::decode(b"witness a\nconsent 6 900 2\n", "a").unwrap().consent, None);
    }

    #[test]
    fn a_problem_of_an_earlier_release_has_no_code() {
        let report = Report::decode(b"witness a\nproblem it is away\n", "a").unwrap();
        assert_eq!(report.problem, Some(ProblemKind::Other.with("it is away")));
    }

    #[test]
    fn line_breaks_in_a_problem_cannot_forge_other_fields() {
        let problem = Some(ProblemKind::Lost.with("a\nrecord 5\nmembers 1"));
        let report = Report { id: "a".into(), problem, ..Report::default() };
        assert_eq!(Report::decode(&report.encode(), "a").unwrap().record, None);
    }
}
