//! `cman maintenance begin`: announces planned work, by adding a maintenance to the configuration.
//!
//! A maintenance *covers* services, which are then not monitored. It can also announce a network
//! outage. The cluster then lengthens its timeouts and its *leases*, which are the times for which
//! a node may act without hearing from the others. The price is a slower failover after a real
//! failure.

use super::{OUTAGES, POLL_INTERVAL, limits};
use crate::{
    config::failover_times::{agent_clause, replacement_time, timing},
    service::Services,
    submit::Cluster,
    ui::{
        Answer, Common,
        deadline::{Deadline, timed_out},
        duration,
    },
};
use clap::Args;
use cman_client::{
    Connection,
    ipc::{
        diagnosis::{Diagnosis, MaintenanceStatus},
        problems::ProblemCode,
        services::ServiceState,
    },
};
use cman_config::{Covered, Maintenance, Parsed};
use cman_io::clock;
use cman_overview::{json::MaintenanceJson, services::ServiceRow, time};
use cman_tool_support::Failure;
use cman_types::Span;
use cman_verdict::words::{listed, name};
use serde::Serialize;
use std::{
    io::{IsTerminal, stderr, stdin, stdout},
    time::Duration,
};

const DEFAULT_OUTAGE: Duration = Duration::from_secs(120);

const TRY_LATER: &str = "Nothing was changed. Try again when `cman status` shows that it is over.";

#[derive(Args, Debug)]
pub(crate) struct Begin {
    /// The longest network outage to tolerate, from 10s to 10m [default: 2m]
    #[arg(long, value_name = "TIME", value_parser = parse_outage)]
    outage: Option<Duration>,
    /// Only stop monitoring this service, and keep the normal timeouts; may be repeated
    #[arg(long = "service", value_name = "NAME", value_delimiter = ',', conflicts_with = "outage")]
    services: Vec<String>,
    /// End automatically after this time, at most 24h
    #[arg(long = "for", value_name = "TIME", default_value = "1h")]
    #[arg(value_parser = duration::up_to_hours::<24>)]
    length: Duration,
    /// A text for the status and the log
    #[arg(long, value_name = "TEXT")]
    reason: Option<String>,
    /// Stop waiting for the members after this time; 0 is no limit
    #[arg(long, value_name = "TIME", default_value = "120s", value_parser = duration::parse)]
    timeout: Duration,
}

fn parse_outage(text: &str) -> Result<Duration, String> {
    let time = duration::parse(text).ok().filter(|time| OUTAGES.contains(time));
    time.ok_or_else(|| "expected a time from 10s to 10m, such as 90s".to_owned())
}

#[derive(Serialize)]
struct Begun<'a> {
    maintenance: MaintenanceJson<'a>,
    takeover_ms: u128,
    normal_takeover_ms: u128,
    limits: &'a [String],
}

impl Begin {
    /// `confirm` asks the operator whether to go on.
    pub(crate) fn run(
        &self,
        common: &Common,
        cluster: Cluster,
        confirm: impl FnOnce(&str) -> Result<(), Failure>,
    ) -> Result<Answer, Failure> {
        let mut daemon = common.connect_admin()?;
        let mut planned = cman_config::parse("cluster.conf", &daemon.configuration()?)?;
        let present = planned.config.maintenance.take();
        let is_alone = needs_no_network(&daemon.diagnosis()?);

        // Without options, the command assumes work on the network, which slows every failover
        // down. A person is told that price first, and has to confirm.
        if present.is_none() && !is_alone && self.is_unspecified_at_terminal(common) {
            planned.config.maintenance = Some(self.maintenance(None, is_alone));
            let earlier_leases = Duration::ZERO;
            confirm(&kinds_of_work(&FailoverTimes::of(&planned, earlier_leases)))?;
        }

        // The end is computed anew, because the operator may have taken a while to confirm.
        let wanted = self.maintenance(present, is_alone);
        refuse_unsettled(&mut daemon, &wanted)?;
        let deadline = Deadline::after(Some(self.timeout));
        let answer = Services::new(common, cluster, self.timeout).begin_maintenance(&wanted)?;
        let status = wait_for_leases(&mut daemon, deadline)?;

        let parsed = cman_config::parse("cluster.conf", &daemon.configuration()?)?;
        let limits = limits::that_apply(&mut daemon, &parsed.config, &status)?;
        // Longer leases from an earlier maintenance may still be running for this long.
        let earlier_leases = Duration::from_millis(daemon.diagnosis()?.normal_in_ms);
        let takeover = FailoverTimes::of(&parsed, earlier_leases);

        let json = Begun {
            maintenance: MaintenanceJson::new(&status),
            takeover_ms: takeover.during_maintenance.as_millis(),
            normal_takeover_ms: takeover.normal.as_millis(),
            limits: &limits,
        };
        let text = format!("{}\n{}\n", describe(&status), takeover.sentence()).into_bytes();
        let answer = answer.with_fields(json);
        Ok(Answer { text, messages: limits, ..answer })
    }

