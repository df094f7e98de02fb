//! Adapts installation paths to the format of a package. The repository's scripts, units and
//! documents name the paths of Debian, and some of these are different on distributions that use
//! RPM.

use super::Format;

/// Debian's paths, each with its replacement in an RPM. They are applied in this order.
const IN_RPM: &[(&str, &str)] = &[
    ("etc/default/cman", "etc/sysconfig/cman"),
    ("usr/lib/cman", "usr/lib64/cman"),
    // This undoes the previous line for the health checks. Their path is part of the cluster's
    // configuration, so it must be the same on all nodes, whichever package they have.
    ("usr/lib64/cman/checks", "usr/lib/cman/checks"),
    ("usr/share/zsh/vendor-completions", "usr/share/zsh/site-functions"),
];

/// Where a format has its files.
#[derive(Debug)]
pub(super) struct Layout {
    pub(super) format: Format,
    /// The directory of `libcman` below `usr`.
    pub(super) lib: String,
}

impl Layout {
    /// Replaces Debian's paths in a text with those of this format.
    pub(super) fn adapted(&self, text: &str) -> String {
        let moved = if self.format == Format::Rpm { IN_RPM } else { &[] };
        moved.iter().fold(text.to_owned(), |text, (from, to)| text.replace(from, to))
    }

    /// Returns the file mode of shared libraries. RPM looks for dependencies only in executable
    /// files, whereas Debian forbids executable libraries.
    pub(super) fn library_mode(&self) -> u32 {
        if self.format == Format::Rpm { 0o755 } else { 0o644 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_rpm_has_other_places() {
        let text = "EnvironmentFile=-/etc/default/cman\n/usr/lib/cman/lib /usr/lib/systemd";
        let adapted = |format| Layout { format, lib: String::new() }.adapted(text);
        assert_eq!([adapted(Format::Deb), adapted(Format::Tar)], [text, text]);
        let wanted = "EnvironmentFile=-/etc/sysconfig/cman\n/usr/lib64/cman/lib /usr/lib/systemd";
        assert_eq!(adapted(Format::Rpm), wanted);
    }

    #[test]
    fn the_checks_have_the_same_path_in_each_format() {
        let path = "/usr/lib/cman/checks/redis";
        for format in Format::ALL {
            assert_eq!(Layout { format, lib: String::new() }.adapted(path), path);
        }
    }
}
