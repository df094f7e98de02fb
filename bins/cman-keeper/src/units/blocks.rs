//! Keeps the file with the [`BlockList`] up to date. It names the units that systemd starts only if
//! a permit file exists for them. The *keeper*, which is this program, creates the permits while it
//! holds the cluster-wide lock of their service. This keeps a boot, a package or an operator from
//! starting a service on a node that does not hold its lock (KP-15).

use crate::{files, log};
use cman_io::regular_file;
use cman_service::units::{BlockList, Composition, Former};
use std::{
    fs, io,
    path::{Path, PathBuf},
};

const DROP_INS: &str = "/run/systemd/generator";

#[derive(Debug)]
pub(super) struct Blocks {
    /// `None` if this keeper blocks nothing.
    file: Option<PathBuf>,
    /// What the file had when it was last read or written.
    list: BlockList,
    /// Whether systemd has read this list.
    pub(super) is_loaded: bool,
}

impl Blocks {
    /// Reads the list. An unreadable one counts as empty, and is rewritten later.
    pub(super) fn read(file: Option<PathBuf>) -> Self {
        let list = file.as_deref().and_then(|file| read(file).ok()?).unwrap_or_default();
        // The generator creates the drop-ins at a reload, so they show that systemd has read the
        // list.
        let is_loaded = list.units().all(has_drop_in);
        Self { file, list, is_loaded }
    }

    /// Whether no unit of a service is blocked, and systemd knows that.
    pub(super) const fn is_empty(&self) -> bool {
        self.list.current.is_empty() && self.is_loaded
    }

    /// The units that belonged to the service with this configured unit when the list was written.
    pub(super) fn former(&self, unit: &str) -> Former {
        let blocks = self.list.current.iter().filter(|block| block.owner == unit);
        let units = blocks.map(|block| block.unit.clone());
        Former { main: units.clone().next(), units: units.collect(), ..Former::default() }
    }

    /// Rewrites the list for these services, each given by its configured unit and all its units.
    pub(super) fn update<'a>(
        &mut self,
        services: impl Iterator<Item = (&'a str, &'a Composition)>,
    ) -> Result<(), String> {
        let Some(file) = &self.file else { return Ok(()) };
        // The file is read again, because `cman service unblock` takes units out of it.
        let found = read(file).map_err(|error| format!("cannot read {error}"))?;
        let earlier = found.as_ref().unwrap_or(&self.list);
        let list = BlockList::for_services(services).after(earlier);

        for block in list.former.iter().filter(|block| earlier.current.contains(block)) {
            log(&format!(
                "{0} no longer belongs to a service here, and stays blocked until you run `cman \
                 service unblock {0}`",
                block.unit
            ));
        }
        if list != found.unwrap_or_default() {
            files::replace(file, list.to_string().as_bytes(), 0o644)
                .map_err(|error| format!("cannot write {error}"))?;
            self.is_loaded = false;
        }
        self.list = list;
        Ok(())
    }

    /// Whether the file has the units of the services. Without any, no file is needed.
    fn is_written(&self) -> bool {
        let Some(file) = &self.file else { return true };
        match read(file) {
            Ok(found) => found.unwrap_or_default().current == self.list.current,
            // If the node is short of file descriptors, assume that the file is intact. It could
            // not be rewritten anyway (KP-46).
            Err(_) => crate::shortage::rule_out().is_err(),
        }
    }

    /// Whether the list and all drop-ins are in place.
    pub(super) fn is_intact(&self) -> bool {
        self.is_written() && self.verify().is_ok()
    }

    /// Fails if a unit of a service has no block, although systemd has read the list.
    pub(super) fn verify(&self) -> Result<(), String> {
        match self.list.current.iter().find(|block| !has_drop_in(&block.unit)) {
            Some(block) => Err(format!("the generator cman-block has left out {}", block.unit)),
            None => Ok(()),
        }
    }
}

fn has_drop_in(name: &str) -> bool {
    Path::new(DROP_INS).join(format!("{name}.d/zz-cman.conf")).exists()
}

/// Returns `None` if the file does not exist.
fn read(file: &Path) -> io::Result<Option<BlockList>> {
    let bytes = regular_file::if_exists(fs::read(file)).map_err(files::at(file))?;
    Ok(bytes.map(|bytes| BlockList::parse(&String::from_utf8_lossy(&bytes))))
}
