//! The orders in which users see the settings of a service.
//!
//! A new setting needs no entry here. Whatever an order does not name comes last.

use super::{setting::Setting, settings::ALL};

/// A place that lists the settings in another order than [`ALL`].
#[derive(Clone, Copy, Debug)]
pub enum Order {
    /// The help, and `cman service show`.
    Display,
    /// The attributes that the editor writes.
    File,
    /// The check for settings that depend on a missing one. The order matters, because a command
    /// reports only the first problem.
    Validation,
}

impl Order {
    /// All settings, in this order.
    #[must_use]
    pub fn settings(self) -> Vec<&'static Setting> {
        let names = self.leading_names();
        let mut settings = ALL.to_vec();
        settings.sort_by_cached_key(|setting| {
            names.iter().position(|name| *name == setting.name).unwrap_or(names.len())
        });
        settings
    }

    /// The settings that come first. The others follow in the order of [`ALL`].
    const fn leading_names(self) -> &'static [&'static str] {
        match self {
            Self::Display => &[
                "address",
                "interface",
                "address_last",
                "address_source",
                "unit",
                "nodes",
                "failback",
                "check",
                "check_port",
                "check_interval",
                "check_timeout",
                "check_grace",
                "ready",
                "ready_interval",
                "ready_timeout",
                "if_none_ready",
            ],
            Self::File => &[
                "address",
                "interface",
                "unit",
                "nodes",
                "check",
                "check_port",
                "check_interval",
                "check_timeout",
                "check_grace",
                "address_last",
                "ready",
                "ready_interval",
                "ready_timeout",
                "if_none_ready",
            ],
            Self::Validation => &["interface", "fencing", "failback"],
        }
    }
}
