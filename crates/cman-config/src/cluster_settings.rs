//! The table of the numeric settings of the cluster: timeouts, ports and counts.
//!
//! Each entry has the name of an attribute, its limits, and the advice for a value that is refused.
//! `schema.rs` lists each entry under its XML element. The settings of a service have
//! [their own table](crate::service_settings).
//!
//! To add a setting, declare it here, and list it in `schema.rs`. Then give
//! [`Config`](crate::Config) a field, fill the field with [`Setting::read`], and update the manual.

use crate::{
    config::{
        DEVICE_POLL_MAX, MAINTENANCE_TOKEN_MAX, SHUTDOWN_TIMEOUT_MAX, TOKEN_MAX, TOKEN_MIN,
        TOLERANCES,
    },
    diagnostic::Findings,
    value::{Number, OutOfRange},
};
use core::{fmt::Display, ops::RangeInclusive, time::Duration};
use roxmltree::Node;

/// An attribute whose value is a whole number.
#[derive(Debug)]
pub(crate) struct Setting<T> {
    pub(crate) name: &'static str,
    pub(crate) number: Number<T>,
}

impl<T: Copy + Display + PartialOrd + TryFrom<u64>> Setting<T> {
    const fn new(name: &'static str, number: Number<T>) -> Self {
        Self { name, number }
    }

    /// Returns the value of this setting in `element`. The result is `None` if the attribute is
    /// left out, or if its value is unusable and has been reported.
    pub(crate) fn read(&self, element: Node<'_, '_>, findings: &mut Findings<'_>) -> Option<T> {
        self.number.of(element, self.name, findings)
    }
}

/// `<cluster tolerance>`: how long an interruption may last without any effect.
pub(crate) const TOLERANCE: Setting<u64> = Setting {
    name: "tolerance",
    number: Number::milliseconds(
        in_ms(*TOLERANCES.start())..=in_ms(*TOLERANCES.end()),
        "write the milliseconds for which an interruption is tolerated, such as \
         tolerance=\"5000\", or use `cman config tolerate 5s`",
    ),
};

/// The shortest token timeout that the original cman accepted. A lower value is an error, because
/// its author has probably meant seconds. Any other value outside the range is replaced by the
/// nearest limit.
const ORIGINAL_TOKEN_MIN_MS: u64 = 30;

/// `<totem token>`: how long a node may be silent before it counts as dead.
pub(crate) const TOKEN: Setting<u64> = Setting::new(
    "token",
    Number {
        out_of_range: OutOfRange::ClampedFrom(ORIGINAL_TOKEN_MIN_MS),
        ..Number::milliseconds(
            in_ms(TOKEN_MIN)..=in_ms(TOKEN_MAX),
            "write the milliseconds after which an unresponsive node is removed, such as \
             token=\"1800\", or leave it out for that default",
        )
    },
);

/// The control port of a link. The data port is the one below it.
pub(crate) const PORT: Setting<u16> = Setting::new(
    "port",
    Number::new(
        2..=u16::MAX,
        "write port=\"5405\", or leave it out; the port below it is used as well",
    ),
);

/// `<cman ip_dscp>`: the class of service of all datagrams.
pub(crate) const DSCP: Setting<u8> = Setting::new(
    "ip_dscp",
    Number::new(
        0..=63,
        "write the class of service that your network gives to cluster traffic, such as \
         ip_dscp=\"46\", or leave it out for 48 (CS6, network control)",
    ),
);

/// `<multicast ttl>`: the hop limit of multicasts on the first link.
pub(crate) const MULTICAST_TTL: Setting<u8> = Setting::new(
    "ttl",
    Number::or_zero(
        1..=u8::MAX,
        "write the number of routers between the nodes plus one, such as ttl=\"2\", or leave it \
         out for 1",
    ),
);

/// The most votes that can be expected. The C libraries have a signed 32-bit number for them.
pub(crate) const EXPECTED_VOTES_MAX: u32 = i32::MAX.cast_unsigned();

/// `<cman expected_votes>`: the number of votes of which quorum needs a majority.
pub(crate) const EXPECTED_VOTES: Setting<u32> = Setting::new(
    "expected_votes",
    Number::or_zero(
        1..=EXPECTED_VOTES_MAX,
        "leave it out: it is then the sum of the votes of the nodes",
    ),
);

/// `<cman shutdown_timeout>`: how long clients have to object when their node is to leave.
pub(crate) const SHUTDOWN_TIMEOUT: Setting<u64> = Setting::new(
    "shutdown_timeout",
    clamped_milliseconds(
        1..=in_ms(SHUTDOWN_TIMEOUT_MAX),
        "write the milliseconds that programs have to object when this node is to leave, such as \
         shutdown_timeout=\"5000\", or leave it out for that default",
    ),
);

