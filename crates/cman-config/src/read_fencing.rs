//! Reads the elements about fencing into a [`Fencing`].
//!
//! A `fencedevice` defines a device, and names its *agent*, the program that controls it. Each node
//! has a list of `method` elements, whose `device` elements refer to those definitions.
//!
//! All problems here are warnings, because the cluster itself works without fencing, and files of
//! the original cman must stay usable. A method or device that cannot be used is kept together with
//! the reason, which the fencing program then reports.

use crate::{
    code::Code,
    diagnostic::Findings,
    elements::NodeRead,
    fencing::{
        AutomaticFencing, Definition, FENCE_DELAY_MAX, FenceDevice, FenceMethod, FenceOption,
        Fencing, GUARD_AGENT, NodeFencing, Settings, Uses,
    },
    suggest::nearest,
    text::shown,
    value::{attribute, child, children, span_of, switch, tag_span},
};
use core::time::Duration;
use roxmltree::Node;
use std::{collections::BTreeMap, sync::Arc};

/// By default, absent nodes have this long to join before they are fenced.
const POST_JOIN_DELAY_DEFAULT_SECONDS: u64 = 6;
/// The default of all other delays.
const NO_DELAY_SECONDS: u64 = 0;

/// Reads the fence devices, the methods of all nodes, and the settings of automatic fencing.
pub(crate) fn fencing(
    root: Node<'_, '_>,
    nodes: &[NodeRead<'_, '_>],
    findings: &mut Findings<'_>,
) -> Fencing {
    let devices = Devices::read(root, findings);
    let mut fencing = Fencing::default();
    let mut not_fenced = Vec::new();
    let mut key_owners = BTreeMap::new();
    for node in nodes {
        let fence = child(node.element, "fence");
        let unfence = child(node.element, "unfence");
        let methods = fence.map(|fence| methods(fence, &devices, findings)).unwrap_or_default();
        let unfence =
            unfence.map_or_else(|| Ok(Vec::new()), |element| devices.uses(element, findings));
        report_shared_keys(node, &methods, &mut key_owners, findings);
        if methods.is_empty() {
            not_fenced.push(node);
        }

        let has_settings = fence.is_some() || unfence != Ok(Vec::new());
        if has_settings && let Some(id) = node.id {
            fencing.nodes.push(NodeFencing { node: id, methods, unfence });
        }
    }
    fencing.nodes.sort_by_key(|found| found.node);
    fencing.automatic =
        child(root, "fence_daemon").and_then(|element| automatic(element, findings));

    // A cluster without any fencing needs no warning.
    if not_fenced.len() < nodes.len() {
        for node in not_fenced {
            report_not_fenced(node, findings);
        }
    }
    fencing
}

/// Reads `fence_daemon`. The result is `None` unless the element switches automatic fencing on.
fn automatic(element: Node<'_, '_>, findings: &mut Findings<'_>) -> Option<AutomaticFencing> {
    if !switch(element, "automatic", findings) {
        let message = "this version does nothing with `<fence_daemon>`";
        let help = "write automatic=\"1\" in it if cman should fence lost nodes itself; otherwise \
                    that is left to programs such as dlm_controld";
        findings.report(Code::NotUsedYet, tag_span(element), message, help);
        return None;
    }

    // As in the original cman, a delay of -1 never ends.
    let seconds = |name, default, findings: &mut Findings<'_>| match given(element, name) {
        Some(text) if text.trim() == "-1" => Duration::MAX,
        Some(text) => delay(text, name, default, element, findings),
        None => Duration::from_secs(default),
    };
    Some(AutomaticFencing {
        after_loss: seconds("post_fail_delay", NO_DELAY_SECONDS, findings),
        after_join: seconds("post_join_delay", POST_JOIN_DELAY_DEFAULT_SECONDS, findings),
        fences_unknown: !switch(element, "clean_start", findings),
    })
}

