//! Checks cluster.conf(5): its examples are valid, its messages are real, its tables are complete,
//! and its defaults and feature levels are those of the code.
#![expect(clippy::unwrap_used, reason = "a manual that cannot be read is a failed test")]

use cman_config::{
    Code, Config, DEVICE_POLL_DEFAULT, DEVICE_POLL_MAX, PORT_DEFAULT, SHUTDOWN_TIMEOUT_DEFAULT,
    SHUTDOWN_TIMEOUT_MAX, TOKEN_DEFAULT, TOKEN_MAX, TOKEN_MIN, parse,
    service_settings::{self, Kind, Value},
};
use cman_types::FeatureLevel;
use std::{fs, path::Path};

fn manual() -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/manual/cluster.conf.5.md");
    fs::read_to_string(path).unwrap()
}

/// Returns the content of the code blocks that begin with this Markdown fence.
fn blocks<'m>(manual: &'m str, fence: &str) -> Vec<&'m str> {
    manual.split(fence).skip(1).map(|rest| rest.split("\n```").next().unwrap_or(rest)).collect()
}

/// What the manual says about an element, and about each of its attributes, without line breaks.
fn descriptions(manual: &str, element: &str) -> (String, Vec<(String, String)>) {
    let (_, text) = manual.split_once(&format!("\n### {element}\n")).unwrap();
    let chapter = text.split("\n##").next().unwrap();
    let unwrapped = |text: &str| text.split_whitespace().collect::<Vec<_>>().join(" ");
    let mut parts = chapter.split("\n**");
    let introduction = unwrapped(parts.next().unwrap());
    let attributes = parts
        .filter_map(|part| part.split_once("**"))
        // A paragraph may begin with several words in bold, too.
        .filter(|(name, _)| !name.contains(' '))
        .map(|(name, text)| (name.to_owned(), unwrapped(text)));
    (introduction, attributes.collect())
}

/// The number that follows these words in a text.
fn number_after(text: &str, words: &str) -> Option<u16> {
    let (_, rest) = text.split_once(words)?;
    rest.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok()
}

/// Returns the feature level that a setting such as `witness/@ping` needs, or `None` if it needs no
/// higher level than its element. This parses a file of level 1 that has only the setting, and
/// takes the level from the warning.
fn needed_level(path: &str) -> Option<u16> {
    let (elements, attribute) = match path.split_once('@') {
        Some((elements, name)) => (elements, format!(" {name}='1'")),
        None => (path, String::new()),
    };
    let elements: Vec<_> = elements.split_terminator('/').collect();

    let mut text = "<cluster".to_owned();
    text.extend(elements.iter().map(|name| format!("><{name}")));
    text += &format!("{attribute}>");
    text.extend(elements.iter().rev().map(|name| format!("</{name}>")));
    text += "</cluster>";

    // Such a file lacks its nodes, so it is never valid.
    let problems = parse("cluster.conf", text.as_bytes()).unwrap_err().to_string();
    number_after(&problems, &format!("`{path}` needs feature level "))
}

/// The paths of the elements below `<cluster>`, such as `services/service`. Each release has a list
/// of its settings, in which a line with `#` is a comment and one with `@` an attribute.
fn element_paths() -> Vec<String> {
    let releases = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../testing/releases");
    let mut paths = Vec::new();
    for release in fs::read_dir(releases).unwrap() {
        let list = release.unwrap().path().join("settings.txt");
        if list.exists() {
            let list = fs::read_to_string(list).unwrap();
            paths.extend(list.lines().filter(|line| !line.contains(['#', '@'])).map(str::to_owned));
        }
    }
    paths
}

/// The manual must state the level of every element and attribute that needs one (CF-10).
#[test]
fn the_feature_levels_are_those_of_the_manual() {
    let manual = manual();
    assert!(manual.contains(&format!("supports the levels 1 to {}.", FeatureLevel::HIGHEST)));

    let mut elements = vec![("cluster".to_owned(), String::new())];
    for path in element_paths() {
        let name = path.rsplit('/').next().unwrap();
        let (introduction, _) = descriptions(&manual, name);
        let stated = number_after(&introduction.to_lowercase(), "needs feature level ");
        assert_eq!(stated, needed_level(&path), "the feature level of {path}");
        elements.push((name.to_owned(), format!("{path}/")));
    }
    assert!(elements.iter().any(|(name, _)| name == "service"), "the samples are missing");

    for (name, prefix) in elements {
        for (attribute, text) in descriptions(&manual, &name).1 {
            let path = format!("{prefix}@{attribute}");
            let stated = number_after(&text, "Needs feature level ");
            assert_eq!(stated, needed_level(&path), "the feature level of {path}");
        }
    }
}

