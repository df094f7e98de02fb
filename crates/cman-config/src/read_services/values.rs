//! Reads single attributes of a `<service>` in `cluster.conf`. The [`Setting`] of an attribute
//! gives its name, type, limits and default. An invalid value is reported to `findings`, and then
//! treated as missing.

use crate::{
    diagnostic::Findings,
    service_settings::{Kind, Setting, Value},
    value::{Number, choice, optional},
};
use core::time::Duration;
use roxmltree::Node;

/// The longest of all times of a service, in seconds.
const SECONDS_MAX: u64 = 3600;

/// The value in the file. `None` if it is left out, or if its problem was reported.
fn given<'a>(
    service: Node<'a, '_>,
    setting: &Setting,
    findings: &mut Findings<'_>,
) -> Option<Value<'a>> {
    let name = setting.name;
    match setting.kind {
        Kind::Seconds { min, advice } => {
            let number = Number::seconds(min..=SECONDS_MAX, advice);
            number.of(service, name, findings).map(Value::seconds)
        }
        Kind::Port => {
            let help = "write the TCP port on which the service listens, such as 5432";
            Number::new(1..=u16::MAX, help).of(service, name, findings).map(Value::Port)
        }
        Kind::Flag | Kind::Switch => {
            choice(service, name, &[("1", true), ("0", false)], findings).map(Value::Switch)
        }
        Kind::OnOff => {
            choice(service, name, &[("on", true), ("off", false)], findings).map(Value::Switch)
        }
        Kind::Choice(words) => {
            let choices: Vec<_> = words.iter().map(|&word| (word, Value::Text(word))).collect();
            choice(service, name, &choices, findings)
        }
        Kind::Addresses
        | Kind::Steps
        | Kind::Nodes
        | Kind::SpreadOrder
        | Kind::Node
        | Kind::Internal
        | Kind::Interface
        | Kind::Command => Some(Value::Text(optional(service, name, findings)?.value())),
    }
}

/// A switch, or its default.
pub(super) fn is_on(service: Node<'_, '_>, setting: &Setting, findings: &mut Findings<'_>) -> bool {
    debug_assert!(matches!(setting.default, Some(Value::Switch(_))), "{setting:?}");
    given(service, setting, findings).or(setting.default) == Some(Value::Switch(true))
}

/// A time, or its default. A setting without a default is zero.
pub(super) fn time(
    service: Node<'_, '_>,
    setting: &Setting,
    findings: &mut Findings<'_>,
) -> Duration {
    debug_assert!(matches!(setting.kind, Kind::Seconds { .. }), "{setting:?}");
    match given(service, setting, findings).or(setting.default) {
        Some(Value::Time(time)) => time,
        _ => Duration::ZERO,
    }
}

/// A port, if the file has one.
pub(super) fn port(
    service: Node<'_, '_>,
    setting: &Setting,
    findings: &mut Findings<'_>,
) -> Option<u16> {
    match given(service, setting, findings) {
        Some(Value::Port(port)) => Some(port),
        _ => None,
    }
}

/// A text or the word of a choice, or its default.
pub(super) fn text<'a>(
    service: Node<'a, '_>,
    setting: &Setting,
    findings: &mut Findings<'_>,
) -> Option<&'a str> {
    match given(service, setting, findings).or(setting.default) {
        Some(Value::Text(text)) => Some(text),
        _ => None,
    }
}