    /// Whether a person has typed the command without saying what kind of work is planned.
    fn is_unspecified_at_terminal(&self, common: &Common) -> bool {
        let is_interactive =
            stdin().is_terminal() && stdout().is_terminal() && stderr().is_terminal();
        is_interactive && !common.json && self.outage.is_none() && self.services.is_empty()
    }

    /// Builds the maintenance that the options ask for (MT-07). `present` is the one in force, and
    /// `is_alone` says that this node needs no network to keep its quorum.
    fn maintenance(&self, present: Option<Maintenance>, is_alone: bool) -> Maintenance {
        let mut names = self.services.clone();
        names.sort();
        names.dedup();
        // The extra second rounds the end up.
        let until = (clock::wall() + self.length).as_secs() + 1;

        // Without `--service` and `--outage`, the command just extends the present maintenance.
        let mut wanted = match present {
            Some(present) if names.is_empty() && self.outage.is_none() => present,
            _ => Maintenance {
                token: None,
                tolerance: None,
                until,
                services: if names.is_empty() { Covered::All } else { Covered::Named(names) },
                reason: String::new(),
            },
        };
        wanted.until = until;
        if let Some(reason) = &self.reason {
            wanted.reason.clone_from(reason);
        }

        // Work that is not limited to some services may interrupt the network.
        let needs_default =
            wanted.services == Covered::All && wanted.outage().is_none() && !is_alone;
        match self.outage {
            Some(outage) => wanted.with_outage(outage),
            None if needs_default => wanted.with_outage(DEFAULT_OUTAGE),
            None => wanted,
        }
    }
}

/// Whether this node keeps its quorum during any network outage. That is so if it is the only
/// member, and depends on no other voter. A witness, which is a voter on shared storage, is no such
/// dependence: a sole member keeps its vote without reaching it (W-11).
fn needs_no_network(diagnosis: &Diagnosis) -> bool {
    diagnosis.redundancy.members.len() == 1
        && diagnosis.arbiter.as_ref().is_none_or(|device| device.witness.is_some())
}

/// Refuses to begin while a node is being fenced, or a covered service is starting or stopping. The
/// failover in progress would be slowed down, and nothing would react to a failed start (MT-01).
fn refuse_unsettled(daemon: &mut Connection, wanted: &Maintenance) -> Result<(), Failure> {
    use ServiceState::{Starting, Stopping, Waiting};
    let mut problems = daemon.diagnosis()?.problems.into_iter();
    let fencing_codes = [ProblemCode::FencingOpen, ProblemCode::FencingFailed];
    if let Some(fencing) = problems.find(|problem| fencing_codes.contains(&problem.code)) {
        return Err(Failure::new(
            format!("A maintenance cannot begin while a node has to be fenced: {}.", fencing.text),
            TRY_LATER,
        ));
    }

    let mut covered = daemon.services()?.into_iter().filter(|service| wanted.covers(&service.name));
    if let Some(service) =
        covered.find(|service| matches!(service.state, Starting | Stopping | Waiting))
    {
        let state = ServiceRow::new(&service, &daemon.nodes()?.nodes).sentence();
        return Err(Failure::new(format!("{state}."), TRY_LATER));
    }
    Ok(())
}

