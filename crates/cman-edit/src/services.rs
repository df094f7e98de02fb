//! Adds, changes and removes the services in `cluster.conf`, and drains nodes.
//!
//! A service consists of IP addresses and of *steps*, such as mounts and systemd units. Both lists
//! have two forms. A single plain address or a single unit is written in the *short form*, as the
//! attribute `address` or `unit`. Anything else is written as child elements of `<service>`.

use crate::{
    draft::{Draft, Edited},
    element::Element,
    error::EditError,
    find, maintenance, nodes,
};
use cman_config::{
    EditableFile, Step, node_names,
    service_settings::{
        self, DISCARDED_COPY, FENCING, Kind, Order, SPREAD_ORDER, STOP_TIME, Setting, Value,
    },
    shown,
};
use roxmltree::Node;
use std::{collections::BTreeSet, net::Ipv6Addr};

const LIST: &str = "services";

/// The settings of a new service, or the settings of an existing service that are to change.
/// [`cman_config::parse`] checks the values later.
#[derive(Clone, Copy, Default, Debug)]
pub struct NewService<'a> {
    /// Its name.
    pub name: &'a str,
    /// All its addresses, each as `IP[/PREFIX][@INTERFACE]`.
    pub addresses: &'a [String],
    /// All its steps.
    pub steps: &'a [Step],
    /// The nodes that may run it, the best one first; empty for all.
    pub nodes: &'a [String],
    /// The settings that are not lists, in any order.
    pub values: &'a [(&'a Setting, Value<'a>)],
}

impl NewService<'_> {
    /// The value that is given for a setting.
    #[must_use]
    pub fn value(&self, setting: &Setting) -> Option<Value<'_>> {
        self.values.iter().find(|(given, _)| given.name == setting.name).map(|&(_, value)| value)
    }

    /// The attributes that are given, without the name.
    pub fn attributes(&self) -> impl Iterator<Item = (&'static str, String)> {
        let settings = Order::File.settings().into_iter();
        settings.filter_map(|setting| Some((setting.name, self.attribute_text(setting)?)))
    }

    fn attribute_text(&self, setting: &Setting) -> Option<String> {
        match setting.kind {
            Kind::Addresses => self.short_address().map(str::to_owned),
            Kind::Steps => self.short_step().map(str::to_owned),
            Kind::Nodes => (!self.nodes.is_empty()).then(|| self.nodes.join(",")),
            _ => setting.attribute_text(self.value(setting)?),
        }
    }

    /// Whether the setting with this name is written, as an attribute or as child elements.
    #[must_use]
    pub fn has(&self, setting: &str) -> bool {
        match setting {
            "address" => !self.addresses.is_empty(),
            "unit" => !self.steps.is_empty(),
            _ => self.attributes().any(|(name, _)| name == setting),
        }
    }

    /// The value of the attribute `address`, if the addresses fit the short form. That form has
    /// neither a prefix (`/`), nor an interface in the address (`@`), nor link-local addresses.
    fn short_address(&self) -> Option<&str> {
        let [only] = self.addresses else { return None };
        let is_link_local = only.parse().is_ok_and(|ip: Ipv6Addr| ip.is_unicast_link_local());
        (!only.contains(['/', '@']) && !is_link_local).then_some(only)
    }

    /// The value of the attribute `unit`, if the steps fit the short form.
    fn short_step(&self) -> Option<&str> {
        if let [only] = self.steps { only.unit() } else { None }
    }

    /// The child elements for the lists that do not fit the short form.
    fn children(&self) -> Vec<Element> {
        let mut children = Vec::new();
        if self.short_address().is_none() {
            children.extend(self.addresses.iter().map(|text| address_element(text)));
        }
        if self.short_step().is_none() {
            children.extend(self.steps.iter().map(step_element));
        }
        children
    }
}

fn address_element(text: &str) -> Element {
    match text.split_once('@') {
        Some((ip, interface)) => {
            Element::new("address").with("ip", ip).with("interface", interface)
        }
        None => Element::new("address").with("ip", text),
    }
}