#[test]
fn the_defaults_of_services_are_those_of_the_manual() {
    let (_, attributes) = descriptions(&manual(), "service");
    for setting in service_settings::ALL {
        let Some(default) = setting.default else { continue };
        let default = match (default, setting.kind) {
            (Value::Time(time), _) => time.as_secs().to_string(),
            (Value::Text(word), _) => word.to_owned(),
            (Value::Port(port), _) => port.to_string(),
            (Value::Switch(is_on), Kind::OnOff) => if is_on { "on" } else { "off" }.to_owned(),
            (Value::Switch(is_on), _) => u8::from(is_on).to_string(),
        };
        let (name, text) = attributes.iter().find(|(name, _)| name == setting.name).unwrap();
        let stated = text.split_once("Default: ").and_then(|(_, rest)| rest.split(' ').next());
        let stated = stated.map(|word| word.trim_matches(['`', '.', ',']));
        assert_eq!(stated, Some(default.as_str()), "the default of {name}");
    }
}

#[test]
fn every_code_is_in_the_manual() {
    let manual = manual();
    for code in Code::ALL {
        let row = format!("| {code} | {} |", code.severity());
        assert!(manual.contains(&row), "cluster.conf(5) has no row that begins `{row}`");
    }
}

#[test]
fn every_example_is_valid() {
    let manual = manual();
    let examples = blocks(&manual, "```xml\n");
    // This makes sure that the search has found all examples.
    assert_eq!(examples.len(), 5);
    for example in examples {
        let parsed = parse("cluster.conf", example.as_bytes());
        let parsed = parsed.unwrap_or_else(|problems| panic!("{problems}"));
        assert!(parsed.warnings.is_empty(), "{}", parsed.warnings);
    }
}

#[test]
fn the_example_of_a_message_is_real() {
    let body = "<cluster name=\"a\" config_version=\"1\">\n  <!-- -->\n  <cman port=\"70000\"/>\n\
                <clusternodes><clusternode name=\"n1\" nodeid=\"1\"/></clusternodes></cluster>";
    let problems = parse("cluster.conf", body.as_bytes()).unwrap_err().to_string();
    assert!(manual().contains(&problems), "{problems}");
}

/// The table of quorum disks must follow from the rule that quorum is a majority of the expected
/// votes (R-141).
#[test]
fn the_table_of_quorum_disks_is_right() {
    let manual = manual();
    let (_, table) = manual.split_once("| nodes | votes of the disk |").unwrap();
    let rows = table.lines().skip(2).take_while(|line| line.starts_with('|'));
    let mut count = 0;
    for row in rows {
        let cells = row.split('|').filter_map(|cell| cell.trim().parse().ok());
        let [nodes, disk, expected, quorum, with_disk, without] =
            <[u32; 6]>::try_from(cells.collect::<Vec<_>>()).unwrap();

        let names: String = (1..=nodes)
            .map(|id| format!("<clusternode name=\"n{id}\" nodeid=\"{id}\"/>"))
            .collect();
        let text = format!(
            "<cluster name=\"a\" config_version=\"1\"><quorumd votes=\"{disk}\"/><clusternodes>\
             {names}</clusternodes></cluster>"
        );
        let config = parse("cluster.conf", text.as_bytes()).unwrap().config;
        assert_eq!((config.expected_votes, config.expected_votes / 2 + 1), (expected, quorum));

        // The last two columns say how many nodes may fail, with and without the disk.
        let may_fail = |disk| (0..nodes).rev().find(|failed| nodes - failed + disk >= quorum);
        assert_eq!((may_fail(disk), may_fail(0)), (Some(with_disk), Some(without)), "{row}");
        count += 1;
    }
    // This makes sure that all rows of the table were read.
    assert_eq!(count, 9);
}

#[test]
fn the_defaults_are_those_of_the_manual() {
    let text = cman_config::template("alpha", &[(1, "n1")], None);
    let Config {
        cluster_id,
        port,
        token,
        encryption,
        two_node,
        wait_for_all,
        shutdown_timeout,
        device_poll,
        ..
    } = parse("cluster.conf", text.as_bytes()).unwrap().config;
    let manual = manual();
    assert!(manual.contains(&format!("`alpha` is {cluster_id}")));
    assert_eq!((port, token), (PORT_DEFAULT, TOKEN_DEFAULT));
    // The daemon uses two ports: the configured one, and the one below it.
    assert!(manual.contains(&format!("Default: {port}, and thus {}.", port - 1)));
    assert!(manual.contains(&format!("milliseconds. Default: {}.", token.as_millis())));
    let low = TOKEN_MIN.as_millis();
    let high = TOKEN_MAX.as_millis();
    assert!(manual.contains(&format!("from {low} to {high} milliseconds")));

    assert_eq!(shutdown_timeout, SHUTDOWN_TIMEOUT_DEFAULT);
    let high = SHUTDOWN_TIMEOUT_MAX.as_millis();
    let default = shutdown_timeout.as_millis();
    let sentence =
        format!("from 1 to {high} milliseconds.\n  Default: {default}. *Why:* a program");
    assert!(manual.contains(&sentence), "{sentence}");

    assert_eq!(device_poll, DEVICE_POLL_DEFAULT);
    let high = DEVICE_POLL_MAX.as_millis();
    let default = device_poll.as_millis();
    let sentence = format!("from 1 to {high} milliseconds.\n  Default: {default}. *Why:* a device");
    assert!(manual.contains(&sentence), "{sentence}");

    assert_eq!((encryption, two_node, wait_for_all), (true, false, false));
}
