//! The list of *blocked* units, which systemd starts only if a permit file exists for them. The
//! *keeper*, which is this program, creates the permits while it holds the cluster-wide lock of
//! their service. This keeps a boot, a package or an operator from starting a service on a node
//! that does not hold its lock (KP-15).
//!
//! The configuration names one unit for each service, but its sockets, mounts and parts are blocked
//! too. Each line of the list has a blocked unit, followed by the configured unit of its service. A
//! service's first line is that of its main unit: the configured one, with any alias resolved. At
//! each reload of systemd, `packaging/block-generator` turns the list into drop-ins.

use crate::files;
use cman_service::units::{Composition, Former};
use std::{
    fs, io,
    path::{Path, PathBuf},
};

const HEADING: &str =
    "# Written by cman-services(8): a blocked unit, and the unit of its service.\n";
const DROP_INS: &str = "/run/systemd/generator";

#[derive(Debug)]
pub(super) struct Blocks {
    /// `None` if this keeper blocks nothing.
    file: Option<PathBuf>,
    /// Pairs of a blocked unit and the configured unit of its service.
    lines: Vec<(String, String)>,
    /// Whether systemd has read these lines.
    pub(super) is_loaded: bool,
}

impl Blocks {
    /// Reads the list. An unreadable one counts as empty, and is rewritten later.
    pub(super) fn read(file: Option<PathBuf>) -> Self {
        let text = file.as_ref().and_then(|file| fs::read_to_string(file).ok()).unwrap_or_default();
        let lines = text.lines().filter(|line| !line.starts_with('#'));
        let lines = lines.filter_map(|line| line.split_once(' '));
        let lines = lines.map(|(name, unit)| (name.to_owned(), unit.to_owned())).collect();
        let mut blocks = Self { file, lines, is_loaded: true };
        // The generator creates the drop-ins at a reload, so they show that systemd has read the
        // list.
        blocks.is_loaded = blocks.lines.iter().all(|(name, _)| has_drop_in(name));
        blocks
    }

    /// Whether no unit is blocked, and systemd knows that.
    pub(super) const fn is_empty(&self) -> bool {
        self.lines.is_empty() && self.is_loaded
    }

    /// The units that belonged to the service with this configured unit when the list was written.
    pub(super) fn former(&self, unit: &str) -> Former {
        let lines = self.lines.iter().filter(|(_, configured)| configured == unit);
        let units = lines.map(|(name, _)| name.clone());
        Former { main: units.clone().next(), units: units.collect(), ..Former::default() }
    }

    /// Rewrites the list for these services, each given by its configured unit and all its units.
    pub(super) fn update<'a>(
        &mut self,
        services: impl Iterator<Item = (&'a str, &'a Composition)>,
    ) -> Result<(), String> {
        let Some(file) = &self.file else { return Ok(()) };
        let mut lines = Vec::new();
        for (unit, Composition { main, units, .. }) in services {
            let mut names: Vec<_> = units
                .iter()
                .filter(|member| member.is_blocked)
                .map(|member| &member.name)
                .collect();
            // The main unit comes first.
            names.sort_by_key(|name| (*name != main, *name));
            lines.extend(names.into_iter().map(|name| (name.clone(), unit.to_owned())));
        }
        lines.sort_by_key(|(_, configured)| configured.clone());

        if lines != self.lines || !self.is_written() {
            write(file, &lines).map_err(|error| format!("cannot write {error}"))?;
            self.lines = lines;
            self.is_loaded = false;
        }
        Ok(())
    }

    /// Whether the file has the present lines. Without any lines, no file is needed.
    fn is_written(&self) -> bool {
        let Some(file) = &self.file else { return true };
        if self.lines.is_empty() {
            return true;
        }
        match fs::read_to_string(file) {
            Ok(present) => present == text(&self.lines),
            // If the node is short of file descriptors, assume that the file is intact. It could
            // not be rewritten anyway (KP-46).
            Err(_) => crate::shortage::rule_out().is_err(),
        }
    }

    /// Whether the list and all drop-ins are in place.
    pub(super) fn is_intact(&self) -> bool {
        self.is_written() && self.verify().is_ok()
    }

    /// Fails if a listed unit has no block, although systemd has read the list.
    pub(super) fn verify(&self) -> Result<(), String> {
        match self.lines.iter().find(|(name, _)| !has_drop_in(name)) {
            Some((name, _)) => Err(format!("the generator cman-block has left out {name}")),
            None => Ok(()),
        }
    }
}

fn has_drop_in(name: &str) -> bool {
    Path::new(DROP_INS).join(format!("{name}.d/zz-cman.conf")).exists()
}

fn write(file: &Path, lines: &[(String, String)]) -> io::Result<()> {
    if lines.is_empty() {
        return files::remove_file(file);
    }
    files::replace(file, text(lines).as_bytes(), 0o644)
}

fn text(lines: &[(String, String)]) -> String {
    let lines: String = lines.iter().map(|(name, unit)| [name, " ", unit, "\n"].concat()).collect();
    HEADING.to_owned() + &lines
}
