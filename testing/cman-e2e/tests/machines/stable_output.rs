//! Extracts the parts of a command's output that must be stable between releases, and compares
//! them. `docs/manual/releases.md` states the promise.
//!
//! An output is reduced to *facts*, which are pairs of a name and a value. Sentences for people and
//! numbers that vary from run to run are left out or masked. A later release may add facts, but
//! must not change or remove one.

use anyhow::{Context, Result};
use serde_json::Value;
use std::collections::BTreeMap;

/// The stable parts of an output by name, such as `.nodes[0].state` or `exit code`.
pub(crate) type Facts = BTreeMap<String, String>;

/// The value of a fact that only has to exist.
const PRESENT: &str = "present";

/// JSON fields with sentences for people. Only their type is compared.
const SENTENCE_FIELDS: &str = "advice alarms error events explanation help limits message \
    messages note notes obstacles reason remarks sentences summary text troubles waits_because why";

/// JSON fields that differ from run to run, or name the release. Only their type is compared.
const VARYING_FIELDS: &str = "active_subsystems changes coordinator daemon_version delay_ms epoch \
    incarnation installed_at joined_at joined_epoch lease_ms_left loss mtu multicast_heard \
    normal_in_ms pid release rss_bytes since stalls token tool_version until utc_offset_s \
    changed_at_ms revision version";

/// JSON fields that may be null or not, depending on timing. They only have to exist.
const MEASURED_FIELDS: &str = "ends_in_ms jitter_us latency_us path promise round_trip_us";

/// The endings of metrics that count or measure something. They only have to exist.
const MEASURED_METRICS: [&str; 4] = ["_total", "_seconds", "_bytes", "_ratio"];

/// Columns with times, counters or sentences. Only their heading and position are compared.
const VARYING_COLUMNS: [&str; 5] = ["SINCE", "REASON", "Token", "Note", "Waits because"];

/// What a command prints.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Format {
    /// The output of `cman_tool` and `ccs_tool`, in which every byte is stable.
    Classic,
    Json,
    Metrics,
    /// A first word that judges the cluster, such as `HEALTHY`. Tables may follow it.
    Verdict,
    Tables,
    /// Sentences for people, of which nothing is stable.
    Sentences,
}

impl Format {
    pub(crate) fn facts(self, output: &str) -> Result<Facts> {
        let mut facts = Facts::new();
        match self {
            Self::Classic => {
                for (line, number) in output.lines().zip(1..) {
                    facts.insert(format!("line {number}"), mask_classic_line(line));
                }
            }
            Self::Json => add_json(&mut facts, "", "", &serde_json::from_str(output)?),
            Self::Metrics => add_metrics(&mut facts, output)?,
            Self::Verdict => {
                let first_word = output.split_whitespace().next().unwrap_or_default();
                facts.insert("verdict".to_owned(), first_word.to_owned());
                add_tables(&mut facts, output);
            }
            Self::Tables => add_tables(&mut facts, output),
            Self::Sentences => {}
        }
        Ok(facts)
    }
}

/// The names of the old facts that have changed or disappeared. New facts are always allowed.
pub(crate) fn changed<'a>(old: &'a Facts, new: &Facts) -> Vec<&'a str> {
    old.keys().filter(|name| old.get(*name) != new.get(*name)).map(String::as_str).collect()
}

fn is_listed(list: &str, name: &str) -> bool {
    list.split_whitespace().any(|listed| listed == name)
}

/// Hides the numbers that differ from run to run, and keeps the layout around them.
fn mask_classic_line(line: &str) -> String {
    if line.starts_with("Cluster Generation: ") || line.starts_with("Active subsystems: ") {
        return line.trim_end_matches(char::is_numeric).to_owned();
    }
    // A row of `cman_tool nodes` has the id, a state of one letter, the number of the membership in
    // which the node has joined, the time of joining, and the name. The digits between the state
    // and the name are masked.
    let id_and_state_width = 10;
    if let Some((id_and_state, rest)) = line.split_at_checked(id_and_state_width)
        && id_and_state.split_whitespace().nth(1).is_some_and(|state| state.len() == 1)
        && let Some((numbers, name)) = rest.rsplit_once("  ")
    {
        return format!("{id_and_state}{}  {name}", numbers.replace(char::is_numeric, "#"));
    }
    line.to_owned()
}