/// Warns of kinds of fencing that cannot protect this cluster.
pub(crate) fn report_unfit(
    root: Node<'_, '_>,
    fencing: &Fencing,
    two_node: bool,
    findings: &mut Findings<'_>,
) {
    let mut report = |element: Node<'_, '_>, message: &str, help: &str| {
        findings.report(Code::FencingUnfit, tag_span(element), message, help);
    };

    // The *guard* is a program that lets the watchdog reset a node without quorum. The agent
    // `fence_cman` only waits for that reset.
    let guard = child(root, "guard");
    if two_node && let Some(guard) = guard {
        report(
            guard,
            "two nodes alone cannot use the guard: each would assume that the other is dead",
            "add a witness or a third node, or use a power switch; see cman-two-nodes(7)",
        );
    }

    let methods = fencing.nodes.iter().flat_map(|node| &node.methods);
    let mut devices = methods.flat_map(|method| method.devices.iter().flatten());
    let lacks_guard = guard.is_none() && devices.any(|device| device.agent() == GUARD_AGENT);
    if lacks_guard && let Some(element) = child(root, "fencedevices") {
        report(
            element,
            "the agent fence_cman always fails, because there is no `<guard>`",
            "write `<guard/>` within `<cluster>`; see cman-guard(8)",
        );
    }

    // A device that has to unfence a node cuts it off from the storage. Only the first method is
    // judged, because a later one is better than no fencing.
    let fences_at_storage = fencing.nodes.iter().any(|node| {
        let is_at_storage = |device: &FenceDevice| {
            device.has_storage_agent()
                || node.unfence.iter().flatten().any(|unfences| unfences.name() == device.name())
        };
        let first = node.methods.first().and_then(|method| method.devices.as_ref().ok());
        first.is_some_and(|devices| devices.iter().all(is_at_storage))
    });
    if two_node
        && fencing.automatic.is_some()
        && fences_at_storage
        && let Some(element) = child(root, "fence_daemon")
    {
        report(
            element,
            "if two nodes only cut each other off from storage, both keep running after a split",
            "use an agent that switches the machine off, or add a third node that only votes",
        );
    }
}

/// Fencing by SCSI reservations identifies each node by a key. Reports a key that an earlier node
/// has too. `owners` has the node of each key.
fn report_shared_keys(
    node: &NodeRead<'_, '_>,
    methods: &[FenceMethod],
    owners: &mut BTreeMap<u64, String>,
    findings: &mut Findings<'_>,
) {
    let name = shown(node.name.unwrap_or("this node"));
    let devices = methods.iter().flat_map(|method| method.devices.iter().flatten());
    for key in devices.filter_map(FenceDevice::reservation_key) {
        let owner = owners.entry(key).or_insert_with(|| name.clone());
        if *owner != name {
            let message = format!(
                "{name} has the reservation key {key:x}, like {owner}, so the storage cannot tell \
                 them apart"
            );
            let help = "give each node a `key` or `plug` of its own, in its `<device>` elements";
            findings.report(Code::FenceOptionMisleads, tag_span(node.element), message, help);
        }
    }
}

fn report_not_fenced(node: &NodeRead<'_, '_>, findings: &mut Findings<'_>) {
    let span = tag_span(node.element);
    findings.report_with(Code::NodeNotFenced, span, || {
        let name = shown(node.name.unwrap_or("this node"));
        let message = format!("{name} has no fence method, unlike other nodes");
        let help = format!(
            "run `cman fence add {name} AGENT` or `cman fence watchdog`: locks of a dead node are \
             kept until it is fenced"
        );
        (message, help)
    });
}

