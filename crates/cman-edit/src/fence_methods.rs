//! Adds and removes the fence methods of nodes in `cluster.conf`.
//!
//! A *device* is defined once, in `<fencedevices>`. A node lists its *methods* in the order in
//! which they are tried. Each method refers to one or more devices, with the options that are
//! specific to that node:
//!
//! ```xml
//! <clusternode name="n1">
//!   <fence><method name="power"><device name="pdu" port="1"/></method></fence>
//! </clusternode>
//! <fencedevice name="pdu" agent="fence_apc" ip="10.0.0.9"/>
//! ```
//!
//! The *guard* is a program on each node that stops the protected programs when the node loses
//! quorum, or else lets the watchdog reset the machine. It appears in the file as one more device
//! and method.

use crate::{
    draft::{Draft, Edited},
    element::Element,
    error::EditError,
    fence_devices::{AUTOMATIC_FENCING, LIST, insert_device, switch_automatic_on},
    find, nodes, watchdog_timeout,
};
use cman_config::{EditableFile, GUARD_AGENT, RISK_DATA_LOSS, is_storage_agent};
use core::time::Duration;
use roxmltree::Node;

/// The name for a new method, and for a new device, that rely on the guard.
const GUARD: &str = "guard";
/// Options that tell a device which of its nodes is meant.
const NODE_OPTIONS: [&str; 2] = ["port=", "plug="];

/// A request to let a device fence a node.
#[derive(Clone, Copy, Debug)]
pub struct NewMethod<'a> {
    /// The name of the node.
    pub node: &'a str,
    /// The name of the method. By default the method that has the device already, or a new one with
    /// the name of the device.
    pub method: Option<&'a str>,
    /// The name of the device.
    pub device: &'a str,
    /// The fence agent, which is the program that controls the device. With an agent, the device is
    /// created or replaced. With `None`, it must exist already.
    pub agent: Option<&'a str>,
    /// The options, each as `NAME=VALUE`. With an agent, they are divided between the device and
    /// the node. Without one, they all belong to the node.
    pub options: &'a [String],
}

/// Lets a device fence a node. If the node already uses that device, the node's options for it are
/// replaced.
///
/// A device that fences at the storage is also added to the node's `<unfence>` element, because the
/// node could not write to its disks without being unfenced.
pub fn add_fence_method(file: &EditableFile, new: &NewMethod<'_>) -> Result<Edited, EditError> {
    let document = file.document()?;
    let root = document.root_element();
    let node = nodes::find_node(file, root, new.node)?;
    let devices = find::listed(root, LIST, "fencedevice");
    let present = devices.iter().copied().find(|&device| is_named(device, new.device));
    let is_storage =
        new.agent.or_else(|| find::value(present?, "agent")).is_some_and(is_storage_agent);

    let is_node_option = |option: &String| {
        // A storage agent's `key` is the node's reservation key. For other agents, it can be a
        // credential of the device.
        let is_reservation_key = is_storage && option.starts_with("key=");
        new.agent.is_none()
            || is_reservation_key
            || NODE_OPTIONS.iter().any(|name| option.starts_with(name))
    };
    let (node_options, device_options): (Vec<_>, Vec<_>) =
        new.options.iter().cloned().partition(is_node_option);

    let mut draft = Draft::new(file);
    if let Some(agent) = new.agent {
        let device = device_element(new.device, agent).with_options(&device_options)?;
        match present {
            Some(present) => draft.exchange(present, &device),
            None => insert_device(&mut draft, root, device),
        }
    } else if present.is_none() {
        return Err(nodes::unknown("fence device", new.device, file, &devices));
    }

    // New `<fence>` and `<unfence>` elements are collected, because a draft can insert into a
    // self-closing `<clusternode/>` only once.
    let mut new_children = Vec::new();
    let reference = Element::new("device").with("name", new.device).with_options(&node_options)?;
    // The reference goes into the method that the request names. If the request names none, it goes
    // into the method that uses the device already, or else into one that is named after the
    // device.
    let method_name = new.method.unwrap_or(new.device);
    let method_with_device = match new.method {
        Some(_) => None,
        None => methods(node).find(|&method| uses(method, new.device)),
    };
    match method_with_device.or_else(|| methods(node).find(|&method| is_named(method, method_name)))
    {
        Some(method) => put_reference(&mut draft, method, new.device, &reference),
        None => {
            let method = method_element(method_name, reference.clone());
            if find::child(node, "fence").is_some() {
                insert_method(&mut draft, node, method);
            } else {
                new_children.push(Element::new("fence").containing(method));
            }
        }
    }

    if is_storage {
        // An `action` among the options is meant for fencing, so unfencing must override it.
        let switched_on = reference.lacking("action").with("action", "on");
        match find::child(node, "unfence") {
            Some(unfence) => put_reference(&mut draft, unfence, new.device, &switched_on),
            None => new_children.push(Element::new("unfence").containing(switched_on)),
        }
    }
    draft.insert_all(node, &new_children);
    draft.finish(root)
}

