//! Gives nodes fence methods, and removes them. The guard is one such method.

use crate::{
    draft::{Draft, Edited},
    element::Element,
    error::EditError,
    fence_devices::{
        AUTOMATIC_FENCING, LIST, insert_device, require_level_of, switch_automatic_on,
    },
    find, nodes, watchdog_timeout,
};
use cman_config::{EditableFile, GUARD_AGENT, is_storage_agent};
use roxmltree::Node;

/// The name of the method, and of a new device, that rely on the guard.
const GUARD: &str = "guard";
/// Options that tell a device which of its nodes is meant.
const OPTIONS_OF_NODE: [&str; 2] = ["port=", "plug="];

/// A device that is to fence a node.
#[derive(Clone, Copy, Debug)]
pub struct NewMethod<'a> {
    /// The name of the node.
    pub node: &'a str,
    /// The name of the method. By default the method that has the device already, or a new one with
    /// the name of the device.
    pub method: Option<&'a str>,
    /// The name of the device.
    pub device: &'a str,
    /// The agent of a device that is made or replaced; `None` for a device that exists.
    pub agent: Option<&'a str>,
    /// Each as `NAME=VALUE`. Without an agent, all are options for this node.
    pub options: &'a [String],
}

/// Lets a device fence a node. A repetition replaces the device and its use. A device that fences
/// at the storage also unfences the node, which could not write to its disks otherwise.
///
/// # Errors
/// The node or the device does not exist, or an option is written in another way.
pub fn add_fence_method(file: &EditableFile, new: &NewMethod<'_>) -> Result<Edited, EditError> {
    let document = file.document()?;
    let root = document.root_element();
    let node = nodes::find_node(file, root, new.node)?;
    let devices = find::listed(root, LIST, "fencedevice");
    let present = devices.iter().copied().find(|&device| is_named(device, new.device));
    let is_storage =
        new.agent.or_else(|| find::value(present?, "agent")).is_some_and(is_storage_agent);
    let is_of_node = |option: &String| {
        // For other agents, `key` can be a credential of the device.
        let is_reservation_key = is_storage && option.starts_with("key=");
        new.agent.is_none()
            || is_reservation_key
            || OPTIONS_OF_NODE.iter().any(|name| option.starts_with(name))
    };
    let (of_node, of_device): (Vec<_>, Vec<_>) = new.options.iter().cloned().partition(is_of_node);
    let mut draft = Draft::new(file);
    if let Some(agent) = new.agent {
        let device = device_element(new.device, agent).with_options(&of_device)?;
        require_level_of(&mut draft, root, &of_device);
        match present {
            Some(present) => draft.exchange(present, &device),
            None => insert_device(&mut draft, root, device),
        }
    } else if present.is_none() {
        return Err(nodes::unknown("fence device", new.device, file, &devices));
    }
    let used = Element::new("device").with("name", new.device).with_options(&of_node)?;
    // These are inserted together, because an empty element can be opened only once.
    let mut new_children = Vec::new();
    let name = new.method.unwrap_or(new.device);
    let with_device = methods(node).find(|&it| new.method.is_none() && uses(it, new.device));
    match with_device.or_else(|| methods(node).find(|&method| is_named(method, name))) {
        Some(method) => put_device(&mut draft, method, new.device, &used),
        None if find::child(node, "fence").is_none() => {
            new_children.push(Element::new("fence").containing(method_element(name, used.clone())));
        }
        None => insert_method(&mut draft, node, method_element(name, used.clone())),
    }
    if is_storage {
        // An action that was given for the device would fence the node instead.
        let switched_on = used.lacking("action").with("action", "on");
        match find::child(node, "unfence") {
            Some(unfence) => put_device(&mut draft, unfence, new.device, &switched_on),
            None => new_children.push(Element::new("unfence").containing(switched_on)),
        }
    }
    draft.insert_all(node, &new_children);
    draft.finish(root)
}

/// Adds the use of a device to a method or to `unfence`, or replaces the one that is there.
fn put_device(draft: &mut Draft<'_>, parent: Node<'_, '_>, device: &str, used: &Element) {
    match find::children(parent, "device").find(|&present| is_named(present, device)) {
        Some(present) => draft.exchange(present, used),
        None => draft.insert(parent, used),
    }
}

/// Removes one method of a node or all, and the devices that only these used.
///
/// # Errors
/// The node or the method does not exist.
pub fn remove_fence_methods(
    file: &EditableFile,
    node: &str,
    method: Option<&str>,
) -> Result<Edited, EditError> {
    let document = file.document()?;
    let root = document.root_element();
    let all: Vec<_> = methods(nodes::find_node(file, root, node)?).collect();
    // A method without a name is known by its position.
    let is_meant = |found: Node<'_, '_>, number: u32| {
        let name = find::value(found, "name").map_or_else(|| number.to_string(), str::to_owned);
        method.is_none_or(|method| method == name)
    };
    let numbered = all.iter().copied().zip(1..);
    let gone: Vec<_> = numbered.filter_map(|(it, at)| is_meant(it, at).then_some(it)).collect();
    if let (Some(method), []) = (method, gone.as_slice()) {
        return Err(nodes::unknown("fence method", method, file, &all));
    }
    let mut draft = Draft::new(file);
    remove_methods(&mut draft, root, &gone);
    draft.finish(root)
}

