//! The releases of Debian that the test machines can run.
//!
//! The tests, and the guides in the manual that they follow, are written for Debian 13. Their
//! scripts are adapted when they run on Debian 12.

use super::Machines;
use crate::command::run;
use anyhow::{Result, bail};
use std::fs;

/// The variable that chooses the release of the machines: `12` or `13`.
pub const DEBIAN: &str = "CMAN_DEBIAN";

/// A release of Debian.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Debian {
    /// Debian 12.
    Bookworm,
    /// Debian 13, for which the guides and the tests are written.
    Trixie,
}

impl Debian {
    /// The release that [`DEBIAN`] names, or else the newest one.
    pub fn chosen() -> Result<Self> {
        match std::env::var(DEBIAN).ok().as_deref() {
            None | Some("13") => Ok(Self::Trixie),
            Some("12") => Ok(Self::Bookworm),
            Some(other) => bail!("{DEBIAN} is {other:?}; expected 12 or 13"),
        }
    }

    /// The name of the release in the archive.
    #[must_use]
    pub const fn suite(self) -> &'static str {
        match self {
            Self::Bookworm => "bookworm",
            Self::Trixie => "trixie",
        }
    }

    /// Installs packages of this release on the machines in `targets`. The list has to include the
    /// dependencies that they lack. The machines reach no package server, so the host downloads the
    /// files.
    pub fn install(self, machines: &Machines, targets: &[usize], packages: &[&str]) -> Result<()> {
        let directory = machines.lab().directory().join("downloads");
        fs::create_dir(&directory)?;
        // `mmdebstrap` is used only to set apt up for this release, and builds no system.
        let hook = format!(
            "--extract-hook=cd '{}' && APT_CONFIG=$MMDEBSTRAP_APT_CONFIG apt-get download {}",
            directory.display(),
            packages.join(" ")
        );
        run("mmdebstrap", &["--quiet", "--variant=extract", &hook, self.suite(), "/dev/null"])?;

        machines.run_on(targets, "mkdir downloads")?;
        for file in fs::read_dir(&directory)? {
            let file = file?.path();
            for &target in targets {
                machines.copy(target, &file, "root/downloads")?;
            }
        }
        machines.run_on(targets, "dpkg --install downloads/*.deb; rm -r downloads")?;
        Ok(fs::remove_dir_all(directory)?)
    }

    /// Adapts a script that was written for Debian 13, or its expected output, to this release.
    /// Some packages have other names in Debian 12, and PostgreSQL has version 15 instead of 17.
    #[must_use]
    pub fn adapt(self, script: &str) -> String {
        let versioned_phrases =
            ["postgresql-17", "postgresql/17/", "17/main", "17-main", " 17 main", " -v 17 "];
        let adapt =
            |script: String, phrase| script.replace(phrase, &str::replace(phrase, "17", "15"));
        match self {
            Self::Bookworm => {
                let script = script.replace("fence-agents-ipmilan", "fence-agents ipmitool");
                let script = script.replace("fence-agents-virsh", "fence-agents");
                versioned_phrases.into_iter().fold(script, adapt)
            }
            Self::Trixie => script.to_owned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_version_of_postgresql_is_adapted() {
        let script = "pg_conftool 17 main set x 10.77.0.17; systemctl stop postgresql@17-main";
        let adapted = "pg_conftool 15 main set x 10.77.0.17; systemctl stop postgresql@15-main";
        assert_eq!(Debian::Bookworm.adapt(script), adapted);
        assert_eq!(Debian::Trixie.adapt(script), script);
    }
}
