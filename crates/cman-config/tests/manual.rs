//! Checks cluster.conf(5): its examples are valid, its messages are real, its tables are complete,
//! and its defaults are those of the code.
#![expect(clippy::unwrap_used, reason = "a manual that cannot be read is a failed test")]

use cman_config::{
    Code, Config, DEVICE_POLL_DEFAULT, DEVICE_POLL_MAX, PORT_DEFAULT, SHUTDOWN_TIMEOUT_DEFAULT,
    SHUTDOWN_TIMEOUT_MAX, TOKEN_DEFAULT, TOKEN_MAX, TOKEN_MIN, parse,
    service_settings::{self, Kind, Value},
};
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
    assert_eq!(examples.len(), 2);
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
