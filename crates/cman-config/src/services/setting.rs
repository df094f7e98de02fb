//! The types that describe one setting of a service. [`settings`](super::settings) has the table of
//! all settings.

use super::{
    ServiceConfig,
    settings::{CHECK, CHECK_PORT},
};
use core::time::Duration;

/// One setting of a service.
#[derive(Debug)]
pub struct Setting {
    /// Its attribute in `cluster.conf`, and its key in JSON.
    pub name: &'static str,
    /// The values that it accepts, and how they are written.
    pub kind: Kind,
    /// Its value if the file has none.
    pub default: Option<Value<'static>>,
    /// The settings without which it has no effect.
    pub needs: &'static [&'static Self],
    /// The option of `cman service add` and `set`, if a single one stands for it.
    pub option: Option<CommandOption>,
    /// Its value in a service; `None` if it does not apply there. The lists of addresses, steps and
    /// nodes have no [`Value`]: use their fields in [`ServiceConfig`].
    pub value_in: fn(&ServiceConfig) -> Option<Value<'_>>,
}

impl Setting {
    /// Whether a service has this setting. If not, the settings that list it in their `needs` have
    /// no effect.
    #[must_use]
    pub fn is_present_in(&self, service: &ServiceConfig) -> bool {
        match self.kind {
            Kind::Addresses => !service.addresses.is_empty(),
            Kind::Steps => !service.steps.is_empty(),
            Kind::Nodes => !service.nodes.is_empty(),
            _ => (self.value_in)(service).is_some(),
        }
    }

    /// This setting, and those that can replace it in the `needs` of another setting. There is one
    /// such case: `check_interval`, for example, needs `check`, but `check_port` will do as well.
    pub fn with_alternatives(&self) -> impl Iterator<Item = &Self> {
        core::iter::once(self).chain((self.name == CHECK.name).then_some(&CHECK_PORT))
    }

    /// The text of the attribute for a value; `None` if the attribute is left out.
    #[must_use]
    pub fn attribute_text(&self, value: Value<'_>) -> Option<String> {
        match (value, self.kind) {
            (Value::Text(text), _) => Some(text.to_owned()),
            (Value::Time(time), _) => Some(time.as_secs().to_string()),
            (Value::Port(port), _) => Some(port.to_string()),
            (Value::Switch(true), Kind::OnOff) => Some("on".to_owned()),
            (Value::Switch(false), Kind::OnOff) => Some("off".to_owned()),
            // A default is left out, so that the file stays short.
            (Value::Switch(_), _) if Some(value) == self.default => None,
            (Value::Switch(is_on), _) => Some(u8::from(is_on).to_string()),
        }
    }
}

/// How a setting appears on the command line.
#[derive(Clone, Copy, Debug)]
pub struct CommandOption {
    /// The long option, without its leading dashes.
    pub name: &'static str,
    /// What the help calls its value, if it takes one.
    pub placeholder: Option<&'static str>,
    /// Its line in the help.
    pub help: &'static str,
}

/// The type of a setting.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// The list of addresses: the attribute for one plain address, and otherwise child elements.
    Addresses,
    /// The list of steps, such as mounts and systemd units: the attribute for one unit, and
    /// otherwise child elements.
    Steps,
    /// The list of nodes, separated by commas.
    Nodes,
    /// A list of nodes that cman generates, separated by commas.
    SpreadOrder,
    /// The name of one node, which cman writes.
    Node,
    /// A value that cman writes for its own use, and does not show.
    Internal,
    /// The name of a network interface. When the file is read, it becomes a part of each address.
    Interface,
    /// A command line for the shell.
    Command,
    /// A TCP port.
    Port,
    /// A time in whole seconds.
    Seconds {
        /// The lowest value.
        min: u64,
        /// The advice for a value that is refused.
        advice: &'static str,
    },
    /// `1` or `0` in the file. Its option takes no value, and it is shown only while it is on.
    Flag,
    /// `1` or `0` in the file. Its option switches it on, unless `=off` follows.
    Switch,
    /// `on` or `off`, both in the file and on the command line.
    OnOff,
    /// One of a few words.
    Choice(&'static [&'static str]),
}

/// The value of a setting that is not a list.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Value<'a> {
    /// A name, a command line, or the word of a choice.
    Text(&'a str),
    /// Whole seconds.
    Time(Duration),
    Port(u16),
    Switch(bool),
}

impl Value<'_> {
    /// A time of so many seconds.
    #[must_use]
    pub const fn seconds(seconds: u64) -> Self {
        Self::Time(Duration::from_secs(seconds))
    }
}
