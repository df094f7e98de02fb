//! Adds and removes the `<maintenance>` element of `cluster.conf`.
//!
//! A *maintenance* announces work on the cluster, up to a given time. It covers all services or the
//! named ones, which the cluster then leaves alone. It may also announce a network outage, for
//! which the cluster lengthens its timeouts.

use crate::{
    draft::{Draft, Edited},
    element::Element,
    error::EditError,
    find,
    services::find_service,
};
use cman_config::{Covered, EditableFile, Maintenance};
use roxmltree::Node;

pub(crate) const ELEMENT: &str = "maintenance";

/// Adds the maintenance, or replaces the present one.
///
/// # Errors
/// It names a service that does not exist.
pub fn begin_maintenance(
    file: &EditableFile,
    maintenance: &Maintenance,
) -> Result<Edited, EditError> {
    let document = file.document()?;
    let root = document.root_element();
    if let Covered::Named(names) = &maintenance.services {
        for name in names {
            find_service(file, root, name)?;
        }
    }

    let mut draft = Draft::new(file);
    draft.set_maintenance(root, Some(maintenance));
    draft.finish(root)
}

/// Removes the maintenance. A file without one stays as it is.
pub fn end_maintenance(file: &EditableFile) -> Result<Edited, EditError> {
    let document = file.document()?;
    let root = document.root_element();
    let mut draft = Draft::new(file);
    draft.set_maintenance(root, None);
    draft.finish(root)
}

/// Removes the maintenance from a backup that is being restored. The version is not raised, so that
/// the backup cannot supersede the configuration of a cluster that is still running.
pub fn without_maintenance(file: &EditableFile) -> Result<Vec<u8>, EditError> {
    let document = file.document()?;
    let mut draft = Draft::new(file);
    draft.set_maintenance(document.root_element(), None);
    draft.content()
}

/// Restricts a maintenance to the services for which `remains` is true. Returns `None` if it then
/// neither covers a service nor announces an outage.
pub(crate) fn narrowed(
    mut maintenance: Maintenance,
    remains: impl Fn(&str) -> bool,
) -> Option<Maintenance> {
    let Covered::Named(names) = &mut maintenance.services else { return Some(maintenance) };
    names.retain(|name| remains(name));
    (!names.is_empty() || maintenance.outage().is_some()).then_some(maintenance)
}

/// The maintenance in a file. Returns `None` if there is none, or if the file is invalid.
pub(crate) fn of(file: &EditableFile) -> Option<Maintenance> {
    cman_config::parse("", file.bytes()).ok()?.config.maintenance
}

impl Draft<'_> {
    /// Makes `wanted` the only maintenance in the file, or removes the maintenance if it is `None`.
    pub(crate) fn set_maintenance(&mut self, root: Node<'_, '_>, wanted: Option<&Maintenance>) {
        let mut present = find::children(root, ELEMENT);
        if let Some(wanted) = wanted.map(element) {
            match present.next() {
                Some(first) => self.exchange(first, &wanted),
                None => self.insert(root, &wanted),
            }
        }

        // Only the first element counts, so a duplicate would take effect once the first is gone.
        for element in present {
            self.remove(element);
        }
    }
}