/// Reads the methods of one node.
fn methods(
    fence: Node<'_, '_>,
    devices: &Devices<'_>,
    findings: &mut Findings<'_>,
) -> Vec<FenceMethod> {
    let mut line_by_name = BTreeMap::new();
    let methods = children(fence, "method").zip(1_u32..).map(|(element, number)| {
        let name = given(element, "name").map_or_else(|| number.to_string(), str::to_owned);
        if let Some(line) =
            line_by_name.insert(name.clone(), findings.line_of(element.range().start))
        {
            let message = format!(
                "the name \"{}\" is already used by the method on line {line}; both methods are \
                 used, in the order of the file",
                shown(&name)
            );
            let help = "give each method of a node a name of its own";
            findings.report(Code::RepeatedFenceName, span_of(element, "name"), message, help);
        }
        FenceMethod { name, devices: devices_of_method(element, devices, findings) }
    });
    methods.collect()
}

/// Reads the devices of a method. The method is unusable unless one of them stops the node.
fn devices_of_method(
    method: Node<'_, '_>,
    devices: &Devices<'_>,
    findings: &mut Findings<'_>,
) -> Uses {
    let uses = devices.uses(method, findings)?;
    let (problem, help) = if uses.is_empty() {
        let help = "write `<device name=\"...\"/>` within it, with the name of a `<fencedevice>`";
        ("the method has no device", help)
    } else if !uses.iter().any(FenceDevice::stops_node) {
        let help = "write action=\"off\" or action=\"reboot\", or leave `action` out";
        ("no device of the method stops the node", help)
    } else {
        return Ok(uses);
    };
    findings.report(Code::FenceMethodUseless, tag_span(method), problem, help);
    Err(problem.to_owned())
}

/// The fence devices by name. Each has its line in the file, and either its definition or the
/// reason why it cannot be used.
struct Devices<'a>(BTreeMap<&'a str, (usize, Result<Arc<Definition>, String>)>);

impl<'a> Devices<'a> {
    fn read(root: Node<'a, '_>, findings: &mut Findings<'_>) -> Self {
        let mut found = BTreeMap::new();
        let list = child(root, "fencedevices");
        for element in list.into_iter().flat_map(|list| children(list, "fencedevice")) {
            let example = "name=\"...\", by which `<device>` refers to it";
            let Some(name) = required(element, "name", example, findings) else { continue };
            if let Some((line, _)) = found.get(name) {
                let message = format!(
                    "the name \"{}\" is already used by the fence device on line {line}, so this \
                     one is ignored",
                    shown(name)
                );
                let help = "remove this `<fencedevice>`, or give it a name of its own";
                let span = span_of(element, "name");
                findings.report(Code::RepeatedFenceName, span, message, help);
                continue;
            }
            let line = findings.line_of(element.range().start);
            found.insert(name, (line, definition(element, name, findings).map(Arc::new)));
        }
        Self(found)
    }

    /// The devices that a `method` or `unfence` element uses, or the first reason why it cannot.
    fn uses(&self, parent: Node<'_, '_>, findings: &mut Findings<'_>) -> Uses {
        // All of them are read, so that all problems are reported.
        let uses: Vec<_> =
            children(parent, "device").map(|element| self.device(element, findings)).collect();
        uses.into_iter().collect()
    }

    fn device(
        &self,
        element: Node<'_, '_>,
        findings: &mut Findings<'_>,
    ) -> Result<FenceDevice, String> {
        let example = "name=\"...\", the name of a `<fencedevice>`";
        let name =
            required(element, "name", example, findings).ok_or("a `<device>` has no name")?;
        let own = settings(element, &["name"], findings)?;
        let Some((_, definition)) = self.0.get(name) else {
            let problem = format!("there is no fence device \"{}\"", shown(name));
            findings.report_with(Code::FenceDeviceUnknown, span_of(element, "name"), || {
                (problem.clone(), self.help_for_unknown(name))
            });
            return Err(problem);
        };
        let device = FenceDevice { definition: definition.clone()?, own };
        report_contradictions(element, &device, findings);
        report_positions(element, &device, findings);
        Ok(device)
    }

    fn help_for_unknown(&self, name: &str) -> String {
        match nearest(name, self.0.keys().copied()) {
            Some(meant) => format!("did you mean \"{}\"?", shown(meant)),
            None => format!(
                "write `<fencedevice name=\"{}\" agent=\"...\"/>` within `<fencedevices>`, or \
                 correct the name",
                shown(name)
            ),
        }
    }
}

