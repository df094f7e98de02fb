//! Refuses a change of the cluster's configuration that would put data or a secret at risk.
//!
//! Only what the change introduces is refused. A cluster that has such a setting already keeps
//! running, and can still be changed in other ways.

use super::{check::problem_text, obeyed_files};
use crate::submit::Cluster;
use cman_config::{Code, Config, EditableFile, NodeConfig, Parsed, Step};
use cman_tool_support::Failure;
use cman_types::secret::is_secret;
use cman_verdict::words::listed;
use std::collections::BTreeSet;

/// `before` is `None` if there is no usable configuration yet. `files` has the content of both.
pub(super) fn refuse(
    cluster: &Cluster,
    before: Option<&Parsed>,
    after: &Parsed,
    files: [&[u8]; 2],
) -> Result<(), Failure> {
    obeyed_files::refuse_new_exposures(before, after)?;
    refuse_readable_passwords(before, after, files)?;
    refuse_useless_fencing(before, after)?;
    before.map_or(Ok(()), |before| refuse_absent_nodes(cluster, &before.config, &after.config))
}

fn refuse_useless_fencing(before: Option<&Parsed>, after: &Parsed) -> Result<(), Failure> {
    let known = || before.iter().flat_map(|before| before.warnings.iter());
    let mut problems: Vec<_> = after.warnings.iter().collect();
    problems.retain(|problem| {
        matches!(problem.code, Code::FencingUnfit | Code::FenceMethodUseless)
            && known().all(|known| known.message != problem.message)
    });
    if problems.is_empty() {
        return Ok(());
    }
    let lines: Vec<_> = problems.into_iter().map(problem_text).collect();
    Err(Failure::new(
        format!("This fencing would not protect the cluster.\n{}", lines.join("\n")),
        "Nothing was changed.",
    ))
}

/// The configuration travels to all nodes, so without encryption it must not have passwords.
fn refuse_readable_passwords(
    before: Option<&Parsed>,
    after: &Parsed,
    [old, new]: [&[u8]; 2],
) -> Result<(), Failure> {
    let known = before.map(|before| readable_passwords(&before.config, old)).unwrap_or_default();
    let Some((owner, _)) =
        readable_passwords(&after.config, new).difference(&known).next().cloned()
    else {
        return Ok(());
    };
    Err(Failure::new(
        format!("Encryption is off, so anybody on the network could read the secret of {owner}."),
        "Nothing was changed. Switch encryption on, as in cman-key(7). A fence device can also \
         keep its password in an `options_file`.",
    ))
}

/// Each secret in a configuration without encryption, together with what it belongs to.
fn readable_passwords(config: &Config, file: &[u8]) -> BTreeSet<(String, String)> {
    let mut passwords = BTreeSet::new();
    if config.encryption {
        return passwords;
    }

    passwords.extend(fence_passwords(file).unwrap_or_default());
    for service in &config.services {
        for agent in service.steps.iter().filter_map(Step::agent) {
            for (_, value) in agent.parameters.iter().filter(|(name, _)| agent.is_secret(name)) {
                passwords.insert((format!("the service {}", service.name), value.clone()));
            }
        }
    }
    if config.witness.as_ref().is_some_and(|witness| witness.credentials.is_some()) {
        passwords.insert(("the witness".to_owned(), String::new()));
    }
    passwords
}

/// The file is searched, because the parsed configuration lacks the devices that no node uses.
fn fence_passwords(file: &[u8]) -> Option<Vec<(String, String)>> {
    // `key` is the number by which shared disks know a node, and the others name a program or a
    // method.
    let is_password = |name: &str| !name.ends_with("_script") && !matches!(name, "key" | "auth");

    let file = EditableFile::read("", file).ok()?;
    let document = file.document().ok()?;
    let mut passwords = Vec::new();
    for device in document.descendants() {
        if !matches!(device.tag_name().name(), "fencedevice" | "device") {
            continue;
        }
        let owner = format!("the fence device {}", device.attribute("name").unwrap_or_default());
        for option in device.attributes() {
            if is_secret(option.name(), option.value()) && is_password(option.name()) {
                passwords.push((owner.clone(), option.value().to_owned()));
            }
        }
    }
    Some(passwords)
}

/// A node blocks a unit only when it has heard of its service. If it is absent now, its next boot
/// may start the unit first, on a disk that another node is using (KP-50).
fn refuse_absent_nodes(cluster: &Cluster, before: &Config, after: &Config) -> Result<(), Failure> {
    // A node that this change adds has yet to be set up.
    let old_nodes = after.nodes.iter().filter(|node| before.node(node.id).is_some());
    let mut gaining: Vec<_> = old_nodes
        .filter(|node| !units_of(after, node).is_subset(&units_of(before, node)))
        .collect();
    if gaining.is_empty() || cluster.includes_absent() {
        return Ok(());
    }
    let Some(running) = cluster.membership().filter(|running| running.quorate) else {
        return Ok(());
    };

    gaining.retain(|node| !running.members.contains(node.id));
    let Some(first) = gaining.first() else { return Ok(()) };
    let units = units_of(after, first)
        .difference(&units_of(before, first))
        .map(|unit| (*unit).to_owned())
        .collect::<Vec<_>>();
    let nodes = listed(&gaining.iter().map(|node| node.name.clone()).collect::<Vec<_>>());
    Err(Failure::new(
        format!(
            "cman cannot block {} on an absent node, so it cannot rule out that the next boot of \
             {nodes} starts a second instance.",
            listed(&units)
        ),
        format!(
            "Nothing was changed. Start cman on {nodes} first. If nothing there starts the service \
             by itself, you can instead add `--include-absent`."
        ),
    ))
}

/// The systemd units of the services that a node may run.
fn units_of<'c>(config: &'c Config, node: &NodeConfig) -> BTreeSet<&'c str> {
    let services = config.services.iter().filter(|service| service.is_meant_for(node));
    services.flat_map(|service| &service.steps).filter_map(Step::unit).collect()
}
