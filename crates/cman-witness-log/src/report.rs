//! What the program of one node shows to all nodes. The daemon announces it as a part of its quorum
//! device (AN-02).

use crate::{
    problem::{Problem, ProblemKind},
    record::{FencedNodes, Stamp, field, ids_of, ids_text},
    voter::Consent,
};
use cman_types::{NodeSet, text::one_line};
use core::time::Duration;

/// A longer problem is cut.
const PROBLEM_CHARS_MAX: usize = 400;

/// The state of the witness on one node.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Report {
    /// The witness that it is about.
    pub id: String,
    /// What is wrong.
    pub problem: Option<Problem>,
    /// Whether the node keeps its vote without the store (W-11).
    pub is_sole: bool,
    /// The number of the last record, and the nodes that it names.
    pub record: Option<(u64, NodeSet)>,
    /// How long the store usually takes for a request.
    pub delay: Option<Duration>,
    /// On a disk: the number that the last probe has left in the slot of the node (DW-10).
    pub mark: Option<u64>,
    /// The node offers to write the record after the one with this number (W-18).
    pub offer: Option<u64>,
    /// The node accepts such an offer.
    pub consent: Option<Consent>,
    /// The last record says that this node counts as fenced (W-22).
    pub fenced: Option<FencedNodes>,
    /// In a trial: for each race that this node has run, how many of its requests have won.
    pub wins: Option<Vec<u8>>,
    /// In a trial: how many steps this node has completed.
    pub steps: u32,
}

impl Report {
    /// One line for each field that has a value.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let cut = |it: &Problem| one_line(&it.text).chars().take(PROBLEM_CHARS_MAX).collect();
        let digits = |wins: &Vec<u8>| wins.iter().map(|won| won.min(&9).to_string()).collect();
        let fields: [(&str, Option<String>); 13] = [
            ("witness", Some(self.id.clone())),
            ("problem", self.problem.as_ref().map(cut)),
            ("code", self.problem.as_ref().map(|it| it.kind.code().to_owned())),
            ("sole", self.is_sole.then(|| "1".to_owned())),
            ("record", self.record.as_ref().map(|(number, _)| number.to_string())),
            ("members", self.record.as_ref().map(|(_, members)| ids_text(members))),
            ("delay_us", self.delay.map(|delay| delay.as_micros().to_string())),
            ("mark", self.mark.map(|mark| mark.to_string())),
            ("offer", self.offer.map(|number| number.to_string())),
            ("consent", self.consent.map(|to| format!("{} {}", to.after, to.stamp.text()))),
            ("fenced", self.fenced.as_ref().map(FencedNodes::text)),
            ("wins", self.wins.as_ref().map(digits)),
            ("steps", (self.steps > 0).then(|| self.steps.to_string())),
        ];
        let line = |(name, value): (&str, Option<String>)| Some(format!("{name} {}\n", value?));
        fields.into_iter().filter_map(line).collect::<String>().into_bytes()
    }

    /// Skips what it cannot read. `None` if the bytes are no report about the witness `id`.
    #[must_use]
    pub fn decode(bytes: &[u8], id: &str) -> Option<Self> {
        let text = core::str::from_utf8(bytes).ok()?;
        let integer = |name| field(text, name)?.parse::<u64>().ok();
        let digit = |digit: char| u8::try_from(digit.to_digit(10)?).ok();
        let kind = ProblemKind::from_code(field(text, "code").unwrap_or_default());
        Some(Self {
            id: field(text, "witness").filter(|&found| found == id)?.to_owned(),
            problem: field(text, "problem").map(|it| kind.with(one_line(it))),
            is_sole: field(text, "sole").is_some(),
            record: integer("record").zip(field(text, "members").and_then(ids_of)),
            delay: integer("delay_us").map(Duration::from_micros),
            mark: integer("mark"),
            offer: integer("offer"),
            consent: field(text, "consent").and_then(consent_of),
            fenced: field(text, "fenced").and_then(FencedNodes::from_text),
            wins: field(text, "wins").and_then(|wins| wins.chars().map(digit).collect()),
            steps: field(text, "steps").and_then(|it| it.parse().ok()).unwrap_or(0),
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
    fn a_report_reaches_other_nodes_whole() {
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

    /// W-18
    #[test]
    fn an_offer_and_a_consent_have_lines_of_their_own() {
        let text = include_bytes!("../../../testing/releases/0.5.0/witness-report");
        let report = Report::decode(text, "a").unwrap();
        assert_eq!((report.offer, report.consent.unwrap().after), (Some(7), 6));
        assert_eq!(report.encode(), text);
        assert_eq!(Report::decode(b"witness a\nconsent 6 900 2\n", "a").unwrap().consent, None);
    }

    #[test]
    fn a_problem_of_an_earlier_release_has_no_code() {
        let report = Report::decode(b"witness a\nproblem it is away\n", "a").unwrap();
        assert_eq!(report.problem, Some(ProblemKind::Other.with("it is away")));
    }

    #[test]
    fn the_text_of_a_store_adds_no_field() {
        let problem = Some(ProblemKind::Lost.with("a\nrecord 5\nmembers 1"));
        let report = Report { id: "a".into(), problem, ..Report::default() };
        assert_eq!(Report::decode(&report.encode(), "a").unwrap().record, None);
    }
}
