//! Keeps a file from changing the settings that did not exist when it was written (CF-18).
//!
//! A file replaces the whole configuration, so it removes every setting that it lacks. But a file
//! under version control outlives many releases, and its author cannot have meant to remove a
//! setting that only a later release has introduced.
//!
//! Each such setting belongs to a *feature level*, a number that grows with the releases. So this
//! module estimates the level for which a file was written, and copies the settings of higher
//! levels into it from `present`, the configuration in force. The *owner* of a setting is the
//! element that contains it.

use crate::{
    draft::Draft,
    element::Element,
    error::EditError,
    feature_level::{keep_level, level},
    find,
    nodes::{named, nodes_of},
    watchdog_timeout,
};
use cman_config::{
    Code, Diagnostic, EditableFile, LEVEL_ATTRIBUTE, LaterSetting, Severity, later_settings, shown,
};
use cman_types::FeatureLevel;
use core::net::IpAddr;
use roxmltree::Node;

/// A *short* file leaves out its version or node ids. That is allowed since the release with this
/// level, so such a file cannot be older.
const LEVEL_OF_SHORT_FILES: FeatureLevel = FeatureLevel(4);

/// The highest feature level that the author of a file must have known, judging by the level that
/// the file states and by the settings that it uses. Call this before any generated values are
/// filled in.
///
/// The result is at least level 2, which has added services and the witness. Files for that level
/// did not have to state it. If such a file counted as level 1, it could never remove the last
/// service or the witness.
pub fn level_written_for(file: &EditableFile) -> Result<FeatureLevel, EditError> {
    let document = file.document()?;
    let root = document.root_element();

    let is_short = !root.has_attribute("config_version")
        || nodes_of(root).iter().any(|node| !node.has_attribute("nodeid"));
    let stated = if is_short && !root.has_attribute(LEVEL_ATTRIBUTE) {
        LEVEL_OF_SHORT_FILES
    } else {
        FeatureLevel(u16::try_from(level(root)).unwrap_or(u16::MAX))
    };

    let used = later_settings().into_iter().filter(|setting| !setting.places(root).is_empty());
    Ok(used.map(|setting| setting.level).fold(stated.max(FeatureLevel::SERVICES), Ord::max))
}

/// Copies the settings of `present` that are newer than `written_for` into `new`, together with the
/// node addresses and the watchdog timeout that commands have derived. Returns the file, and a note
/// that lists the copied settings.
///
/// # Errors
/// `new` is not XML, or lacks a step of a service, such as a mount, of a kind that its author could
/// not know.
pub fn keep_later_settings(
    present: &EditableFile,
    new: &EditableFile,
    written_for: FeatureLevel,
) -> Result<(EditableFile, Vec<String>), EditError> {
    let Ok(old_document) = present.document() else { return Ok((new.clone(), Vec::new())) };
    let old_root = old_document.root_element();

    let mut file = new.clone();
    let mut kept = Vec::new();
    for setting in later_settings() {
        // A maintenance is a state and not a setting, so it has its own rule (MT-05).
        let is_maintenance = setting.path.starts_with("maintenance");
        let is_known_to_author = setting.level <= written_for;
        // A setting above the level of `present` has no effect there, so it is not worth keeping.
        let is_above_cluster_level = u32::from(setting.level.0) > level(old_root);
        if is_maintenance || is_known_to_author || is_above_cluster_level {
            continue;
        }

        let (parents, name) = split_path(&setting);
        for owner in elements_at(old_root, &parents) {
            let Some(completed) = with_setting(&file, owner, &setting)? else { continue };
            // A setting is not kept if it no longer fits. For example, `check_grace` makes no sense
            // once the file has removed the service's `check`. Both versions get the level of
            // `present` for this comparison, because the parser ignores settings above a file's
            // level.
            let before = keep_level(present, &file)?;
            let after = keep_level(present, &completed)?;
            if problem_count(&after) <= problem_count(&before) {
                file = after;
                kept.push(describe(owner, name));
            }
        }
    }

    let document = file.document()?;
    let mut draft = Draft::new(&file);
    keep_node_addresses(&mut draft, old_root, document.root_element());
    watchdog_timeout::keep_following(&mut draft, old_root, document.root_element());
    if !kept.is_empty() {
        draft.notes.push(format!(
            "These settings are newer than the file, so they stay as they are: {}. With \
             {LEVEL_ATTRIBUTE}=\"{}\" in `<cluster>`, the file would remove them.",
            kept.join(", "),
            level(old_root)
        ));
    }
    Ok((EditableFile::read(new.name(), &draft.content()?)?, draft.notes))
}