/// Puts a reference to a device into a `<method>` or `<unfence>`, replacing an existing reference
/// to that device.
fn put_reference(draft: &mut Draft<'_>, parent: Node<'_, '_>, device: &str, reference: &Element) {
    match find::children(parent, "device").find(|&present| is_named(present, device)) {
        Some(present) => draft.exchange(present, reference),
        None => draft.insert(parent, reference),
    }
}

/// Removes the named method of a node, or all its methods if `method` is `None`. Devices that only
/// these methods used are removed too.
pub fn remove_fence_methods(
    file: &EditableFile,
    node: &str,
    method: Option<&str>,
) -> Result<Edited, EditError> {
    let document = file.document()?;
    let root = document.root_element();
    let all: Vec<_> = methods(nodes::find_node(file, root, node)?).collect();

    let mut selected = Vec::new();
    for (&element, position) in all.iter().zip(1_u32..) {
        // A method without a name is addressed by its position.
        let name = find::value(element, "name").map_or_else(|| position.to_string(), str::to_owned);
        if method.is_none_or(|wanted| wanted == name) {
            selected.push(element);
        }
    }
    if let Some(method) = method
        && selected.is_empty()
    {
        return Err(nodes::unknown("fence method", method, file, &all));
    }

    let mut draft = Draft::new(file);
    remove_methods(&mut draft, root, &selected);
    draft.finish(root)
}

/// Settings of the guard. Those that are not given stay as they are.
#[derive(Clone, Copy, Default, Debug)]
pub struct NewGuard<'a> {
    /// The protected programs.
    pub programs: &'a [String],
    /// The watchdog device.
    pub watchdog: Option<&'a str>,
    /// The seconds after which the watchdog resets the machine. With `None`, the timeout is derived
    /// from the cluster's tolerance for outages, unless the user has chosen a timeout before.
    pub timeout: Option<u32>,
    /// The seconds that programs have to stop.
    pub stop_time: Option<u32>,
    /// Whether a watchdog counts as fencing without evidence.
    pub risks_data_loss: Option<bool>,
}

/// Makes the guard a fence method of every node that may run services, and switches automatic
/// fencing on.
///
/// # Errors
/// The file is invalid, or another device has the name `guard`.
pub fn add_guard(file: &EditableFile, new: &NewGuard<'_>) -> Result<Edited, EditError> {
    let parsed = cman_config::parse(file.name(), file.bytes())?;
    let document = file.document()?;
    let root = document.root_element();
    let mut draft = Draft::new(file);
    set_guard_settings(&mut draft, root, new, parsed.config.tolerance.unwrap_or_default());

    match find::child(root, "fence_daemon") {
        None => switch_automatic_on(&mut draft, root),
        Some(daemon) if parsed.fencing.automatic.is_none() => {
            draft.set(daemon, "automatic", "1");
            draft.notes.push(AUTOMATIC_FENCING.to_owned());
        }
        Some(_) => {}
    }

    let present_device = guard_devices(root).first().copied();
    if present_device.is_none() {
        if find::listed(root, LIST, "fencedevice").iter().any(|&device| is_named(device, GUARD)) {
            let file = file.name().to_owned();
            return Err(EditError::Exists { what: "fence device", name: GUARD.to_owned(), file });
        }
        draft.insert_into_list(root, LIST, device_element(GUARD, GUARD_AGENT));
    }

    for node in parsed.config.working_nodes() {
        let node = nodes::find_node(file, root, &node.name)?;
        if guard_methods(node).is_empty() {
            let reference = Element::new("device").with("name", present_device.unwrap_or(GUARD));
            insert_method(&mut draft, node, method_element(GUARD, reference));
        }
    }
    draft.finish(root)
}

