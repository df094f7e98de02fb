//! Lets the timeout of the watchdog follow the tolerance, unless the user has chosen it.
//!
//! The *tolerance* is the longest network outage or pause of a machine that the cluster is to
//! survive. The *guard* on each node feeds a watchdog, whose timeout is an attribute of `<guard>`.
//! If that timeout were shorter than the tolerance, the watchdog could reset a machine that was
//! only paused.
//!
//! The file does not record who wrote the attribute `timeout`. So it counts as chosen unless it is
//! missing, or is exactly what this module writes for the present tolerance. This module never
//! writes the default of 5 s, so `timeout="5"` is always the user's choice.

use crate::{draft::Draft, find};
use cman_config::GuardConfig;
use cman_types::Span;
use core::time::Duration;
use roxmltree::Node;

const TIMEOUT: &str = "timeout";

/// The value of the attribute for a tolerance, in seconds. `None` if the default fits.
fn attribute_for(tolerance: Duration) -> Option<u64> {
    let timeout = GuardConfig::timeout_for(tolerance);
    (timeout != GuardConfig::TIMEOUT_DEFAULT).then_some(timeout.as_secs())
}

/// Returns the value of the attribute for a new `guard` element, and adds a note on how much it
/// slows a failover.
pub(crate) fn for_new_guard(draft: &mut Draft<'_>, tolerance: Duration) -> Option<u64> {
    draft.notes.extend(describe_change(GuardConfig::TIMEOUT_DEFAULT, tolerance));
    attribute_for(tolerance)
}

/// Fits the timeout of an existing `guard` element to `new_tolerance`, unless the user has chosen
/// it. `old_tolerance` is the one that the file has before this change.
pub(crate) fn adjust(
    draft: &mut Draft<'_>,
    guard: Node<'_, '_>,
    old_tolerance: Duration,
    new_tolerance: Duration,
) {
    let written = find::number(guard, TIMEOUT).map(u64::from);
    if written.is_some() && written != attribute_for(old_tolerance) {
        return;
    }

    match attribute_for(new_tolerance) {
        Some(seconds) => draft.set(guard, TIMEOUT, seconds),
        None => draft.unset(guard, TIMEOUT),
    }
    let old_timeout = written.map_or(GuardConfig::TIMEOUT_DEFAULT, Duration::from_secs);
    draft.notes.extend(describe_change(old_timeout, new_tolerance));
}

/// An operator's file (`root`) is to replace the present one (`old_root`). If the present timeout
/// follows the tolerance, and the operator's `<guard>` has no `timeout`, this writes the timeout
/// that fits the operator's tolerance.
pub(crate) fn keep_following(draft: &mut Draft<'_>, old_root: Node<'_, '_>, root: Node<'_, '_>) {
    let fitting = |root| {
        let tolerance_ms = find::number(root, "tolerance").unwrap_or_default();
        attribute_for(Duration::from_millis(tolerance_ms.into()))
    };
    let present = find::child(old_root, "guard").and_then(|guard| find::number(guard, TIMEOUT));
    let is_following = present.is_some() && present.map(u64::from) == fitting(old_root);

    if is_following
        && let Some(guard) = find::child(root, "guard")
        && !guard.has_attribute(TIMEOUT)
        && let Some(seconds) = fitting(root)
    {
        draft.set(guard, TIMEOUT, seconds);
    }
}

/// Says what the timeout for `tolerance` does to a failover. `None` if it equals `old_timeout`.
fn describe_change(old_timeout: Duration, tolerance: Duration) -> Option<String> {
    let timeout = GuardConfig::timeout_for(tolerance);
    if timeout == old_timeout {
        return None;
    }
    let effect = if timeout > old_timeout { "slower" } else { "faster" };
    Some(format!(
        "The watchdog timeout is now {}, because the cluster tolerates interruptions of {}. A \
         failover that waits for the watchdog is {} {effect} than with a timeout of {}.",
        Span(timeout),
        Span(tolerance),
        Span(timeout.abs_diff(old_timeout)),
        Span(old_timeout),
    ))
}

#[cfg(test)]
mod tests {
    use crate::{EditableFile, Edited, NewGuard, add_guard, set_tolerance};
    use core::time::Duration;

    /// A cluster with the tolerance of `cman init`, and with this `guard` element or none.
    fn cluster(guard: &str) -> EditableFile {
        let text = format!(
            "<cluster name='a' config_version='1' tolerance='5000'>{guard}\
             <clusternodes><clusternode name='n1' nodeid='1'/></clusternodes></cluster>"
        );
        EditableFile::read("cluster.conf", text.as_bytes()).unwrap()
    }

    fn timeout_seconds(edited: &Edited) -> u64 {
        let config = cman_config::parse("", &edited.bytes).unwrap().config;
        config.guard.unwrap().timeout.as_secs()
    }

    /// Sets one tolerance after the other, and returns the timeout after each. All are in seconds.
    fn timeouts_after(mut file: EditableFile, tolerances: &[u64]) -> Vec<u64> {
        let mut timeouts = Vec::new();
        for &seconds in tolerances {
            let edited = set_tolerance(&file, Duration::from_secs(seconds)).unwrap();
            timeouts.push(timeout_seconds(&edited));
            file = EditableFile::read("cluster.conf", &edited.bytes).unwrap();
        }
        timeouts
    }

    /// The timeout is one second more than the tolerance, but between 5 and 30 seconds.
    #[test]
    fn the_timeout_rises_and_falls_with_the_tolerance() {
        let timeouts = timeouts_after(cluster("<guard/>"), &[5, 20, 300, 60, 10, 1, 8]);
        assert_eq!(timeouts, [6, 21, 30, 30, 11, 5, 9]);
    }

    /// These timeouts count as chosen, because the tolerance of 5 s would give 6 s.
    #[test]
    fn a_chosen_timeout_survives_adding_the_guard_and_setting_the_tolerance() {
        for chosen in [2, 5, 10, 30] {
            let file = cluster(&format!("<guard timeout='{chosen}'/>"));
            assert_eq!(timeout_seconds(&add_guard(&file, &NewGuard::default()).unwrap()), chosen);
            assert_eq!(timeouts_after(file, &[20, 1, 5]), [chosen; 3]);
        }
    }

    /// The fitting timeout for the tolerance of 5 s is 6 s.
    #[test]
    fn a_guard_gets_the_fitting_timeout_unless_the_command_names_one() {
        for guard in ["", "<guard/>", "<guard timeout='6'/>"] {
            let file = cluster(guard);
            let derived = add_guard(&file, &NewGuard::default()).unwrap();
            assert_eq!(timeout_seconds(&derived), 6, "{guard}");

            let named = NewGuard { timeout: Some(3), ..NewGuard::default() };
            assert_eq!(timeout_seconds(&add_guard(&file, &named).unwrap()), 3, "{guard}");
        }
    }

    #[test]
    fn only_a_change_of_the_timeout_is_reported_with_its_cost() {
        let file = cluster("<guard timeout='6'/>");
        let notes = |seconds| set_tolerance(&file, Duration::from_secs(seconds)).unwrap().notes;
        assert!(notes(5).is_empty());
        assert!(notes(20).concat().contains("is 15 s slower than with a timeout of 6 s"));
        assert!(notes(1).concat().contains("is 1 s faster than with a timeout of 6 s"));
    }
}