/// Warns of an option that differs between `device` and `fencedevice`. cman uses the node's value,
/// whereas the original cman used the shared one.
fn report_contradictions(element: Node<'_, '_>, device: &FenceDevice, findings: &mut Findings<'_>) {
    let shared = &device.definition.settings.options;
    for own in &device.own.options {
        let name = &own.name;
        if shared.iter().any(|shared| shared.name == *name && shared.value != own.value) {
            let message = format!(
                "`{}` has a different value in the `<fencedevice>`; cman uses the value here, \
                 while the old cluster suite used the other",
                shown(name)
            );
            let help = "remove the wrong one";
            findings.report(Code::FenceOptionMisleads, span_of(element, name), message, help);
        }
    }
}

/// Warns of `fence_scsi` without a setting for keys. It then derives each key from the node's
/// position in the list, so removing a node changes the keys of others.
fn report_positions(element: Node<'_, '_>, device: &FenceDevice, findings: &mut Findings<'_>) {
    let has_key = device.options().any(|option| ["key", "key_value"].contains(&&*option.name));
    if device.agent_name() == "fence_scsi" && !has_key {
        let message = "fence_scsi makes the keys of the nodes from their positions in the list, so \
                       after the removal of a node it can cut off the wrong one";
        let help = "write key_value=\"hash\" in the `<fencedevice>`";
        findings.report(Code::FenceOptionMisleads, tag_span(element), message, help);
    }
}

/// The content of one `fencedevice`.
fn definition(
    element: Node<'_, '_>,
    name: &str,
    findings: &mut Findings<'_>,
) -> Result<Definition, String> {
    let example = "agent=\"...\", the program that controls the device, such as fence_apc";
    let agent = required(element, "agent", example, findings);
    let settings = settings(element, &["name", "agent"], findings)?;
    let agent =
        agent.ok_or_else(|| format!("the fence device \"{}\" has no agent", shown(name)))?;
    let agent = if agent == "cman" { GUARD_AGENT } else { agent };
    Ok(Definition { name: name.to_owned(), agent: agent.to_owned(), settings })
}

/// The value of an attribute, unless it is empty.
fn given<'a>(element: Node<'a, '_>, name: &str) -> Option<&'a str> {
    attribute(element, name).map(|found| found.value()).filter(|value| !value.trim().is_empty())
}

/// Returns the value of a compulsory attribute, or reports that it is missing or empty.
fn required<'a>(
    element: Node<'a, '_>,
    name: &str,
    example: &str,
    findings: &mut Findings<'_>,
) -> Option<&'a str> {
    let found = given(element, name);
    if found.is_none() {
        let message = format!("`<{}>` has no `{name}`", element.tag_name().name());
        let help = format!("add {example}");
        findings.report(Code::FenceDeviceIncomplete, tag_span(element), message, help);
    }
    found
}

/// Reads all attributes of an element apart from `read_by_caller`.
///
/// cman itself uses the action and the delay. The rest are options for the agent, which receives
/// them one per line, so a value must not contain a line break.
fn settings(
    element: Node<'_, '_>,
    read_by_caller: &[&str],
    findings: &mut Findings<'_>,
) -> Result<Settings, String> {
    // `option` is the former name of `action`.
    let action = given(element, "action").or_else(|| given(element, "option"));
    let delay = given(element, "delay")
        .map(|text| delay(text, "delay", NO_DELAY_SECONDS, element, findings));
    let mut settings = Settings {
        action: action.map(|action| action.trim().to_ascii_lowercase()),
        delay,
        options: Vec::new(),
    };

    let mut problem = None;
    for found in element.attributes().filter(|found| found.namespace().is_none()) {
        let name = found.name();
        if read_by_caller.contains(&name) || ["action", "option", "delay"].contains(&name) {
            continue;
        }
        if found.value().contains(['\n', '\r', '\0']) {
            let text = format!("`{}` has a line break, which no fence agent can read", shown(name));
            // The message points at the name, because the value may be a secret.
            let span = found.range_qname();
            findings.report(Code::FenceDeviceIncomplete, span, text.clone(), "remove it");
            problem.get_or_insert(text);
        }
        settings
            .options
            .push(FenceOption { name: name.to_owned(), value: found.value().to_owned() });
    }
    problem.map_or(Ok(settings), Err)
}