/// Splits a path such as `services/service/@check_port` into the tags of the parent elements and
/// the setting's own name. That name begins with `@` if the setting is an attribute.
fn split_path(setting: &LaterSetting) -> (Vec<&str>, &str) {
    let mut parents: Vec<&str> = setting.path.split('/').collect();
    let name = parents.pop().unwrap_or_default();
    (parents, name)
}

fn elements_at<'a, 'input>(root: Node<'a, 'input>, parents: &[&str]) -> Vec<Node<'a, 'input>> {
    let mut elements = vec![root];
    for step in parents {
        elements = elements.iter().flat_map(|&parent| find::children(parent, step)).collect();
    }
    elements
}

/// Returns `file` with the setting that `owner` has in the present configuration. Returns `None` if
/// there is nothing to copy, or if the file no longer has that owner.
fn with_setting(
    file: &EditableFile,
    owner: Node<'_, '_>,
    setting: &LaterSetting,
) -> Result<Option<EditableFile>, EditError> {
    let (parents, name) = split_path(setting);
    // The setting is either an attribute of its owner, or a child element.
    let attribute = name.strip_prefix('@').and_then(|name| Some((name, find::value(owner, name)?)));
    let child = find::child(owner, name);
    if attribute.is_none() && child.is_none() {
        return Ok(None);
    }

    let document = file.document()?;
    let mut candidates = elements_at(document.root_element(), &parents).into_iter();
    let owner_name = find::value(owner, "name");
    let Some(target) = candidates.find(|&other| find::value(other, "name") == owner_name) else {
        return Ok(None);
    };

    let mut draft = Draft::new(file);
    match (attribute, child) {
        (Some((name, value)), _) if !target.has_attribute(name) => draft.set(target, name, value),
        // An element directly below `<cluster>`, such as `<alert>`, can go anywhere.
        (None, Some(child)) if parents.is_empty() => draft.insert(target, &copy_of(child)),
        // This child is a step of a service, such as a mount. It cannot be copied, because its
        // place among the file's steps is unknown. Nor may it be dropped, because a database would
        // then start on an empty directory.
        (None, Some(_)) => {
            return Err(EditError::LaterStep {
                file: file.name().to_owned(),
                service: shown(owner_name.unwrap_or_default()),
                element: name.to_owned(),
                level: setting.level,
            });
        }
        _ => return Ok(None),
    }
    Ok(Some(EditableFile::read(file.name(), &draft.content()?)?))
}

fn copy_of(element: Node<'_, '_>) -> Element {
    let mut copy = Element::new(element.tag_name().name());
    for attribute in element.attributes() {
        copy = copy.with(attribute.name(), attribute.value());
    }
    copy.children.extend(element.children().filter(Node::is_element).map(copy_of));
    copy
}

/// Counts the errors in a file, and the options of services that have no effect because another
/// setting is missing.
fn problem_count(file: &EditableFile) -> usize {
    let problems = match cman_config::parse(file.name(), file.bytes()) {
        Ok(parsed) => parsed.warnings,
        Err(problems) => problems,
    };
    let counts = |problem: &&Diagnostic| {
        problem.severity == Severity::Error || problem.code == Code::ServiceOptionUnused
    };
    problems.iter().filter(counts).count()
}

/// Names a setting for the operator, such as "`check_port` of db".
fn describe(owner: Node<'_, '_>, name: &str) -> String {
    let name = name.trim_start_matches('@');
    if owner.parent_element().is_none() {
        return format!("`{name}`");
    }
    let owner = find::value(owner, "name").unwrap_or(owner.tag_name().name());
    format!("`{name}` of {}", shown(owner))
}