/// Writes the given settings into the `<guard>` element, which is created if necessary.
fn set_guard_settings(
    draft: &mut Draft<'_>,
    root: Node<'_, '_>,
    new: &NewGuard<'_>,
    tolerance: Duration,
) {
    let present = find::child(root, "guard");
    let mut timeout = new.timeout.map(u64::from);
    if timeout.is_none() {
        match present {
            // This fits the timeout to the tolerance. The edit does not change the tolerance, so it
            // is passed as both the old and the new one.
            Some(guard) => watchdog_timeout::adjust(draft, guard, tolerance, tolerance),
            None => timeout = watchdog_timeout::for_new_guard(draft, tolerance),
        }
    }

    let wanted = Element::new("guard")
        .with_some("programs", (!new.programs.is_empty()).then(|| new.programs.join(" ")))
        .with_some("watchdog", new.watchdog)
        .with_some("timeout", timeout)
        .with_some("stop_time", new.stop_time)
        .with_some(RISK_DATA_LOSS, new.risks_data_loss.map(u8::from));
    match present {
        Some(guard) => {
            for (name, value) in &wanted.attributes {
                draft.set(guard, name, value);
            }
        }
        None => draft.insert(root, &wanted),
    }
}

/// Removes the guard, and the methods that rely on it.
pub fn remove_guard(file: &EditableFile) -> Result<Edited, EditError> {
    let document = file.document()?;
    let root = document.root_element();
    let mut draft = Draft::new(file);
    for guard in find::children(root, "guard") {
        draft.remove(guard);
    }
    let methods: Vec<_> = nodes::nodes_of(root).into_iter().flat_map(guard_methods).collect();
    remove_methods(&mut draft, root, &methods);
    draft.finish(root)
}

fn device_element(name: &str, agent: &str) -> Element {
    Element::new("fencedevice").with("name", name).with("agent", agent)
}

fn method_element(name: &str, device: Element) -> Element {
    Element::new("method").with("name", name).containing(device)
}

/// Adds a method to a node, but before the guard. The guard stays the last resort, because it is
/// the slowest method, and works even when the devices have no power.
fn insert_method(draft: &mut Draft<'_>, node: Node<'_, '_>, method: Element) {
    match (guard_methods(node).first(), find::child(node, "fence")) {
        (Some(&guard), _) => draft.insert_before(guard, &method),
        (None, Some(fence)) => draft.insert(fence, &method),
        (None, None) => draft.insert(node, &Element::new("fence").containing(method)),
    }
}

/// Removes these methods, each `<fence>` that they leave empty, and each device that they leave
/// unused.
fn remove_methods(draft: &mut Draft<'_>, root: Node<'_, '_>, methods: &[Node<'_, '_>]) {
    for fence in nodes::nodes_of(root).into_iter().filter_map(|node| find::child(node, "fence")) {
        let (removed, kept): (Vec<_>, Vec<_>) =
            find::children(fence, "method").partition(|method| methods.contains(method));
        if kept.is_empty() && !removed.is_empty() {
            draft.remove(fence);
        } else {
            for method in removed {
                draft.remove(method);
            }
        }
    }

    // All other elements are searched, because `<unfence>` refers to devices too.
    let others =
        || root.descendants().filter(|other| other.is_element() && !methods.contains(other));
    for device in find::listed(root, LIST, "fencedevice") {
        let name = find::value(device, "name").unwrap_or_default();
        let was_used = methods.iter().any(|&method| uses(method, name));
        if was_used && !others().any(|other| uses(other, name)) {
            draft.remove(device);
        }
    }
}