/// Adds `value` and everything in it. `path` becomes the name of its fact, such as
/// `.nodes[0].state`. `field` is the last part of that, and is empty for the root and for the items
/// of an array.
fn add_json(facts: &mut Facts, path: &str, field: &str, value: &Value) {
    let fact = match value {
        _ if is_listed(MEASURED_FIELDS, field) => PRESENT.to_owned(),
        Value::Object(fields) => {
            for (name, value) in fields {
                add_json(facts, &format!("{path}.{name}"), name, value);
            }
            type_name(value).to_owned()
        }
        _ if is_listed(SENTENCE_FIELDS, field) || is_listed(VARYING_FIELDS, field) => {
            type_name(value).to_owned()
        }
        Value::Array(items) if items.iter().any(Value::is_object) => {
            for (index, item) in items.iter().enumerate() {
                // Problems are matched by code and node, so that a new one shifts no others.
                let key = match item["code"].as_str() {
                    Some(code) => format!("{code} {}", item["node"].as_str().unwrap_or("-")),
                    None => index.to_string(),
                };
                add_json(facts, &format!("{path}[{key}]"), "", item);
            }
            type_name(value).to_owned()
        }
        _ => value.to_string(),
    };
    facts.insert(path.to_owned(), fact);
}

const fn type_name(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Bool(_) => "a boolean",
        Value::Number(_) => "a number",
        Value::String(_) => "a string",
        Value::Array(_) => "an array",
        Value::Object(_) => "an object",
    }
}

fn add_metrics(facts: &mut Facts, output: &str) -> Result<()> {
    for line in output.lines().filter(|line| !line.starts_with("# HELP")) {
        // This also splits `# TYPE cman_votes gauge` into a name and a value.
        let (series, value) = line.rsplit_once(' ').context("a metric has no value")?;
        let name = series.split('{').next().unwrap_or(series);
        let is_measured =
            !line.starts_with('#') && MEASURED_METRICS.iter().any(|ending| name.ends_with(ending));
        let value = if is_measured { PRESENT } else { value };
        facts.insert(mask_release_label(series), value.to_owned());
    }
    Ok(())
}

fn mask_release_label(series: &str) -> String {
    if let Some((before, rest)) = series.split_once("release=\"")
        && let Some((_release, after)) = rest.split_once('"')
    {
        return format!("{before}release{after}");
    }
    series.to_owned()
}

/// Adds each table: a line of capitalised headings, and the rows that are aligned with it.
fn add_tables(facts: &mut Facts, output: &str) {
    for paragraph in output.split("\n\n") {
        let mut lines = paragraph.lines();
        let Some(header) = lines.find(|line| is_header(line)) else { continue };
        let starts = column_starts(header);
        let headings = cells(header, &starts);
        // A table is named after its first heading, and a row after its first cell.
        let table = headings[0];

        for (heading, number) in headings.iter().zip(1..) {
            facts.insert(format!("{table} column {number}"), (*heading).to_owned());
        }
        // Skip sentences below the table. Unlike rows, they have no cell at the second column.
        for row in lines.filter(|line| column_starts(line).contains(&starts[1])) {
            let cells = cells(row, &starts);
            for (heading, cell) in headings.iter().zip(&cells) {
                if let Some(stable) = stable_part(heading, cell) {
                    facts.insert(format!("{table} {} {heading}", cells[0]), stable.to_owned());
                }
            }
        }
    }
}

fn is_header(line: &str) -> bool {
    let headings = cells(line, &column_starts(line));
    headings.len() > 1 && headings.iter().all(|heading| heading.starts_with(char::is_uppercase))
}

/// The positions at which cells begin. At least two spaces separate them.
fn column_starts(line: &str) -> Vec<usize> {
    let padded = format!("  {line}");
    let windows = padded.as_bytes().windows(3).enumerate();
    windows
        .filter(|(_, window)| matches!(window, [b' ', b' ', first] if *first != b' '))
        .map(|(position, _)| position)
        .collect()
}

fn cells<'a>(line: &'a str, starts: &[usize]) -> Vec<&'a str> {
    let ends = starts.iter().skip(1).copied().chain([line.len()]);
    let ranges = starts.iter().zip(ends).map(|(start, end)| *start..end.min(line.len()));
    ranges.map(|range| line.get(range).unwrap_or_default().trim()).collect()
}