fn element(maintenance: &Maintenance) -> Element {
    let services = match &maintenance.services {
        Covered::All => "*".to_owned(),
        Covered::Named(names) => names.join(","),
    };
    Element::new(ELEMENT)
        .with_some("token", maintenance.token.map(|token| token.as_millis()))
        .with_some("tolerance", maintenance.tolerance.map(|tolerance| tolerance.as_millis()))
        .with("until", maintenance.until_text())
        .with("services", services)
        .with_some("reason", Some(&maintenance.reason).filter(|reason| !reason.is_empty()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        apply_corosync, changed_settings, is_same_corosync, keep_maintenance, remove_service,
        succeed, summary, to_corosync,
    };
    use core::time::Duration;

    fn file(bytes: impl AsRef<[u8]>) -> EditableFile {
        EditableFile::read("cluster.conf", bytes.as_ref()).unwrap()
    }

    /// A cluster with the services `web` and `db`, and no maintenance.
    fn plain() -> EditableFile {
        file(
            "<cluster name='a' config_version='1'><clusternodes><clusternode \
             name='n1' nodeid='1'/></clusternodes><services><service name='web' \
             address='10.0.0.8'/><service name='db' address='10.0.0.9'/></services></cluster>",
        )
    }

    /// A maintenance of all services that announces an outage, by lengthening the token timeout.
    fn of_all() -> Maintenance {
        Maintenance {
            token: Some(Duration::from_secs(1500)),
            tolerance: None,
            // 2027-01-09T14:30:00Z
            until: 1_799_505_000,
            services: Covered::All,
            reason: "a <new> \"switch\"".to_owned(),
        }
    }

    fn of_services(names: &[&str]) -> Maintenance {
        let services = Covered::Named(names.iter().map(ToString::to_string).collect());
        Maintenance { token: None, services, reason: String::new(), ..of_all() }
    }

    fn begun(old: &EditableFile, maintenance: &Maintenance) -> EditableFile {
        file(begin_maintenance(old, maintenance).unwrap().bytes)
    }

    #[test]
    fn a_maintenance_begins_is_replaced_and_ends() {
        let first = begun(&plain(), &of_all());
        let second = begun(&first, &of_services(&["db"]));
        let ended = file(end_maintenance(&second).unwrap().bytes);

        assert_eq!([of(&first), of(&second)], [of_all(), of_services(&["db"])].map(Some));
        assert_eq!(changed_settings(&ended, &plain()).unwrap(), []);
        assert_eq!(end_maintenance(&ended).unwrap().bytes, ended.bytes());

        let unknown = begin_maintenance(&ended, &of_services(&["bd"])).unwrap_err().to_string();
        assert!(unknown.ends_with("there are web, db"), "{unknown}");

        let summarize = |old, new| summary(old, new).unwrap();
        let begins = "maintenance begins, until 2027-01-09T14:30:00Z (a <new> \"switch\")";
        assert_eq!(summarize(&ended, &first), begins);
        assert_eq!(
            summarize(&first, &second),
            "maintenance of db goes on, until 2027-01-09T14:30:00Z"
        );
        assert_eq!(summarize(&second, &ended), "maintenance ends");
    }

    /// Otherwise the maintenance would cover a later service of the same name (MT-05).
    #[test]
    fn a_removed_service_leaves_the_maintenance() {
        let without = |old: &EditableFile, name| file(remove_service(old, name).unwrap().bytes);

        let only_web = without(&begun(&plain(), &of_services(&["web", "db"])), "db");
        assert_eq!(of(&only_web), Some(of_services(&["web"])));

        // The maintenance ends with its last service, unless it covers all services.
        assert!(!without(&only_web, "web").text().contains(ELEMENT));
        assert_eq!(of(&without(&begun(&plain(), &of_all()), "db")), Some(of_all()));
    }

    /// An operator may apply a copy of the configuration weeks after making it (MT-05).
    #[test]
    fn an_older_file_neither_begins_nor_ends_a_maintenance() {
        let all = begun(&plain(), &of_all());
        let db = begun(&plain(), &of_services(&["db"]));
        let ended = file(end_maintenance(&all).unwrap().bytes);

        // The older file lacks the maintenance, has one that has ended, or has a different one.
        for (present, older) in [(&all, &plain()), (&ended, &all), (&db, &all)] {
            let (kept, notes) = keep_maintenance(present, older).unwrap();
            assert_eq!(changed_settings(present, &kept).unwrap(), []);
            assert_eq!(notes.len(), 1);
            assert_eq!(of(&file(succeed(present, &kept).unwrap().bytes)), of(present));
        }
    }

    /// Otherwise the maintenance would name a service that does not exist (MT-05).
    #[test]
    fn a_file_without_the_only_covered_service_ends_the_maintenance() {
        let present = begun(&plain(), &of_services(&["db"]));
        let lacks_db = file(remove_service(&plain(), "db").unwrap().bytes);
        let (kept, _) = keep_maintenance(&present, &lacks_db).unwrap();
        assert!(!kept.text().contains(ELEMENT));
    }

    /// With a higher version, the backup could supersede the configuration of a running cluster
    /// (MT-05).
    #[test]
    fn a_restored_backup_loses_its_maintenance_and_keeps_its_version() {
        // Beginning the maintenance raises the version from 1 to 2.
        let backup = begun(&plain(), &of_all());
        let restored =
            cman_config::parse("", &without_maintenance(&backup).unwrap()).unwrap().config;
        assert_eq!((restored.maintenance, restored.config_version), (None, 2));
    }

    /// Tools such as pcs edit the exported `corosync.conf`. They must not make the long token
    /// timeout of a maintenance permanent, nor end the maintenance (MT-05).
    #[test]
    fn corosync_conf_has_the_normal_token_and_its_changes_keep_the_maintenance() {
        let exported = |of: &EditableFile| file(to_corosync(of).unwrap().text);
        let present = begun(&plain(), &of_all());
        let written = exported(&present);
        assert!(is_same_corosync(&written, &exported(&plain())), "{}", written.text());

        let edited = file(written.text().replace("token: 1800", "token: 3000"));
        let changed = file(apply_corosync(&present, &written, &edited).unwrap().bytes);
        assert_eq!(of(&changed), Some(of_all()));

        let ended = cman_config::parse("", &end_maintenance(&changed).unwrap().bytes).unwrap();
        assert_eq!(ended.config.token, Duration::from_secs(3));
    }
}
