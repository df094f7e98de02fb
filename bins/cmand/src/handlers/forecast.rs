//! Tells clients which problems will end by themselves, and when.

use super::{diagnosis::diagnosis, long_waits::LongWaits};
use crate::{context::Context, engine::Snapshot, managed_services};
use cman_io::clock;
use cman_ipc::{
    forecast::{AlarmForecast, Assessment, Forecast, Outlook},
    problems::{Problem, ProblemCode},
};
use std::time::Duration;

/// The members look at their waits once a second, and then have to tell each other.
const ANNOUNCEMENT_TIME: Duration = Duration::from_secs(2);

pub(super) fn assessment(context: &Context, snapshot: &Snapshot) -> Assessment {
    let status = &snapshot.status;
    let config = context.configuration.config();
    let diagnosis = diagnosis(context, snapshot);
    let fencings = managed_services::status::pending_fencings(context, status);
    let waits = LongWaits::of(context, status);
    let quorum = cman_settings::quorum_outlook(&config, status, &fencings);
    let has_new_vote = status.device.as_ref().is_some_and(|device| device.alive && device.waiting);

    let within = |left: Duration| Outlook::EndsWithin(left.saturating_add(ANNOUNCEMENT_TIME));
    let of_alarm = |&Problem { code, node, .. }: &Problem| {
        let outlook = match code {
            ProblemCode::FencingOpen if node == Some(status.me.node) => quorum,
            ProblemCode::FencingOpen => fencings.get(&node?)?.outlook,
            ProblemCode::VoteDelayed => within(waits.vote_delay(node?)),
            ProblemCode::SlowTimes => within(waits.normal_in()),
            ProblemCode::Maintenance => {
                let until = Duration::from_secs(config.maintenance.as_ref()?.until);
                until.checked_sub(clock::wall()).map_or(Outlook::Ends, within)
            }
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
    let (services, service_forecasts) = managed_services::status::assess(context, snapshot);
    let forecast = Forecast {
        alarms: diagnosis.problems.iter().filter_map(of_alarm).collect(),
        quorum,
        unresponsive: status.patience.unresponsive.iter().collect(),
        services: service_forecasts,
    };
    Assessment { diagnosis, services, forecast }
}
