//! The table of the settings of a service.
//!
//! A service runs on one node at a time. It consists of IP addresses and *steps*: the systemd
//! units, mounts, OCF agents and DRBD resource that it starts in order.
//!
//! The schema, the reader, the editor, the options of `cman service add` and `set`, and
//! `cman service show` all follow this table. To add a setting, declare it here and append it to
//! [`ALL`]. Then give [`ServiceConfig`](crate::ServiceConfig) a field for the code that acts on it,
//! fill that field in `read_services`, and update the manual.

pub use super::{
    setting::{CommandOption, Kind, Setting, Value},
    setting_order::Order,
};
use cman_types::lock;

/// All attributes of `<service>` apart from its name.
pub const ALL: &[&Setting] = &[
    &ADDRESS,
    &INTERFACE,
    &UNIT,
    &NODES,
    &CHECK,
    &CHECK_PORT,
    &CHECK_INTERVAL,
    &CHECK_TIMEOUT,
    &CHECK_GRACE,
    &FENCING,
    &STOP_TIME,
    &FAILBACK,
    &ENABLED,
    &ADDRESS_LAST,
    &ADDRESS_SOURCE,
    &READY,
    &READY_INTERVAL,
    &READY_TIMEOUT,
    &IF_NONE_READY,
    &STORAGE_TIMEOUT,
    &STOP_TIMEOUT,
    &SPREAD_ORDER,
    &DISCARDED_COPY,
    &GENERATION,
    &REPLICATION_PASSWORD,
];

pub const ADDRESS: Setting = Setting {
    name: "address",
    kind: Kind::Addresses,
    default: None,
    needs: &[],
    option: Some(CommandOption {
        name: "address",
        placeholder: Some("ADDRESS"),
        help: "An address that moves with the service, as `IP[/PREFIX][@INTERFACE]`; may be \
               repeated",
    }),
    value_in: |_| None,
};

/// The interface for the addresses that name none.
pub const INTERFACE: Setting = Setting {
    name: "interface",
    kind: Kind::Interface,
    default: None,
    needs: &[&ADDRESS],
    option: Some(CommandOption {
        name: "interface",
        placeholder: Some("NAME"),
        help: "The interface for the addresses; by default the one in the same subnet",
    }),
    value_in: |service| service.addresses.first()?.interface.as_deref().map(Value::Text),
};

/// Stands for all steps of a service. So `needs: &[&UNIT]` is met by a step of any kind.
pub const UNIT: Setting = Setting {
    name: "unit",
    kind: Kind::Steps,
    default: None,
    needs: &[],
    option: None,
    value_in: |_| None,
};

pub const NODES: Setting = Setting {
    name: "nodes",
    kind: Kind::Nodes,
    default: None,
    needs: &[],
    option: Some(CommandOption {
        name: "nodes",
        placeholder: Some("NODE,..."),
        help: "The nodes that may run it, in order of preference; a final `*` allows all others. \
               By default services are spread over all nodes",
    }),
    value_in: |_| None,
};

/// The order of preference of a service that names no nodes. cman generates it.
pub const SPREAD_ORDER: Setting = Setting {
    name: "spread_order",
    kind: Kind::SpreadOrder,
    default: None,
    needs: &[],
    option: None,
    value_in: |_| None,
};

/// The node whose copy of the DRBD resource was given up. `cman service start` sets and removes it.
pub const DISCARDED_COPY: Setting = Setting {
    name: "discarded_copy",
    kind: Kind::Node,
    default: None,
    needs: &[],
    option: None,
    value_in: |_| None,
};

/// The number that the two copies of a PostgreSQL database must have.
pub const GENERATION: Setting = Setting {
    name: "generation",
    kind: Kind::Internal,
    default: None,
    needs: &[],
    option: None,
    value_in: |_| None,
};

pub const REPLICATION_PASSWORD: Setting = Setting { name: "replication_password", ..GENERATION };

/// The health check, which runs on the node that has the service.
pub const CHECK: Setting = Setting {
    name: "check",
    kind: Kind::Command,
    default: None,
    needs: &[],
    option: Some(CommandOption {
        name: "check",
        placeholder: Some("COMMAND"),
        help: "A shell command that checks the service; cman-checks(7) says when cman acts on it",
    }),
    value_in: |service| service.check.as_ref()?.command.as_deref().map(Value::Text),
};

/// A health check that opens a TCP connection. It shares the times of [`CHECK`].
pub const CHECK_PORT: Setting = Setting {
    name: "check_port",
    kind: Kind::Port,
    default: None,
    needs: &[],
    option: Some(CommandOption {
        name: "check-port",
        placeholder: Some("PORT"),
        help: "Check that this TCP port accepts connections on the addresses of the service",
    }),
    value_in: |service| service.check.as_ref()?.port.map(Value::Port),
};