/// `<cman quorum_dev_poll>`: how often a quorum device must be polled. The lower limit depends on
/// the kind of device.
pub(crate) const fn device_poll(shortest: Duration) -> Setting<u64> {
    let help = "write the milliseconds within which a quorum device must be polled, such as \
                quorum_dev_poll=\"10000\", or leave it out for the default";
    let range = in_ms(shortest)..=in_ms(DEVICE_POLL_MAX);
    Setting::new("quorum_dev_poll", clamped_milliseconds(range, help))
}

/// `<cman last_man_standing_window>`: how long the membership must be stable before the votes of
/// absent nodes are no longer expected. The cluster survives no further failure in that time, so it
/// is limited to an hour.
pub(crate) const LAST_MAN_STANDING_WINDOW: Setting<u64> = Setting::new(
    "last_man_standing_window",
    clamped_milliseconds(
        1..=3600 * 1000,
        "write the milliseconds for which the membership must be stable, such as \
         last_man_standing_window=\"10000\", or leave it out for that default",
    ),
);

/// The longest timeout of a watchdog.
pub(crate) const WATCHDOG_TIMEOUT_MAX_SECONDS: u64 = 30;

/// `<guard timeout>`: the time without renewal after which the watchdog resets the machine. The
/// *guard* is the program that renews the watchdog.
pub(crate) const GUARD_TIMEOUT: Setting<u64> = Setting::new(
    "timeout",
    Number::seconds(
        2..=WATCHDOG_TIMEOUT_MAX_SECONDS,
        "write the seconds after which the watchdog resets the machine, such as timeout=\"5\", or \
         leave it out for that default",
    ),
);

/// `<guard stop_time>`: how long programs have to stop when quorum is lost.
pub(crate) const GUARD_STOP_TIME: Setting<u64> = Setting::new(
    "stop_time",
    Number::seconds(
        1..=20,
        "write the seconds that programs have to stop when quorum is lost, such as \
         stop_time=\"2\", or leave it out for that default",
    ),
);

/// `<witness poll>`: how often the nodes read the witness, a tie-breaker on shared storage. With a
/// shorter period than 200 ms, delays of the scheduler alone would make the vote come and go.
pub(crate) const WITNESS_POLL: Setting<u64> = Setting::new(
    "poll",
    Number::milliseconds(200..=in_ms(DEVICE_POLL_MAX), "leave it out for the default of 1000"),
);

/// `<maintenance token>`: the token timeout during a maintenance.
pub(crate) const MAINTENANCE_TOKEN: Setting<u64> = Setting::new(
    "token",
    Number::milliseconds(
        1..=in_ms(MAINTENANCE_TOKEN_MAX),
        "write 2.5 times the length of the outage in milliseconds, or use `cman maintenance begin`",
    ),
);

/// `<maintenance tolerance>`: the tolerance during a maintenance. Its limit is the outage that the
/// longest [`MAINTENANCE_TOKEN`] tolerates.
pub(crate) const MAINTENANCE_TOLERANCE: Setting<u64> = Setting {
    name: "tolerance",
    number: Number::milliseconds(
        1..=600 * 1000,
        "write the length of the outage in milliseconds, or use `cman maintenance begin`",
    ),
};

/// `<alert delay>`: how long a problem must last before it is reported.
pub(crate) const ALERT_DELAY: Setting<u64> =
    Setting::new("delay", Number::seconds(1..=3600, "leave it out for the default of 30 s"));

/// `<alert repeat>`: the time after which an open problem is reported again.
pub(crate) const ALERT_REPEAT: Setting<u64> = Setting::new(
    "repeat",
    Number::seconds(60..=365 * 24 * 3600, "leave it out for one reminder a day"),
);

/// A time for which the original cman accepted any positive value. Its files must stay usable, so a
/// value outside the range is replaced by the nearest limit.
const fn clamped_milliseconds(range: RangeInclusive<u64>, help: &'static str) -> Number<u64> {
    Number { out_of_range: OutOfRange::ClampedFrom(1), ..Number::milliseconds(range, help) }
}

const fn in_ms(time: Duration) -> u64 {
    time.as_secs() * 1000 + time.subsec_millis() as u64
}

#[cfg(test)]
mod tests {
    use super::*;
    use cman_types::timeouts::tolerance_of_token;

    #[test]
    fn both_forms_of_a_maintenance_allow_the_same_longest_outage() {
        let longest_outage = tolerance_of_token(MAINTENANCE_TOKEN_MAX);
        assert_eq!(*MAINTENANCE_TOLERANCE.number.range.end(), in_ms(longest_outage));
    }
}
