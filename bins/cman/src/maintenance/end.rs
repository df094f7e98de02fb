//! `cman maintenance end`: ends the maintenance, and waits until failover is as fast as usual.
//!
//! The normal timeouts do not apply at once. A *lease* is the time for which a node may act without
//! hearing from the others. The nodes have granted each other long leases during the maintenance,
//! and these have to run out first.

use super::POLL_INTERVAL;
use crate::{
    service::Services,
    submit::Cluster,
    ui::{
        Answer, Common,
        deadline::{Deadline, timed_out},
        duration,
        progress::Progress,
    },
};
use clap::Args;
use cman_client::Connection;
use cman_tool_support::Failure;
use cman_types::Span;
use serde::Serialize;
use std::time::Duration;

#[derive(Args, Debug)]
pub(crate) struct End {
    /// Do not wait for stopped units to start, or for the normal timeouts
    #[arg(long)]
    no_wait: bool,
    /// Stop waiting after this time; 0 is no limit
    #[arg(long, value_name = "TIME", default_value = "30m", value_parser = duration::parse)]
    timeout: Duration,
}

#[derive(Serialize)]
struct Ended {
    normal_in_ms: u128,
}

impl End {
    pub(crate) fn run(&self, common: &Common, cluster: Cluster) -> Result<Answer, Failure> {
        let mut daemon = common.connect_admin()?;
        // The others may have begun a maintenance of which this node knows nothing.
        if cluster.lacks_quorum() {
            return Err(Failure::new(
                "This node has no quorum, so it cannot end a maintenance, or tell whether there \
                 is one.",
                "Run the command on a node with quorum.",
            ));
        }

        let deadline = Deadline::after(Some(self.timeout));
        let services = Services::new(common, cluster, self.timeout);
        let mut answer = services.end_maintenance(!self.no_wait)?;

        let mut left = time_until_normal(&mut daemon)?;
        if !self.no_wait && !left.is_zero() {
            common.tell(&format!("{} Waiting.", sentence(left)));
            let progress = Progress::new(common.json);
            while !left.is_zero() {
                if deadline.has_passed() {
                    return Err(timed_out(format!("Timed out. {}", sentence(left)), ""));
                }
                progress.set_message(sentence(left));
                deadline.sleep(POLL_INTERVAL);
                left = time_until_normal(&mut daemon)?;
            }
        }

        answer.text.extend(format!("{}\n", sentence(left)).bytes());
        Ok(answer.with_fields(Ended { normal_in_ms: left.as_millis() }))
    }
}

fn time_until_normal(daemon: &mut Connection) -> Result<Duration, Failure> {
    let diagnosis = daemon.diagnosis()?;
    if diagnosis.maintenance.is_some() {
        return Err(Failure::new("Another maintenance has begun.", "See `cman status`."));
    }
    Ok(Duration::from_millis(diagnosis.normal_in_ms))
}

fn sentence(left: Duration) -> String {
    if left.is_zero() {
        return "Monitoring and failover are back to normal.".to_owned();
    }
    format!("The normal timeouts apply again in {}.", Span(left))
}