/// Returns the part of a table cell that must not change, if it has one.
fn stable_part<'a>(heading: &str, cell: &'a str) -> Option<&'a str> {
    if heading == "DETAILS" {
        // The details of a service begin with its address, unless they are a sentence.
        return cell.split(' ').next().filter(|word| word.starts_with(char::is_numeric));
    }
    (!VARYING_COLUMNS.contains(&heading)).then_some(cell)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each case has a piece of `old`, its replacement, and the facts that must then be reported as
    /// changed. An empty list means that the change is allowed.
    fn check(format: Format, old: &str, cases: &[(&str, &str, &[&str])]) {
        let old_facts = format.facts(old).unwrap();
        for (from, to, expected) in cases {
            assert!(old.contains(from), "{from}");
            let new_facts = format.facts(&old.replace(from, to)).unwrap();
            assert_eq!(changed(&old_facts, &new_facts), *expected, "{from} -> {to}");
        }
    }

    #[test]
    fn classic_output_may_differ_only_in_generations_and_times() {
        let old = "Cluster Generation: 8\nQuorum: 2  \n   \
                   1   M  1798752084   2026-01-02 03:04:05  n1\n";
        check(
            Format::Classic,
            old,
            &[
                (": 8", ": 12", &[]),
                ("84   2026", "99   2027", &[]),
                ("04:05", "59:59", &[]),
                ("n1\n", "n1\nNew: 1\n", &[]),
                ("2  \n", "2\n", &["line 2"]),
                (" M ", " X ", &["line 3"]),
                ("02 03", "02T03", &["line 3"]),
                ("n1", "n2", &["line 3"]),
            ],
        );
    }

    #[test]
    fn json_may_gain_fields_and_reword_sentences() {
        let old = r#"{"pid":7,"losses":null,"members":[1,2],"latency_us":5,
            "problems":[{"code":"a","node":"n1","text":"old","severity":"warning"}]}"#;
        check(
            Format::Json,
            old,
            &[
                (":7", r#":8,"new":1"#, &[]),
                ("old", "better", &[]),
                (":5", ":null", &[]),
                ("[{", r#"[{"code":"b"},{"#, &[]),
                (":7", r#":"7""#, &[".pid"]),
                ("null", "0", &[".losses"]),
                ("losses", "renamed", &[".losses"]),
                ("latency_us", "renamed", &[".latency_us"]),
                ("[1,2]", "[1,2,3]", &[".members"]),
                ("warning", "critical", &[".problems[a n1].severity"]),
            ],
        );
        assert!(Format::Json.facts("not JSON").is_err());
    }

    #[test]
    fn metrics_keep_their_types_labels_and_states() {
        let old = "# HELP down Old.\n# TYPE held_bytes gauge\nheld_bytes 7\n\
                   down{service=\"web\"} 1\ninfo{release=\"0.4.0\"} 2\n";
        check(
            Format::Metrics,
            old,
            &[
                ("Old", "Better", &[]),
                (" 7", " 8\nnew 1", &[]),
                ("0.4.0", "0.5.0", &[]),
                ("gauge", "counter", &["# TYPE held_bytes"]),
                ("held_bytes 7\n", "", &["held_bytes"]),
                (" 1", " 0", &["down{service=\"web\"}"]),
                ("service", "name", &["down{service=\"web\"}"]),
            ],
        );
    }

    #[test]
    fn a_verdict_keeps_its_first_word_and_tables_keep_their_columns() {
        let old = "HEALTHY: all is well\n\n  NODE  STATE    REASON\n* n1    member   joined\n\n\
                   SERVICE  DETAILS\nweb      10.0.0.9\nweb cannot run on n2\n";
        check(
            Format::Verdict,
            old,
            &[
                ("all is well", "nothing is wrong", &[]),
                ("joined", "returned", &[]),
                ("cannot run", "is blocked", &[]),
                ("  DETAILS\nweb      10.0.0.9", "   DETAILS   NEW\nweb       10.0.0.9  1", &[]),
                ("HEALTHY", "GOOD", &["verdict"]),
                ("member ", "drained", &["NODE n1 STATE"]),
                ("REASON", "NEW  REASON", &["NODE column 3"]),
                ("10.0.0.9", "10.0.0.9; standby: n2", &["SERVICE web DETAILS"]),
            ],
        );
    }
}