fn step_element(step: &Step) -> Element {
    let element = Element::new(step.kind());
    match step {
        Step::Unit(unit) => element.with("name", unit),
        Step::Drbd(resource) => element.with("resource", resource),
        Step::Postgresql(instance) => element.with("instance", instance),
        Step::Mount(mount) => element
            .with("device", &mount.device)
            .with("directory", &mount.directory)
            .with_some("type", mount.file_system.as_ref())
            .with_some("options", mount.options.as_ref()),
        Step::Agent(agent) => {
            let mut element = element.with("name", agent.full_name());
            for (name, value) in &agent.parameters {
                element
                    .children
                    .push(Element::new("param").with("name", name).with("value", value));
            }
            element
        }
    }
}

/// Adds a service.
///
/// # Errors
/// Its name is in use.
pub fn add_service(file: &EditableFile, service: &NewService<'_>) -> Result<Edited, EditError> {
    let document = file.document()?;
    let root = document.root_element();
    if find_service(file, root, service.name).is_ok() {
        let file = file.name().to_owned();
        return Err(EditError::Exists { what: "service", name: shown(service.name), file });
    }

    let mut element = Element::new("service").with("name", service.name);
    for (name, value) in service.attributes() {
        element = element.with(name, value);
    }
    element.children = service.children();

    let mut draft = Draft::new(file);
    draft.insert_into_list(root, LIST, element);
    draft.finish(root)
}

/// Writes the settings in `service`, and removes the settings in `unset` together with those that
/// depend on them. All other settings stay. In `unset`, `address` stands for all addresses, and
/// `unit` for all steps.
pub fn change_service(
    file: &EditableFile,
    service: &NewService<'_>,
    unset: &[&str],
) -> Result<Edited, EditError> {
    let document = file.document()?;
    let root = document.root_element();
    let element = find_service(file, root, service.name)?;
    let mut to_remove = settings_to_remove(element, service, unset);
    let mut draft = Draft::new(file);

    // A list is always replaced completely, so both its short form and its child elements go.
    for (attribute, child_tags) in [("address", &["address"][..]), ("unit", &Step::KINDS)] {
        if service.has(attribute) || to_remove.contains(attribute) {
            to_remove.insert(attribute);
            for child in element.children() {
                if child_tags.contains(&child.tag_name().name()) {
                    draft.remove(child);
                }
            }
        }
    }

    // An attribute that gets a new value is overwritten, and must not be removed as well.
    for (name, value) in service.attributes() {
        to_remove.remove(name);
        draft.set(element, name, value);
    }
    for name in to_remove {
        draft.unset(element, name);
    }
    draft.insert_all(element, &service.children());
    draft.finish(root)
}

/// The settings in `unset`, and those that would have no effect after the change. `element` is the
/// service before the change.
fn settings_to_remove<'a>(
    element: Node<'_, '_>,
    change: &NewService<'_>,
    unset: &[&'a str],
) -> BTreeSet<&'a str> {
    let mut to_remove: BTreeSet<&str> = unset.iter().copied().collect();

    // A prerequisite may have alternatives. For example, `check_interval` needs either `check` or
    // `check_port`. The prerequisite is lost if the change removes one of these, and none remains.
    let is_unset = |setting: &Setting| unset.contains(&setting.name);
    let remains = |setting: &Setting| {
        !is_unset(setting) && (change.has(setting.name) || element.has_attribute(setting.name))
    };
    let is_lost = |needed: &&Setting| {
        needed.with_alternatives().any(is_unset) && !needed.with_alternatives().any(remains)
    };
    for setting in service_settings::ALL {
        if setting.needs.iter().any(is_lost) {
            to_remove.insert(setting.name);
        }
    }

    // A stop time has an effect only while fencing is off, and fencing is on by default.
    if change.value(&FENCING) == Some(Value::Switch(true)) || to_remove.contains(FENCING.name) {
        to_remove.insert(STOP_TIME.name);
    }
    to_remove
}

