//! Tells clients which alarms will end without an operator, and when.
//!
//! Many alarms only describe a wait, such as a fencing in progress. Each of them gets an
//! [`Outlook`]. An alarm that is not listed in the forecast needs attention.

use crate::Observations;
use cman_ipc::{
    forecast::{AlarmForecast, Forecast, Outlook, ServiceForecast},
    problems::{Problem, ProblemCode},
};
use std::time::Duration;

/// An alarm outlasts its wait by up to this time, because each member checks its waits only once a
/// second, and then has to tell the others.
const ANNOUNCEMENT_TIME: Duration = Duration::from_secs(2);

/// Gives an outlook to each of the `alarms` that ends by itself. `services` is passed through.
pub(super) fn forecast(
    seen: &Observations<'_>,
    alarms: &[Problem],
    services: Vec<ServiceForecast>,
) -> Forecast {
    let Observations { config, status, wall, .. } = *seen;
    let fencings = seen.pending_fencings();
    let waits = seen.long_waits();
    let quorum = crate::quorum_outlook(config, status, &fencings);
    let has_new_vote = status.device.as_ref().is_some_and(|device| device.alive && device.waiting);

    let within = |left: Duration| Outlook::EndsWithin(left.saturating_add(ANNOUNCEMENT_TIME));
    let of_alarm = |&Problem { code, node, .. }: &Problem| {
        let outlook = match code {
            // If this alarm names the local node, it says that the node is cut off. So it ends
            // when the node has quorum again.
            ProblemCode::FencingOpen if node == Some(status.me.node) => quorum,
            ProblemCode::FencingOpen => fencings.get(&node?)?.outlook,
            ProblemCode::VoteDelayed => within(waits.vote_delay(node?)),
            ProblemCode::SlowTimes => within(waits.normal_in()),
            ProblemCode::Maintenance => {
                let until = Duration::from_secs(config.maintenance.as_ref()?.until);
                // Once `until` has passed, the cluster ends the maintenance at an unknown time.
                until.checked_sub(wall).map_or(Outlook::Ends, within)
            }
            // The quorum device has already voted for this node, and the vote counts after a wait.
            ProblemCode::DeviceFailing if has_new_vote && node == Some(status.me.node) => {
                Outlook::Ends
            }
            ProblemCode::NodeLate | ProblemCode::ViewChangeWaits | ProblemCode::WitnessVoteNew => {
                Outlook::Ends
            }
            _ => return None,
        };
        Some(AlarmForecast { code, node, outlook })
    };
    Forecast {
        alarms: alarms.iter().filter_map(of_alarm).collect(),
        quorum,
        unresponsive: status.patience.unresponsive.iter().collect(),
        services,
    }
}