/// Parses a delay in seconds. An unusable value is reported, and replaced by `default` or the
/// limit.
fn delay(
    given: &str,
    name: &str,
    default: u64,
    element: Node<'_, '_>,
    findings: &mut Findings<'_>,
) -> Duration {
    let max = FENCE_DELAY_MAX.as_secs();
    let text = given.trim();
    let seconds = text.strip_suffix('s').unwrap_or(text).parse::<u64>().ok();
    let used = seconds.unwrap_or(default).min(max);
    if seconds != Some(used) {
        let message = format!(
            "`{name}` is \"{}\", expected a number from 0 to {max} s; {used} s is used",
            shown(given)
        );
        let help =
            format!("write the seconds to wait before a node is fenced, such as {name}=\"5\"");
        findings.report(Code::ValueReplaced, span_of(element, name), message, help);
    }
    Duration::from_secs(used)
}

#[cfg(test)]
mod tests {
    use super::*;

    const FENCE: &str = r#"<fence><method name="1"><device name="p"/></method></fence>"#;

    /// Parses a cluster of two nodes, given the attributes of `fence_daemon`, the content of each
    /// node, and the attributes of `cman`.
    fn read(daemon: &str, fence: &str, cman: &str) -> crate::Parsed {
        let node = |id| format!(r#"<clusternode name="n{id}" nodeid="{id}">{fence}</clusternode>"#);
        let text = format!(
            r#"<cluster name="a" config_version="1"><fence_daemon {daemon}/><cman {cman}/>
            <clusternodes>{}{}</clusternodes>
            <fencedevices><fencedevice name="p" agent="fence_x"/></fencedevices></cluster>"#,
            node(1),
            node(2)
        );
        crate::parse("cluster.conf", text.as_bytes()).unwrap()
    }

    #[test]
    fn fencing_is_automatic_only_if_fence_daemon_says_so() {
        assert_eq!(read("post_join_delay=\"3\"", FENCE, "").fencing.automatic, None);

        let found = read("automatic=\"1\" post_fail_delay=\"4\" clean_start=\"1\"", FENCE, "");
        let expected = AutomaticFencing {
            after_loss: Duration::from_secs(4),
            after_join: Duration::from_secs(POST_JOIN_DELAY_DEFAULT_SECONDS),
            fences_unknown: false,
        };
        assert_eq!(found.fencing.automatic, Some(expected));
    }

    #[test]
    fn a_delay_of_minus_one_never_ends_and_an_invalid_one_is_the_default() {
        for (given, expected) in
            [("-1", Duration::MAX), ("soon", Duration::from_secs(POST_JOIN_DELAY_DEFAULT_SECONDS))]
        {
            let found = read(&format!("automatic=\"1\" post_join_delay=\"{given}\""), FENCE, "");
            assert_eq!(found.fencing.automatic.unwrap().after_join, expected);
        }
    }

    #[test]
    fn the_survivor_of_a_pair_waits_for_fencing_only_if_both_nodes_have_a_method() {
        let two_node = "two_node=\"1\" expected_votes=\"1\"";

        let fenced = read("automatic=\"1\"", FENCE, two_node).config;
        assert!(fenced.survivor_acts);
        // The rule is the expected votes, and whether one node has quorum by itself.
        assert_eq!(fenced.quorum_rule(), (2, false));

        let unfenced = read("automatic=\"1\"", "", two_node).config;
        assert!(!unfenced.survivor_acts);
        assert_eq!(unfenced.quorum_rule(), (1, true));
    }
}