/// Removes a service.
///
/// # Errors
/// There is no such service.
pub fn remove_service(file: &EditableFile, name: &str) -> Result<Edited, EditError> {
    let document = file.document()?;
    let root = document.root_element();
    let mut draft = Draft::new(file);
    draft.remove(find_service(file, root, name)?);

    // A maintenance that names this service must not cover a later one of the same name (MT-05).
    if let Some(present) = maintenance::of(file)
        && present.covers(name)
    {
        let narrowed = maintenance::narrowed(present, |service| service != name);
        draft.set_maintenance(root, narrowed.as_ref());
    }
    draft.finish(root)
}

/// Sets whether a service is to run.
///
/// # Errors
/// There is no such service.
pub fn enable_service(
    file: &EditableFile,
    name: &str,
    is_enabled: bool,
) -> Result<Edited, EditError> {
    let document = file.document()?;
    let root = document.root_element();
    let service = find_service(file, root, name)?;
    let mut draft = Draft::new(file);
    if is_enabled {
        draft.unset(service, "enabled");
    } else {
        draft.set(service, "enabled", 0);
    }
    draft.finish(root)
}

/// Sets whether a node is kept free of services.
///
/// # Errors
/// There is no such node.
pub fn drain_node(file: &EditableFile, name: &str, is_drained: bool) -> Result<Edited, EditError> {
    let document = file.document()?;
    let root = document.root_element();
    let node = nodes::find_node(file, root, name)?;
    let mut draft = Draft::new(file);
    if is_drained {
        draft.set(node, "drained", 1);
    } else {
        draft.unset(node, "drained");
    }
    draft.finish(root)
}

/// A node's former name, and its new one; `None` if the node is removed.
pub(crate) type NodeChange<'a> = (&'a str, Option<&'a str>);