pub const CHECK_INTERVAL: Setting = Setting {
    name: "check_interval",
    kind: Kind::Seconds { min: 1, advice: "write the seconds between two checks, such as 2" },
    default: Some(Value::seconds(2)),
    needs: &[&CHECK],
    option: Some(CommandOption {
        name: "check-interval",
        placeholder: Some("TIME"),
        help: "The time between two checks; by default 2s",
    }),
    value_in: |service| Some(Value::Time(service.check.as_ref()?.interval)),
};

pub const CHECK_TIMEOUT: Setting = Setting {
    name: "check_timeout",
    kind: Kind::Seconds { min: 1, advice: "write the seconds that a check may take, such as 5" },
    default: Some(Value::seconds(5)),
    needs: &[&CHECK],
    option: Some(CommandOption {
        name: "check-timeout",
        placeholder: Some("TIME"),
        help: "The time that a check may take; by default 5s",
    }),
    value_in: |service| Some(Value::Time(service.check.as_ref()?.timeout)),
};

/// The time that a program has to come up. The default applies only to a service with steps.
pub const CHECK_GRACE: Setting = Setting {
    name: "check_grace",
    kind: Kind::Seconds {
        min: 0,
        advice: "write the seconds from a start until the check must pass, such as 30",
    },
    default: Some(Value::seconds(30)),
    needs: &[&CHECK],
    option: Some(CommandOption {
        name: "check-grace",
        placeholder: Some("TIME"),
        help: "The time after a start in which failed checks do not count; by default 30s \
               with a unit",
    }),
    value_in: |service| Some(Value::Time(service.check.as_ref()?.grace)),
};

pub const FENCING: Setting = Setting {
    name: "fencing",
    kind: Kind::OnOff,
    default: Some(Value::Switch(true)),
    needs: &[&UNIT],
    option: Some(CommandOption {
        name: "fencing",
        placeholder: Some("FENCING"),
        help: "Whether a failover waits until the failed node is fenced; by default on",
    }),
    value_in: |service| (!service.steps.is_empty()).then_some(Value::Switch(service.fencing)),
};

/// With [`FENCING`] off, a failover waits for this time instead. With fencing it has no effect.
pub const STOP_TIME: Setting = Setting {
    name: "stop_time",
    kind: Kind::Seconds {
        min: lock::STOP_TIME.as_secs(),
        advice: "write the seconds that the unit may need to stop, such as 15",
    },
    default: Some(Value::Time(lock::STOP_TIME)),
    needs: &[&UNIT],
    option: Some(CommandOption {
        name: "stop-time",
        placeholder: Some("TIME"),
        help: "With `--fencing off`: the time that the unit of a lost node has to stop; by \
               default 2s",
    }),
    value_in: |service| {
        let has_effect = !service.steps.is_empty() && !service.fencing;
        has_effect.then_some(Value::Time(service.stop_time))
    },
};

pub const FAILBACK: Setting = Setting {
    name: "failback",
    kind: Kind::Switch,
    default: Some(Value::Switch(false)),
    needs: &[&NODES],
    option: Some(CommandOption {
        name: "failback",
        placeholder: Some("FAILBACK"),
        help: "Move back to a preferred node once it has been ready for a minute",
    }),
    value_in: |service| Some(Value::Switch(service.failback)),
};

/// Whether the service is to run. `cman service start` and `stop` change it.
pub const ENABLED: Setting = Setting {
    name: "enabled",
    kind: Kind::Switch,
    default: Some(Value::Switch(true)),
    needs: &[],
    option: None,
    value_in: |service| Some(Value::Switch(service.enabled)),
};

pub const ADDRESS_LAST: Setting = Setting {
    name: "address_last",
    kind: Kind::Flag,
    default: Some(Value::Switch(false)),
    needs: &[&ADDRESS, &UNIT],
    option: Some(CommandOption {
        name: "address-last",
        placeholder: None,
        help: "Add the addresses after the steps, and remove them first",
    }),
    value_in: |service| Some(Value::Switch(service.address_last)),
};

pub const ADDRESS_SOURCE: Setting = Setting {
    name: "address_source",
    kind: Kind::Flag,
    default: Some(Value::Switch(false)),
    needs: &[&ADDRESS],
    option: Some(CommandOption {
        name: "address-source",
        placeholder: None,
        help: "Make the address the source of the node's outgoing connections",
    }),
    value_in: |service| Some(Value::Switch(service.address_source)),
};

/// The readiness check, which a node must pass to be a candidate for a failover.
pub const READY: Setting = Setting {
    name: "ready",
    kind: Kind::Command,
    default: None,
    needs: &[],
    option: Some(CommandOption {
        name: "ready",
        placeholder: Some("COMMAND"),
        help: "A shell command that each node runs; the service goes to a node where it succeeds",
    }),
    value_in: |service| Some(Value::Text(&service.ready.as_ref()?.command)),
};

pub const READY_INTERVAL: Setting = Setting {
    name: "ready_interval",
    kind: Kind::Seconds { min: 1, advice: "write the seconds between two runs, such as 1" },
    default: Some(Value::seconds(1)),
    needs: &[&READY],
    option: Some(CommandOption {
        name: "ready-interval",
        placeholder: Some("TIME"),
        help: "The time between two runs of `--ready`; by default 1s",
    }),
    value_in: |service| Some(Value::Time(service.ready.as_ref()?.interval)),
};