fn methods<'a, 'input>(node: Node<'a, 'input>) -> impl Iterator<Item = Node<'a, 'input>> {
    find::child(node, "fence").into_iter().flat_map(|fence| find::children(fence, "method"))
}

/// The names of the devices whose agent relies on the guard. `cman` is another name of that agent.
fn guard_devices<'a>(root: Node<'a, '_>) -> Vec<&'a str> {
    let devices = find::listed(root, LIST, "fencedevice").into_iter();
    let guards = devices
        .filter(|&device| matches!(find::value(device, "agent"), Some(GUARD_AGENT | "cman")));
    guards.filter_map(|device| find::value(device, "name")).collect()
}

fn guard_methods<'a, 'input>(node: Node<'a, 'input>) -> Vec<Node<'a, 'input>> {
    let devices = guard_devices(node.document().root_element());
    methods(node).filter(|&method| devices.iter().any(|name| uses(method, name))).collect()
}

fn uses(method: Node<'_, '_>, device: &str) -> bool {
    find::children(method, "device").any(|used| is_named(used, device))
}

fn is_named(element: Node<'_, '_>, name: &str) -> bool {
    find::value(element, "name") == Some(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLAIN: &str = "<cluster name=\"a\" config_version=\"1\">\n  <clusternodes>\n    \
                         <clusternode name=\"n1\" nodeid=\"1\"/>\n    \
                         <clusternode name=\"n2\" nodeid=\"2\"/>\n    \
                         <clusternode name=\"n3\" nodeid=\"3\" votes_only=\"1\"/>\n  \
                         </clusternodes>\n</cluster>\n";

    fn read(bytes: impl AsRef<[u8]>) -> EditableFile {
        EditableFile::read("cluster.conf", bytes.as_ref()).unwrap()
    }

    /// Calls `add_fence_method`. `line` has the form `NODE DEVICE AGENT METHOD OPTION...`, where
    /// `-` leaves out the agent or the method.
    fn add(file: &EditableFile, line: &str) -> EditableFile {
        let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
        let [node, device, agent, method, options @ ..] = words.as_slice() else { panic!() };
        let agent = if agent == "-" { None } else { Some(agent.as_str()) };
        let method = if method == "-" { None } else { Some(method.as_str()) };
        let new = NewMethod { node, method, device, agent, options };
        read(add_fence_method(file, &new).unwrap().bytes)
    }

    fn guarded(file: &EditableFile) -> EditableFile {
        let guard = NewGuard { programs: &["db".to_owned()], ..NewGuard::default() };
        read(add_guard(file, &guard).unwrap().bytes)
    }

    /// Each use of a device, as `NODE METHOD AGENT OPTION...`.
    fn uses_in(file: &EditableFile) -> Vec<String> {
        let parsed = cman_config::parse("cluster.conf", file.bytes()).unwrap();
        let mut found = Vec::new();
        for node in &parsed.config.nodes {
            for method in parsed.fencing.methods(node.id) {
                for device in method.devices.as_ref().unwrap() {
                    let mut words = vec![node.name.clone(), method.name.clone()];
                    words.push(device.agent().to_owned());
                    words.extend(
                        device.options().map(|option| format!("{}={}", option.name, option.value)),
                    );
                    found.push(words.join(" "));
                }
            }
        }
        found
    }

    #[test]
    fn nodes_share_a_device_and_keep_their_ports() {
        let file = add(&add(&read(PLAIN), "n1 pdu apc - ip=a port=1"), "n2 pdu - - port=2");
        assert_eq!(uses_in(&file), ["n1 pdu apc ip=a port=1", "n2 pdu apc ip=a port=2"]);
        assert!(file.text().contains("automatic=\"1\""));

        // Repeating the command changes nothing, and repeating it with other values corrects them.
        assert_eq!(add(&file, "n1 pdu apc - ip=a port=1").text(), file.text());
        let corrected = add(&file, "n1 pdu apc - ip=b port=3");
        assert_eq!(uses_in(&corrected), ["n1 pdu apc ip=b port=3", "n2 pdu apc ip=b port=2"]);
    }

    #[test]
    fn a_device_that_fences_at_the_storage_also_unfences() {
        let file = add(&read(PLAIN), "n1 san fence_mpath - devices=/dev/a key=1");
        let file = add(&add(&file, "n2 san - - plug=3"), "n2 san - - plug=2 action=off");
        let file = add(&file, "n3 bmc fence_ipmilan -");

        // Each entry has a node, its action for unfencing, and its key or plug.
        let parsed = cman_config::parse("cluster.conf", file.bytes()).unwrap();
        let mut found = Vec::new();
        for node in &parsed.config.nodes {
            for device in parsed.fencing.of(node.id).unwrap().unfence.as_ref().unwrap() {
                let key = &device.options().last().unwrap().value;
                found.push(format!("{} {} {key}", node.name, device.action().unwrap()));
            }
        }

        assert_eq!(found, ["n1 on 1", "n2 on 2"]);
        assert!(uses_in(&file).contains(&"n2 san fence_mpath devices=/dev/a plug=2".to_owned()));
    }

    #[test]
    fn two_nodes_with_one_reservation_key_cause_a_warning() {
        // For a storage agent, `plug` and `key` both give the key, as a hexadecimal number.
        let file = add(&add(&read(PLAIN), "n1 san fence_mpath - plug=a"), "n2 san - - key=0x0A");
        let parsed = cman_config::parse("cluster.conf", file.bytes()).unwrap();
        let warnings = parsed.warnings.to_string();
        assert!(warnings.contains("n2 has the reservation key a, like n1"), "{warnings}");
    }

    #[test]
    fn two_power_supplies_are_one_method() {
        let file = add(&add(&read(PLAIN), "n1 a apc power"), "n1 b wti power");
        assert_eq!(uses_in(&file), ["n1 power apc", "n1 power wti"]);
        assert_eq!(add(&file, "n1 b wti -").text(), file.text());
    }

    #[test]
    fn the_guard_is_the_last_method_of_each_node_that_may_run_services() {
        let device_first = guarded(&add(&read(PLAIN), "n1 a apc -"));
        let guard_first = add(&guarded(&read(PLAIN)), "n1 a apc -");

        let expected = ["n1 a apc", "n1 guard fence_cman", "n2 guard fence_cman"];
        assert_eq!(uses_in(&device_first), expected);
        assert_eq!(uses_in(&guard_first), expected);
    }

    #[test]
    fn adding_the_guard_again_changes_only_the_given_settings() {
        let file = guarded(&add(&read(PLAIN), "n1 a apc -"));
        assert_eq!(guarded(&file).text(), file.text());
        assert_eq!(add_guard(&file, &NewGuard::default()).unwrap().bytes, file.bytes());

        let slow = NewGuard { timeout: Some(10), stop_time: Some(4), ..NewGuard::default() };
        let slow = cman_config::parse("", &add_guard(&file, &slow).unwrap().bytes);
        let guard = slow.unwrap().config.guard.unwrap();
        assert_eq!((guard.timeout.as_secs(), guard.stop_time.as_secs()), (10, 4));
    }

    #[test]
    fn removing_the_guard_keeps_the_other_methods() {
        let file = guarded(&add(&read(PLAIN), "n1 a apc -"));
        let removed = read(remove_guard(&file).unwrap().bytes);
        assert_eq!(uses_in(&removed), ["n1 a apc"]);
        assert!(!removed.text().contains("guard"), "{}", removed.text());
    }

    #[test]
    fn a_device_is_removed_with_the_last_method_that_uses_it() {
        let file = add(&add(&read(PLAIN), "n1 pdu apc -"), "n2 pdu - -");
        let remove = |file, node| read(remove_fence_methods(file, node, None).unwrap().bytes);

        let one = remove(&file, "n1");
        assert_eq!(uses_in(&one), ["n2 pdu apc"]);
        assert!(!remove(&one, "n2").text().contains("pdu"));

        let unknown = remove_fence_methods(&file, "n1", Some("ipmi")).unwrap_err().to_string();
        assert!(unknown.ends_with("there are pdu"), "{unknown}");
    }
}