/// Waits until the lease of every member is long enough to outlast the outage. The next line of the
/// operator's script may pull the cable (MT-02).
fn wait_for_leases(
    daemon: &mut Connection,
    deadline: Deadline,
) -> Result<MaintenanceStatus, Failure> {
    let ended = || Failure::new("The maintenance has already ended.", "See `cman log`.");
    let read = || daemon.diagnosis()?.maintenance.ok_or_else(ended);
    let status = deadline.poll(POLL_INTERVAL, read, |status| status.unprepared.is_empty())?;
    if status.unprepared.is_empty() {
        return Ok(status);
    }

    let nodes = daemon.nodes()?.nodes;
    let names: Vec<_> = status.unprepared.iter().map(|id| name(*id, &nodes)).collect();
    Err(timed_out(
        format!("Timed out waiting for {} to switch to the longer timeouts.", listed(&names)),
        "The maintenance is active, but do not start your work yet. See `cman status`.",
    ))
}

/// An operator who has not said what kind of work is planned has to confirm this text. The
/// default slows every failover down, which most kinds of work do not need (MT-07).
fn kinds_of_work(default: &FailoverTimes) -> String {
    format!(
        "There are three kinds of planned work:

  On the network:  cman maintenance begin --outage TIME
      Outages of up to TIME are tolerated, and no service is monitored.
      The longer TIME is, the longer the failover after a real failure takes.
  On one service:  cman maintenance begin --service NAME
      That service is not restarted or moved if it stops. Failover is as fast as usual.
  On one node:     cman node drain NODE
      Its services move to other nodes, which interrupts them briefly.
      Updating or rebooting a node needs no maintenance.

You have not chosen one, so this prepares for a network outage of up to {}.
{}",
        Span(DEFAULT_OUTAGE),
        default.sentence()
    )
}

fn describe(status: &MaintenanceStatus) -> String {
    let mut lines = vec![format!("The maintenance lasts until {}.", time::local(status.until))];
    if let Some(outage) = status.outage_ms.map(Duration::from_millis) {
        lines.push(format!("Network outages of up to {} are tolerated.", Span(outage)));
    }
    match status.services.as_slice() {
        [] => {}
        [service] => lines.push(format!("Service {service} is not monitored.")),
        services => lines.push(format!("Services {} are not monitored.", listed(services))),
    }
    lines.join("\n")
}

/// How long a failover takes if a machine really fails.
struct FailoverTimes {
    during_maintenance: Duration,
    normal: Duration,
    /// The words to append if the time of a fence agent comes on top.
    agent: &'static str,
}

impl FailoverTimes {
    /// `earlier_leases` is the time for which the leases of an earlier, longer timeout are still
    /// running. A failover has to wait for those too.
    fn of(parsed: &Parsed, earlier_leases: Duration) -> Self {
        let mut afterwards = parsed.clone();
        afterwards.config.maintenance = None;
        let normal = replacement_time(&afterwards);

        let timing = timing(&parsed.config);
        // `replacement_time` already includes the token timeout, after which a silent node counts
        // as dead. So the earlier leases add only what exceeds that.
        let long = replacement_time(parsed) + earlier_leases.saturating_sub(timing.token);
        // The extra wait gets a margin. Over minutes, clock errors and short stalls add up to
        // seconds.
        let during_maintenance = normal + timing.lengthened(long.saturating_sub(normal));
        Self { during_maintenance, normal, agent: agent_clause(parsed) }
    }

    fn sentence(&self) -> String {
        if self.during_maintenance == self.normal {
            return "If a machine fails in the meantime, failover takes the usual time.".to_owned();
        }
        format!(
            "If a machine fails in the meantime, failover takes {} s instead of {:.1} s{}.",
            self.during_maintenance.as_secs_f64().ceil(),
            self.normal.as_secs_f64(),
            self.agent
        )
    }
}