/// Settings of the guard. Those that are not given stay as they are.
#[derive(Clone, Copy, Default, Debug)]
pub struct NewGuard<'a> {
    /// The protected programs.
    pub programs: &'a [String],
    /// The watchdog device.
    pub watchdog: Option<&'a str>,
    /// The seconds after which the watchdog resets the machine. Without it, the timeout follows the
    /// tolerance, unless the user has chosen one before.
    pub timeout: Option<u32>,
    /// The seconds that programs have to stop.
    pub stop_time: Option<u32>,
}

/// Lets the guard fence each node that does not only vote, and switches automatic fencing on.
///
/// # Errors
/// The file cannot be used, or another device has the name `guard`.
pub fn add_guard(file: &EditableFile, new: &NewGuard<'_>) -> Result<Edited, EditError> {
    let parsed = cman_config::parse(file.name(), file.bytes())?;
    let document = file.document()?;
    let root = document.root_element();
    let mut draft = Draft::new(file);

    let present = find::child(root, "guard");
    let tolerance = parsed.config.tolerance.unwrap_or_default();
    let mut timeout = new.timeout.map(u64::from);
    if timeout.is_none() {
        match present {
            Some(guard) => watchdog_timeout::adjust(&mut draft, guard, tolerance, tolerance),
            None => timeout = watchdog_timeout::for_new_guard(&mut draft, tolerance),
        }
    }

    let settings = [
        ("programs", (!new.programs.is_empty()).then(|| new.programs.join(" "))),
        ("watchdog", new.watchdog.map(str::to_owned)),
        ("timeout", timeout.map(|seconds| seconds.to_string())),
        ("stop_time", new.stop_time.map(|it| it.to_string())),
    ];
    let settings = settings.into_iter().filter_map(|(name, value)| Some((name, value?)));
    match present {
        Some(guard) => settings.for_each(|(name, value)| draft.set(guard, name, value)),
        None => {
            let guard = settings.fold(Element::new("guard"), |it, (name, to)| it.with(name, to));
            draft.insert(root, &guard);
        }
    }

    match find::child(root, "fence_daemon") {
        None => switch_automatic_on(&mut draft, root),
        Some(daemon) if parsed.fencing.automatic.is_none() => {
            draft.set(daemon, "automatic", "1");
            draft.notes.push(AUTOMATIC_FENCING.to_owned());
        }
        Some(_) => {}
    }
    let device = guard_devices(root).first().copied().unwrap_or(GUARD);
    if guard_devices(root).is_empty() {
        if find::listed(root, LIST, "fencedevice").iter().any(|&it| is_named(it, GUARD)) {
            let (name, file) = (GUARD.to_owned(), file.name().to_owned());
            return Err(EditError::Exists { what: "fence device", name, file });
        }
        draft.insert_into_list(root, LIST, device_element(GUARD, GUARD_AGENT));
    }
    for node in parsed.config.working_nodes() {
        let node = nodes::find_node(file, root, &node.name)?;
        if guard_methods(node).is_empty() {
            let used = Element::new("device").with("name", device);
            insert_method(&mut draft, node, method_element(GUARD, used));
        }
    }
    draft.finish(root)
}

/// Removes the guard, and the methods that rely on it.
///
/// # Errors
/// The file is no XML.
pub fn remove_guard(file: &EditableFile) -> Result<Edited, EditError> {
    let document = file.document()?;
    let root = document.root_element();
    let mut draft = Draft::new(file);
    find::children(root, "guard").for_each(|guard| draft.remove(guard));
    let gone: Vec<_> = nodes::nodes_of(root).into_iter().flat_map(guard_methods).collect();
    remove_methods(&mut draft, root, &gone);
    draft.finish(root)
}

fn device_element(name: &str, agent: &str) -> Element {
    Element::new("fencedevice").with("name", name).with("agent", agent)
}

fn method_element(name: &str, device: Element) -> Element {
    Element::new("method").with("name", name).containing(device)
}

/// The guard stays last: it takes longest, and works when the other devices have no power.
fn insert_method(draft: &mut Draft<'_>, node: Node<'_, '_>, method: Element) {
    match (guard_methods(node).first(), find::child(node, "fence")) {
        (Some(&guard), _) => draft.insert_before(guard, &method),
        (None, Some(fence)) => draft.insert(fence, &method),
        (None, None) => draft.insert(node, &Element::new("fence").containing(method)),
    }
}

