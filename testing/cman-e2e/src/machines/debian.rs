//! The releases of Debian that machines run.

use anyhow::{Result, bail};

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
    ///
    /// # Errors
    /// Fails when the variable names another release.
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

    /// Gives a script for Debian 13, or its output, the packages and the version of PostgreSQL of
    /// this release, as the guides tell their readers to do.
    #[must_use]
    pub fn adapt(self, script: &str) -> String {
        let places = ["postgresql-17", "postgresql/17/", "@17-", " 17 main", " -v 17 "];
        let adapt = |script: String, place| script.replace(place, &str::replace(place, "17", "15"));
        match self {
            Self::Bookworm => {
                let script = script.replace("fence-agents-ipmilan", "fence-agents ipmitool");
                let script = script.replace("fence-agents-virsh", "fence-agents");
                places.into_iter().fold(script, adapt)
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