pub const READY_TIMEOUT: Setting = Setting {
    name: "ready_timeout",
    kind: Kind::Seconds { min: 1, advice: "write the seconds that a run may take, such as 5" },
    default: Some(Value::seconds(5)),
    needs: &[&READY],
    option: Some(CommandOption {
        name: "ready-timeout",
        placeholder: Some("TIME"),
        help: "The time that a run of `--ready` may take; by default 5s",
    }),
    value_in: |service| Some(Value::Time(service.ready.as_ref()?.timeout)),
};

pub const IF_NONE_READY: Setting = Setting {
    name: "if_none_ready",
    kind: Kind::Choice(&["stay", "stop"]),
    default: Some(Value::Text("stay")),
    needs: &[&READY],
    option: Some(CommandOption {
        name: "if-none-ready",
        placeholder: Some("ACTION"),
        help: "What the service does while no node is ready; by default it stays",
    }),
    value_in: |service| {
        let stops = service.ready.as_ref()?.is_required;
        Some(Value::Text(if stops { "stop" } else { "stay" }))
    },
};

pub const STORAGE_TIMEOUT: Setting = Setting {
    name: "storage_timeout",
    kind: Kind::Seconds {
        min: 10,
        advice: "write the seconds that multipath may need to switch to another path, such as 60",
    },
    default: Some(Value::seconds(60)),
    needs: &[&UNIT],
    option: Some(CommandOption {
        name: "storage-timeout",
        placeholder: Some("TIME"),
        help: "How long a disk may hang before the service fails over; by default 60s",
    }),
    // The setting is meant for services with disks, and a service with a mount must have fencing.
    value_in: |service| service.fencing.then_some(Value::Time(service.storage_timeout)),
};

pub const STOP_TIMEOUT: Setting = Setting {
    name: "stop_timeout",
    kind: Kind::Seconds {
        min: 1,
        advice: "write the seconds after which a stop is ended by force, such as 300",
    },
    default: None,
    needs: &[&UNIT],
    option: Some(CommandOption {
        name: "stop-timeout",
        placeholder: Some("TIME"),
        help: "Kill the service if it has not stopped after this time; by default a planned stop \
               may take as long as its units allow",
    }),
    value_in: |service| service.stop_timeout.map(Value::Time),
};

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_option_agrees_with_its_setting() {
        for setting in ALL {
            let Some(option) = setting.option else { continue };
            assert_eq!(option.name, setting.name.replace('_', "-"));
            if let Some(Value::Time(default)) = setting.default {
                let words = format!("by default {}s", default.as_secs());
                assert!(option.help.contains(&words), "{}", setting.name);
            }
        }
    }

    /// Fails for a setting that is in the table, but that the reader does not store.
    #[test]
    fn each_value_in_a_file_reaches_the_service() {
        for setting in ALL {
            // Choose a value that differs from the default. The lists and `discarded_copy` are
            // skipped, because `value_in` gives nothing for them.
            let is_on = setting.default != Some(Value::Switch(true));
            let (text, expected) = match setting.kind {
                Kind::Addresses
                | Kind::Steps
                | Kind::Nodes
                | Kind::SpreadOrder
                | Kind::Node
                | Kind::Internal => {
                    continue;
                }
                Kind::Interface | Kind::Command => ("other", Value::Text("other")),
                Kind::Port => ("77", Value::Port(77)),
                Kind::Seconds { .. } => ("77", Value::seconds(77)),
                Kind::Flag | Kind::Switch => (if is_on { "1" } else { "0" }, Value::Switch(is_on)),
                Kind::OnOff => (if is_on { "on" } else { "off" }, Value::Switch(is_on)),
                Kind::Choice(words) => (words[1], Value::Text(words[1])),
            };

            // Add the settings without which this one could have no effect.
            let mut attributes = format!("{}='{text}'", setting.name);
            let fencing = if setting.name == STOP_TIME.name { "off" } else { "on" };
            for (name, value) in [("check", "true"), ("ready", "true"), ("fencing", fencing)] {
                if name != setting.name {
                    attributes += &format!(" {name}='{value}'");
                }
            }

            let file = format!(
                "<cluster name='a' config_version='1'>\
                 <fence_daemon automatic='1'/>\
                 <fencedevices><fencedevice name='power' agent='fence_x'/></fencedevices>\
                 <clusternodes><clusternode name='n1' nodeid='1'><fence><method name='power'>\
                 <device name='power'/></method></fence></clusternode></clusternodes><services>\
                 <service name='web' address='10.0.0.9' unit='web' nodes='n1' {attributes}/>\
                 </services></cluster>"
            );
            let config = crate::parse("cluster.conf", file.as_bytes()).unwrap().config;
            assert_eq!((setting.value_in)(&config.services[0]), Some(expected), "{attributes}");
        }
    }
}