/// `cman init` and `cman invite` write the IP addresses of the nodes (CF-17). A file that lists the
/// nodes only by name must not make their next boot depend on a name server again.
fn keep_node_addresses(draft: &mut Draft<'_>, old_root: Node<'_, '_>, root: Node<'_, '_>) {
    let old_nodes = nodes_of(old_root);
    let is_ip_address = |text: &str| text.parse::<IpAddr>().is_ok();
    for node in nodes_of(root) {
        let name = find::value(node, "name").unwrap_or_default();
        let present = named(&old_nodes, name).and_then(|old| find::value(old, "address"));
        if let Some(address) = present
            && is_ip_address(address)
            && !is_ip_address(name)
            && !node.has_attribute("address")
        {
            draft.set(node, "address", address);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{changed_settings, fill_in_generated};

    const PRESENT: &str = "<cluster name='a' config_version='7' feature_level='5' tolerance='5000'>\
        <guard timeout='6'/><alert command='mail root' delay='9'/><clusternodes>\
        <clusternode name='n1' nodeid='1' address='10.0.0.1'/>\
        <clusternode name='n2' nodeid='2' address='10.0.0.2'/></clusternodes>\
        <witness url='file:///w' id='a1' ping='10.0.0.254'/><services>\
        <service name='db' unit='db' fencing='off' check='true' check_grace='9' stop_timeout='99'/>\
        </services></cluster>";

    /// The same cluster, as the release with the second level could describe it.
    const OLD: &str = "<cluster name='a' config_version='1'><guard/><clusternodes>\
        <clusternode name='n1' nodeid='1'/><clusternode name='n2' nodeid='2'/></clusternodes>\
        <witness url='file:///w' id='a1'/><services>\
        <service name='db' unit='db' fencing='off' check='true'/></services></cluster>";

    /// Applies `wanted` to a cluster whose configuration is `present`. Returns the names of the
    /// attributes that change.
    fn changes(present: &str, wanted: &str) -> Result<Vec<String>, EditError> {
        let present = EditableFile::read("present", present.as_bytes())?;
        cman_config::parse("", present.bytes())?;
        let wanted = EditableFile::read("wanted", wanted.as_bytes())?;
        let (filled, _) = fill_in_generated(&present, &wanted)?;
        let (kept, _) = keep_later_settings(&present, &filled, level_written_for(&wanted)?)?;
        cman_config::parse("", keep_level(&present, &kept)?.bytes())?;
        let changed = changed_settings(&present, &kept)?.into_iter();
        Ok(changed.map(|change| change.path.rsplit('@').next().unwrap().to_owned()).collect())
    }

    /// [`OLD`] with these attributes in place of its version.
    fn with_root(attributes: &str) -> String {
        OLD.replace("config_version='1'", attributes)
    }

    /// In `PRESENT`, `check_grace` belongs to level 3, the alert, `ping` and `stop_timeout` to
    /// level 4, and the tolerance to level 5 (CF-18).
    #[test]
    fn a_file_removes_only_the_settings_that_its_author_could_know() {
        assert_eq!(changes(PRESENT, OLD).unwrap(), [""; 0]);

        let third = with_root("config_version='1' feature_level='3'");
        assert_eq!(changes(PRESENT, &third).unwrap(), ["check_grace"]);

        let up_to_fourth = ["command", "delay", "ping", "check_grace", "stop_timeout"];
        let uses_the_fourth = OLD.replace("check='true'", "check='true' check_port='80'");
        // A file is known to be for level 4 if it says so, is short, or uses a setting of level 4.
        assert_eq!(changes(PRESENT, &with_root("feature_level='4'")).unwrap(), up_to_fourth);
        assert_eq!(changes(PRESENT, &with_root("")).unwrap(), up_to_fourth);
        assert_eq!(changes(PRESENT, &uses_the_fourth).unwrap()[..5], up_to_fourth);

        // The watchdog's timeout was derived from the tolerance, and goes with it.
        let fifth = changes(PRESENT, &with_root("feature_level='5'")).unwrap();
        assert_eq!(fifth[..2], ["tolerance", "timeout"]);
    }

    /// `check_grace` is newer than the file, but has no effect without `check` (CF-18).
    #[test]
    fn a_later_setting_is_removed_together_with_the_one_that_it_refines() {
        let unchecked = OLD.replace(" check='true'", "");
        assert_eq!(changes(PRESENT, &unchecked).unwrap(), ["check", "check_grace"]);
    }

    /// The service would otherwise start on an empty directory (CF-18).
    #[test]
    fn an_older_file_cannot_take_the_disk_from_a_service() {
        // The service gets a mount, which in turn requires fencing for both nodes.
        let steps = "><mount device='/dev/db' directory='/srv/db' type='ext4'/><unit name='db'/>";
        let fenced = "<fence><method name='1'><device name='d'/></method></fence></clusternode>";
        let devices = "<fencedevices><fencedevice name='d' agent='fence_x'/></fencedevices>";
        let present = PRESENT
            .replace("unit='db' fencing='off' ", "")
            .replace("stop_timeout='99'/>", &format!("{steps}</service>"))
            .replace("'10.0.0.1'/>", &format!("'10.0.0.1'>{fenced}"))
            .replace("'10.0.0.2'/>", &format!("'10.0.0.2'>{fenced}"))
            .replace("<guard", &format!("{devices}<fence_daemon automatic='1'/><guard"));

        let refusal = changes(&present, OLD).unwrap_err().to_string();
        assert!(refusal.contains("would remove `<mount>` from the service db"), "{refusal}");
    }

    /// Node addresses (CF-17) and the watchdog timeout are kept only if the file has none.
    #[test]
    fn written_values_win_over_those_that_commands_have_derived() {
        let moved = OLD.replace("name='n2'", "name='n2' address='n2'");
        assert_eq!(changes(PRESENT, &moved).unwrap(), ["address"]);

        let chosen = OLD.replace("<guard/>", "<guard timeout='5'/>");
        assert_eq!(changes(PRESENT, &chosen).unwrap(), ["timeout"]);
    }
}