/// Updates the node names in the settings of all services, after nodes have been renamed or
/// removed.
///
/// # Errors
/// The list `nodes` of a service would become empty, which would let the service run on every node.
pub(crate) fn follow_nodes(
    draft: &mut Draft<'_>,
    root: Node<'_, '_>,
    changes: &[NodeChange<'_>],
) -> Result<(), EditError> {
    let change = |name: &str| changes.iter().find(|(old, _)| old.eq_ignore_ascii_case(name));
    let new_name = |name| change(name).map_or(Some(name), |&(_, new)| new);

    for service in find::listed(root, LIST, "service") {
        if let Some(order) = find::value(service, SPREAD_ORDER.name) {
            let order: Vec<_> = node_names(order).filter_map(new_name).collect();
            draft.set(service, SPREAD_ORDER.name, order.join(","));
        }
        // `discarded_copy` names one node. It follows a rename, and stays as it is after a removal.
        if let Some(node) = find::value(service, DISCARDED_COPY.name).and_then(new_name) {
            draft.set(service, DISCARDED_COPY.name, node);
        }

        let old: Vec<_> = node_names(find::value(service, "nodes").unwrap_or("")).collect();
        let new: Vec<_> = old.iter().copied().filter_map(new_name).collect();
        if new == old {
            continue;
        }
        let name = shown(find::value(service, "name").unwrap_or(""));
        let new = new.join(",");
        if new.is_empty() {
            return Err(EditError::LastNodeOfService(name));
        }
        draft.notes.push(format!("The nodes of the service {name} are now {}.", shown(&new)));
        draft.set(service, "nodes", new);
    }
    Ok(())
}

pub(crate) fn find_service<'a, 'input>(
    file: &EditableFile,
    root: Node<'a, 'input>,
    name: &str,
) -> Result<Node<'a, 'input>, EditError> {
    let services = find::listed(root, LIST, "service");
    let service = services.iter().find(|&&service| find::value(service, "name") == Some(name));
    service.copied().ok_or_else(|| nodes::unknown("service", name, file, &services))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{apply_corosync, remove_node, to_corosync};
    use cman_config::{
        Config,
        service_settings::{CHECK, CHECK_GRACE, CHECK_INTERVAL, FAILBACK},
    };

    fn file(bytes: &[u8]) -> EditableFile {
        EditableFile::read("cluster.conf", bytes).unwrap()
    }

    fn config(edited: &Edited) -> Config {
        cman_config::parse("cluster.conf", &edited.bytes).unwrap().config
    }

    /// A cluster of four nodes, with the service `web` restricted to `nodes`. Its check command
    /// needs escaping in XML.
    fn with_web(nodes: &[&str]) -> Edited {
        let all = [(1, "n1"), (2, "n2"), (3, "n3"), (4, "n4")];
        let text = cman_config::template("alpha", &all, None);
        let nodes: Vec<_> = nodes.iter().map(ToString::to_string).collect();
        let addresses = &["10.0.0.9".to_owned()];
        let values = &[(&CHECK, Value::Text("test \"$a\" < b && c"))];
        let service =
            NewService { name: "web", addresses, nodes: &nodes, values, ..NewService::default() };
        add_service(&file(text.as_bytes()), &service).unwrap()
    }

    #[test]
    fn adding_a_service_keeps_its_command_intact() {
        let Config { services, .. } = config(&with_web(&[]));
        let check = services[0].check.as_ref().unwrap();
        assert_eq!(check.command.as_deref(), Some("test \"$a\" < b && c"));
    }

    #[test]
    fn a_service_is_stopped_started_and_removed() {
        let added = with_web(&[]);
        let stopped = enable_service(&file(&added.bytes), "web", false).unwrap();
        assert!(!config(&stopped).services[0].enabled);

        let started = enable_service(&file(&stopped.bytes), "web", true).unwrap();
        assert_eq!(config(&started).services, config(&added).services);

        let removed = remove_service(&file(&added.bytes), "web").unwrap();
        assert_eq!(config(&removed).services, []);
    }

    #[test]
    fn duplicate_and_unknown_service_names_are_refused() {
        let file = file(&with_web(&[]).bytes);
        let again = NewService { name: "web", ..NewService::default() };
        assert!(matches!(add_service(&file, &again), Err(EditError::Exists { .. })));

        let unknown = remove_service(&file, "wbe").unwrap_err().to_string();
        assert!(unknown.ends_with("there are web"), "{unknown}");
    }

    #[test]
    fn a_change_keeps_the_other_settings_and_removes_dependent_ones() {
        let web = NewService { name: "web", ..NewService::default() };
        let change = |old: &Edited, new, unset| change_service(&file(&old.bytes), &new, unset);
        let old = with_web(&["n2"]);

        let values = &[(&CHECK_INTERVAL, Value::seconds(9))];
        let slow = change(&old, NewService { values, ..web }, &[]).unwrap();
        let mut expected = config(&old).services;
        expected[0].check.as_mut().unwrap().interval = core::time::Duration::from_secs(9);
        assert_eq!(config(&slow).services, expected);

        // Removing `check` also removes `check_interval`.
        let values = &[(&FAILBACK, Value::Switch(true))];
        let plain = change(&slow, NewService { values, ..web }, &["check"]).unwrap();
        assert!(!file(&plain.bytes).text().contains("check"));
        assert!(config(&plain).services[0].failback);
        assert_eq!(change(&plain, web, &["check"]).unwrap().bytes, plain.bytes);
    }

    #[test]
    fn the_times_of_a_check_stay_while_it_has_a_command_or_a_port() {
        let web = NewService { name: "web", ..NewService::default() };
        let change = |old: &Edited, new, unset| change_service(&file(&old.bytes), &new, unset);
        let port = &service_settings::CHECK_PORT;
        let values = &[(port, Value::Port(80)), (&CHECK_INTERVAL, Value::seconds(9))];
        let both = change(&with_web(&["n2"]), NewService { values, ..web }, &[]).unwrap();

        let only_port = change(&both, web, &["check"]).unwrap();
        let check = config(&only_port).services[0].check.clone().unwrap();
        assert_eq!((check.command, check.port, check.interval.as_secs()), (None, Some(80), 9));
        let neither = change(&only_port, web, &["check_port"]).unwrap();
        assert!(!file(&neither.bytes).text().contains("check"));
    }

    #[test]
    fn lists_replace_the_short_forms_and_their_order_is_a_difference() {
        // Sets both lists, and asserts that they are read back as they were given.
        let change = |old: &Edited, addresses: &[&str], units: &[&str]| {
            let addresses = &addresses.iter().map(ToString::to_string).collect::<Vec<_>>();
            let steps =
                &units.iter().map(|unit| Step::Unit(format!("{unit}.service"))).collect::<Vec<_>>();
            let new = NewService {
                name: "web",
                addresses,
                steps,
                values: &[(&FENCING, Value::Switch(false))],
                ..NewService::default()
            };
            let edited = change_service(&file(&old.bytes), &new, &[]).unwrap();
            let service = config(&edited).services.remove(0);
            assert_eq!(&service.steps, steps);
            assert!(service.addresses.iter().map(ToString::to_string).eq(addresses.clone()));
            edited
        };

        let short = change(&with_web(&[]), &["10.0.0.8"], &["a"]);

        let both = ["10.0.0.8/24", "fe80::1@eth1"];
        let long = change(&short, &both, &["a", "b"]);

        // Swapping the two units makes both positions differ.
        let reordered = change(&long, &both, &["b", "a"]);
        let found = crate::differences(&file(&long.bytes), &file(&reordered.bytes)).unwrap();
        assert_eq!(
            found.iter().filter(|difference| difference.path.contains("self::unit")).count(),
            2
        );
        assert_eq!(
            config(&change(&reordered, &["10.0.0.8"], &["a"])).services,
            config(&short).services
        );
    }

    #[test]
    fn stop_time_and_check_grace_are_written() {
        let steps = &[Step::Unit("app".to_owned())];
        // Adds a service, and returns its stop time and its grace time.
        let added = |time| {
            let mut values = vec![(&FENCING, Value::Switch(false)), (&CHECK, Value::Text("true"))];
            values.extend(time);
            let service =
                NewService { name: "app", steps, values: &values, ..NewService::default() };
            let config = config(&add_service(&file(&with_web(&[]).bytes), &service).unwrap());
            let app = &config.services[1];
            let grace = app.check.as_ref().unwrap().grace;
            (app.stop_time.as_secs(), grace.as_secs())
        };

        // By default the stop time is 2 s, and the grace time 30 s.
        assert_eq!(added(None), (2, 30));
        assert_eq!(added(Some((&STOP_TIME, Value::seconds(15)))), (15, 30));
        assert_eq!(added(Some((&CHECK_GRACE, Value::seconds(0)))), (2, 0));
    }

    #[test]
    fn a_node_is_drained_and_resumed() {
        let plain = file(cman_config::template("alpha", &[(1, "n1")], None).as_bytes());
        assert_eq!(drain_node(&plain, "n1", false).unwrap().bytes, plain.bytes());

        let drained = drain_node(&plain, "N1", true).unwrap();
        assert!(config(&drained).nodes[0].drained);
        assert!(!config(&drain_node(&file(&drained.bytes), "n1", false).unwrap()).nodes[0].drained);
    }

    #[test]
    fn a_removed_node_leaves_the_node_list_of_a_service_unless_it_is_the_last_one() {
        let removed = remove_node(&file(&with_web(&["n2", "n1"]).bytes), "n2").unwrap();
        assert_eq!(config(&removed).services[0].nodes, [cman_types::NodeId::new(1).unwrap()]);

        let last = remove_node(&file(&removed.bytes), "n1");
        assert!(matches!(last, Err(EditError::LastNodeOfService(_))), "{last:?}");
    }

    #[test]
    fn a_node_that_is_renamed_in_corosync_conf_keeps_its_place() {
        let before = with_web(&["n2", "n1", "*"]);
        let written = to_corosync(&file(&before.bytes)).unwrap().text;
        let edited = file(written.replace("n2", "m2").as_bytes());

        let after = apply_corosync(&file(&before.bytes), &file(written.as_bytes()), &edited);
        let after = config(&after.unwrap());
        assert_eq!(
            (after.nodes[1].name.as_str(), after.services),
            ("m2", config(&before).services)
        );
    }
}
