//! Adds, switches and removes services, and drains nodes.

use crate::{
    draft::{Draft, Edited},
    element::Element,
    error::EditError,
    find, nodes,
};
use cman_config::{EditableFile, node_names, shown};
use cman_types::FeatureLevel;
use roxmltree::Node;

const LIST: &str = "services";

/// A service to add. [`cman_config::parse`] checks the values.
#[derive(Clone, Copy, Default, Debug)]
pub struct NewService<'a> {
    /// Its name.
    pub name: &'a str,
    /// Its address.
    pub address: Option<&'a str>,
    /// The interface for the address.
    pub interface: Option<&'a str>,
    /// Its systemd unit.
    pub unit: Option<&'a str>,
    /// The nodes that may run it, the best one first; empty for all.
    pub nodes: &'a [String],
    /// The command line that checks its health.
    pub check: Option<&'a str>,
    /// The seconds between two checks.
    pub check_interval: Option<u32>,
    /// The seconds that a check may take.
    pub check_timeout: Option<u32>,
    /// The seconds after a start in which failed checks do not count.
    pub check_grace: Option<u32>,
    /// The seconds in which its unit ends after a lost lock.
    pub stop_time: Option<u32>,
    /// Whether a successor waits for fencing, if that is to be written.
    pub fencing: Option<bool>,
    /// Whether it returns to a better node.
    pub failback: bool,
}

/// Adds a service.
///
/// # Errors
/// Its name is in use.
pub fn add_service(file: &EditableFile, service: &NewService<'_>) -> Result<Edited, EditError> {
    let document = file.document()?;
    let root = document.root_element();
    if find_service(file, root, service.name).is_ok() {
        let (name, file) = (shown(service.name), file.name().to_owned());
        return Err(EditError::Exists { what: "service", name, file });
    }
    let element = Element::new("service")
        .with("name", service.name)
        .with_some("address", service.address)
        .with_some("interface", service.interface)
        .with_some("unit", service.unit)
        .with_some("nodes", (!service.nodes.is_empty()).then(|| service.nodes.join(",")))
        .with_some("check", service.check)
        .with_some("check_interval", service.check_interval)
        .with_some("check_timeout", service.check_timeout)
        .with_some("check_grace", service.check_grace)
        .with_some("fencing", service.fencing.map(|is_on| if is_on { "on" } else { "off" }))
        .with_some("stop_time", service.stop_time)
        .with_some("failback", service.failback.then_some(1));
    let mut draft = Draft::new(file);
    draft.insert_into_list(root, LIST, element);
    let has_times = service.check_grace.or(service.stop_time).is_some();
    draft.require_level(root, if has_times { FeatureLevel::THIRD } else { FeatureLevel::SECOND });
    draft.finish(root)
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
        draft.require_level(root, FeatureLevel::SECOND);
    } else {
        draft.unset(node, "drained");
    }
    draft.finish(root)
}

/// A node's former name, and its new one; `None` if the node is removed.
pub(crate) type NodeChange<'a> = (&'a str, Option<&'a str>);

/// Keeps the lists of nodes in all services in line with the nodes.
///
/// # Errors
/// A service would have no node left. An empty list would admit all nodes.
pub(crate) fn follow_nodes(
    draft: &mut Draft<'_>,
    root: Node<'_, '_>,
    changes: &[NodeChange<'_>],
) -> Result<(), EditError> {
    for service in find::listed(root, LIST, "service") {
        let old: Vec<_> = node_names(find::value(service, "nodes").unwrap_or("")).collect();
        let change = |name: &str| changes.iter().find(|it| it.0.eq_ignore_ascii_case(name));
        let new = old.iter().filter_map(|&name| change(name).map_or(Some(name), |it| it.1));
        let new: Vec<_> = new.collect();
        if new == old {
            continue;
        }
        let (name, new) = (shown(find::value(service, "name").unwrap_or("")), new.join(","));
        if new.is_empty() {
            return Err(EditError::LastNodeOfService(name));
        }
        draft.notes.push(format!("The nodes of the service {name} are now {}.", shown(&new)));
        draft.set(service, "nodes", new);
    }
    Ok(())
}

fn find_service<'a, 'input>(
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
    use cman_config::Config;

    fn file(bytes: &[u8]) -> EditableFile {
        EditableFile::read("cluster.conf", bytes).unwrap()
    }

    fn config(edited: &Edited) -> Config {
        cman_config::parse("cluster.conf", &edited.bytes).unwrap().config
    }

    /// Four nodes, and the service `web` on these.
    fn with_web(nodes: &[&str]) -> Edited {
        let all = [(1, "n1"), (2, "n2"), (3, "n3"), (4, "n4")];
        let text = cman_config::template("alpha", &all, None);
        let nodes: Vec<_> = nodes.iter().map(ToString::to_string).collect();
        let (address, check) = (Some("10.0.0.9"), Some("test \"$a\" < b && c"));
        let service =
            NewService { name: "web", address, nodes: &nodes, check, ..NewService::default() };
        add_service(&file(text.as_bytes()), &service).unwrap()
    }

    #[test]
    fn a_service_raises_the_level_and_is_switched_and_removed() {
        let added = with_web(&[]);
        let Config { feature_level, services, .. } = config(&added);
        assert_eq!(feature_level, FeatureLevel::SECOND);
        assert_eq!(services[0].check.as_ref().unwrap().command, "test \"$a\" < b && c");
        let stopped = enable_service(&file(&added.bytes), "web", false).unwrap();
        assert!(!config(&stopped).services[0].enabled);
        let started = enable_service(&file(&stopped.bytes), "web", true).unwrap();
        assert_eq!(config(&started).services, services);
        assert_eq!(config(&remove_service(&file(&added.bytes), "web").unwrap()).services, []);

        let again = NewService { name: "web", ..NewService::default() };
        assert!(matches!(add_service(&file(&added.bytes), &again), Err(EditError::Exists { .. })));
        let unknown = remove_service(&file(&added.bytes), "wbe").unwrap_err().to_string();
        assert!(unknown.ends_with("there are web"), "{unknown}");
    }

    /// CF-10
    #[test]
    fn only_its_times_need_the_third_level() {
        let (unit, fencing, check) = (Some("app"), Some(false), Some("true"));
        let app = NewService { name: "app", unit, fencing, check, ..NewService::default() };
        let added = |service| {
            let config = config(&add_service(&file(&with_web(&[]).bytes), &service).unwrap());
            let app = &config.services[1];
            let grace = app.check.as_ref().unwrap().grace;
            (config.feature_level.0, app.stop_time.as_secs(), grace.as_secs())
        };
        assert_eq!(added(app), (2, 2, 30));
        assert_eq!(added(NewService { stop_time: Some(15), ..app }), (3, 15, 30));
        assert_eq!(added(NewService { check_grace: Some(0), ..app }), (3, 2, 0));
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
    fn a_removed_node_leaves_the_lists_unless_it_is_the_last_one() {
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