fn remove_methods(draft: &mut Draft<'_>, root: Node<'_, '_>, gone: &[Node<'_, '_>]) {
    for fence in nodes::nodes_of(root).into_iter().filter_map(|node| find::child(node, "fence")) {
        let (removed, kept): (Vec<_>, Vec<_>) =
            find::children(fence, "method").partition(|method| gone.contains(method));
        if kept.is_empty() && !removed.is_empty() {
            draft.remove(fence);
        } else {
            removed.into_iter().for_each(|method| draft.remove(method));
        }
    }
    // `unfence` elements use devices, too.
    let users = || root.descendants().filter(|it| it.is_element() && !gone.contains(it));
    for device in find::listed(root, LIST, "fencedevice") {
        let name = find::value(device, "name").unwrap_or_default();
        if gone.iter().any(|&method| uses(method, name)) && !users().any(|it| uses(it, name)) {
            draft.remove(device);
        }
    }
}

fn methods<'a, 'input>(node: Node<'a, 'input>) -> impl Iterator<Item = Node<'a, 'input>> {
    find::child(node, "fence").into_iter().flat_map(|fence| find::children(fence, "method"))
}

/// The names of the devices whose agent relies on the guard.
fn guard_devices<'a>(root: Node<'a, '_>) -> Vec<&'a str> {
    let devices = find::listed(root, LIST, "fencedevice").into_iter();
    let guards =
        devices.filter(|&it| matches!(find::value(it, "agent"), Some(GUARD_AGENT | "cman")));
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

    /// `NODE DEVICE AGENT METHOD OPTION...`, where `-` is none.
    fn add(file: &EditableFile, line: &str) -> EditableFile {
        let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
        let [node, device, agent, method, options @ ..] = words.as_slice() else { panic!() };
        let [agent, method] = [agent, method].map(|it| Some(it.as_str()).filter(|it| *it != "-"));
        let new = NewMethod { node, method, device, agent, options };
        read(add_fence_method(file, &new).unwrap().bytes)
    }

    fn guarded(file: &EditableFile) -> EditableFile {
        read(
            add_guard(file, &NewGuard { programs: &["db".to_owned()], ..NewGuard::default() })
                .unwrap()
                .bytes,
        )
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
                    words.extend(device.options().map(|it| format!("{}={}", it.name, it.value)));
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
        assert_eq!(add(&file, "n1 pdu apc - ip=a port=1").text(), file.text());
        let corrected = add(&file, "n1 pdu apc - ip=b port=3");
        assert_eq!(uses_in(&corrected), ["n1 pdu apc ip=b port=3", "n2 pdu apc ip=b port=2"]);
    }

    #[test]
    fn a_device_that_fences_at_the_storage_also_unfences() {
        let file = add(&read(PLAIN), "n1 san fence_mpath - devices=/dev/a key=1");
        let file = add(&add(&file, "n2 san - - plug=3"), "n2 san - - plug=2 action=off");
        let file = add(&file, "n3 bmc fence_ipmilan -");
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
    fn the_guard_is_the_last_method_of_each_working_node() {
        let expected = ["n1 a apc", "n1 guard fence_cman", "n2 guard fence_cman"];
        let file = guarded(&add(&read(PLAIN), "n1 a apc -"));
        assert_eq!(uses_in(&file), expected);
        assert_eq!(uses_in(&add(&guarded(&read(PLAIN)), "n1 a apc -")), expected);
        assert_eq!(guarded(&file).text(), file.text());
        assert_eq!(add_guard(&file, &NewGuard::default()).unwrap().bytes, file.bytes());
        let slow = NewGuard { timeout: Some(10), stop_time: Some(4), ..NewGuard::default() };
        let slow = cman_config::parse("", &add_guard(&file, &slow).unwrap().bytes);
        let guard = slow.unwrap().config.guard.unwrap();
        assert_eq!((guard.timeout.as_secs(), guard.stop_time.as_secs()), (10, 4));
        let removed = read(remove_guard(&file).unwrap().bytes);
        assert_eq!(uses_in(&removed), ["n1 a apc"]);
        assert!(!removed.text().contains("guard"), "{}", removed.text());
    }

    #[test]
    fn a_device_goes_with_its_last_use() {
        let file = add(&add(&read(PLAIN), "n1 pdu apc -"), "n2 pdu - -");
        let remove = |file, node| read(remove_fence_methods(file, node, None).unwrap().bytes);
        let one = remove(&file, "n1");
        assert_eq!(uses_in(&one), ["n2 pdu apc"]);
        assert!(!remove(&one, "n2").text().contains("pdu"));
        let unknown = remove_fence_methods(&file, "n1", Some("ipmi")).unwrap_err().to_string();
        assert!(unknown.ends_with("there are pdu"), "{unknown}");
    }
}
