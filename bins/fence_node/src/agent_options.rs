//! This program as a fence agent: options as `key=value` lines on standard input.
//!
//! `dlm_controld` starts it so (`fence_all` in dlm.conf), with the number of the node as `node` and
//! with options that are not for us, such as `fail_time`. Pacemaker also asks what this
//! agent can do.

use crate::{cli::Cli, target};
use cman_cli::Failure;
use cman_config::Parsed;
use std::io::{self, Read};

/// The most that is read, in bytes.
const INPUT_BYTES_MAX: u64 = 64 << 10;

/// Names that callers use for the node, the most specific first.
const NODE: [&str; 4] = ["node", "nodename", "plug", "port"];

const METADATA: &str = r#"<?xml version="1.0"?>
<resource-agent name="fence_node" shortdesc="Fencing by the methods of cluster.conf">
<longdesc>
fence_node fences a node by the methods of cluster.conf, unless the cluster has done that already.
</longdesc>
<parameters>
<parameter name="action" required="1">
<content type="string" default="off"/>
<shortdesc lang="en">Fencing action</shortdesc>
</parameter>
<parameter name="port" required="0">
<content type="string"/>
<shortdesc lang="en">Name or id of the node</shortdesc>
</parameter>
</parameters>
<actions>
<action name="off"/>
<action name="reboot"/>
<action name="status"/>
<action name="monitor"/>
<action name="list"/>
<action name="metadata"/>
<action name="validate-all"/>
</actions>
</resource-agent>
"#;

/// What a caller wants.
#[derive(Debug)]
pub(crate) enum Request {
    /// Something is to be done with a node.
    Node(Cli),
    /// It only asks about this agent, and this is the answer.
    Answered(String),
}

/// The request on standard input.
pub(crate) fn of_caller(defaults: Cli) -> Result<Request, Failure> {
    let mut input = Vec::new();
    io::stdin().lock().take(INPUT_BYTES_MAX).read_to_end(&mut input).map_err(|error| {
        Failure::new(format!("Cannot read options from standard input: {error}."), "")
    })?;
    read(&String::from_utf8_lossy(&input), defaults)
}

/// The request in these options. `defaults` contains the values of missing options.
///
/// # Errors
/// When they name no node, or an action that a node cannot be fenced with.
fn read(input: &str, defaults: Cli) -> Result<Request, Failure> {
    let mut cli = defaults;
    let lines = input.lines().map(str::trim).filter(|line| !line.starts_with('#'));
    let options: Vec<(&str, &str)> = lines.filter_map(|line| line.split_once('=')).collect();
    // As for other agents, the last value of an option counts.
    let given = |name: &str| {
        let mut found = options.iter().rev().filter(|(known, _)| known.trim() == name);
        found.next().map(|(_, value)| value.trim()).filter(|value| !value.is_empty())
    };
    cli.node = NODE.iter().find_map(|name| given(name)).map(str::to_owned);
    if let Some(config) = given("config") {
        cli.config = Some(config.into());
    }
    if let Some(run_dir) = given("run_dir") {
        cli.run_dir = run_dir.into();
    }
    let action = given("action").or_else(|| given("option")).map(str::to_ascii_lowercase);
    match (action.as_deref(), &cli.node) {
        (Some("metadata"), _) => return Ok(Request::Answered(METADATA.to_owned())),
        (Some("list"), _) => return fenceable(&cli).map(Request::Answered),
        (Some("validate-all"), _) | (Some("monitor"), None) => {
            return fenceable(&cli).map(|_| Request::Answered(String::new()));
        }
        _ => {}
    }
    if cli.node.is_none() {
        return Err(Failure::new(
            "No node is named: not as an argument, and not by `node=` on standard input.",
            "Write `fence_node NODE`; `fence_node --help` shows all options.",
        ));
    }
    match action.as_deref() {
        None | Some("off" | "reboot") => {}
        Some("on") => cli.unfence = true,
        Some("status" | "monitor") => cli.status = true,
        Some(other) => {
            return Err(Failure::new(
                format!("The action \"{}\" is unknown.", other.escape_debug()),
                "Use off, reboot, on, status or monitor.",
            ));
        }
    }
    if let Some(timeout) = given("timeout") {
        let seconds = timeout.parse().ok().filter(|seconds| (1..=86_400).contains(seconds));
        cli.timeout = Some(seconds.ok_or_else(|| {
            let timeout = timeout.escape_debug();
            let sentence = format!("`timeout` is \"{timeout}\", expected 1 to 86400 seconds.");
            Failure::new(sentence, "Correct it where this agent is set up, such as dlm.conf.")
        })?);
    }
    Ok(Request::Node(cli))
}

/// A line for each node that has a method.
fn fenceable(cli: &Cli) -> Result<String, Failure> {
    let Parsed { config, fencing, .. } = target::read(cli)?;
    let has_method = |id| fencing.of(id).is_some_and(|node| !node.methods.is_empty());
    let nodes = config.nodes.iter().filter(|node| has_method(node.id));
    Ok(nodes.flat_map(|node| [node.name.as_str(), ",\n"]).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_cli::arguments;

    fn request(input: &str) -> Result<Cli, Failure> {
        match read(input, arguments::read(&["fence_node".into()]).unwrap())? {
            Request::Node(cli) => Ok(cli),
            Request::Answered(text) => panic!("{text}"),
        }
    }

    #[test]
    fn the_questions_of_pacemaker_are_answered() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let text = "<cluster name=\"a\" config_version=\"1\"><clusternodes>\
            <clusternode name=\"n1\" nodeid=\"1\"/><clusternode name=\"n2\" nodeid=\"2\">\
            <fence><method><device name=\"d\"/></method></fence></clusternode></clusternodes>\
            <fencedevices><fencedevice name=\"d\" agent=\"true\"/></fencedevices></cluster>";
        std::fs::write(&file, text).unwrap();
        for (action, expected) in [("list", "n2,\n"), ("monitor", ""), ("metadata", METADATA)] {
            let input = format!("action={action}\nconfig={}\n", file.path().display());
            let answer = read(&input, arguments::read(&["fence_node".into()]).unwrap()).unwrap();
            assert!(matches!(&answer, Request::Answered(text) if text == expected), "{answer:?}");
        }
    }

    #[test]
    fn the_options_of_dlm_controld_are_understood() {
        let cli = request("timeout=90\nnode=3\nfail_time=1766286000\n").unwrap();
        assert_eq!((cli.node.as_deref(), cli.timeout), (Some("3"), Some(90)));
        assert!(!cli.unfence && !cli.status);
        assert!(request("node=3\naction=on\n").unwrap().unfence);
    }

    #[test]
    fn only_known_actions_fence() {
        assert!(request("node=3\naction=Reboot").is_ok());
        assert!(request("node=3\naction=status").unwrap().status);
        for input in ["node=3\naction=diag", "node=3\noption=enable", "node=3\ntimeout=x"] {
            assert!(request(input).is_err(), "{input}");
        }
    }

    #[test]
    fn a_node_must_be_named() {
        for input in ["", "\n", "node=\n", "#node=3\n", "fail_time=1\n"] {
            assert!(request(input).unwrap_err().sentence.contains("No node"), "{input}");
        }
        assert_eq!(request("port=n2\nnodename=n3").unwrap().node.as_deref(), Some("n3"));
    }
}
