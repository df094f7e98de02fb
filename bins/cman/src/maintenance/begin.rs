//! `cman maintenance begin`.

use super::{OUTAGES, POLL_INTERVAL, diagnosis, limits};
use crate::{
    config::{
        explain::timing,
        explain_fencing::{agent_clause, replacement_time},
    },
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
use cman_types::{FeatureLevel, Span};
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
    #[arg(long, value_name = "TIME", value_parser = outage)]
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

fn outage(text: &str) -> Result<Duration, String> {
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
        let level = planned.config.feature_level;
        let is_alone = needs_no_network(&diagnosis(&mut daemon)?);
        if present.is_none() && !is_alone && self.is_unspecified_at_terminal(common) {
            planned.config.maintenance = Some(self.maintenance(None, is_alone, level));
            confirm(&kinds_of_work(&Takeover::of(&planned, Duration::ZERO)))?;
        }
        // The length of the maintenance counts from the answer, which may have taken a while.
        let wanted = self.maintenance(present, is_alone, level);
        refuse_unsettled(&mut daemon, &wanted)?;
        let deadline = Deadline::after(Some(self.timeout));
        let answer = Services::new(common, cluster, self.timeout).begin_maintenance(&wanted)?;
        let status = wait_for_leases(&mut daemon, deadline)?;
        let parsed = cman_config::parse("cluster.conf", &daemon.configuration()?)?;
        let limits = limits::that_apply(&mut daemon, &parsed.config, &status)?;
        let tail = Duration::from_millis(diagnosis(&mut daemon)?.normal_in_ms);
        let takeover = Takeover::of(&parsed, tail);
        let json = Begun {
            maintenance: MaintenanceJson::new(&status),
            takeover_ms: takeover.meanwhile.as_millis(),
            normal_takeover_ms: takeover.normal.as_millis(),
            limits: &limits,
        };
        let text = format!("{}\n{}\n", promise(&status), takeover.sentence()).into_bytes();
        let answer = answer.with_fields(json);
        Ok(Answer { text, messages: limits, ..answer })
    }

    /// Whether a person has typed the command without saying what kind of work is planned.
    fn is_unspecified_at_terminal(&self, common: &Common) -> bool {
        let is_interactive =
            stdin().is_terminal() && stdout().is_terminal() && stderr().is_terminal();
        is_interactive && !common.json && self.outage.is_none() && self.services.is_empty()
    }

    /// MT-07
    fn maintenance(
        &self,
        present: Option<Maintenance>,
        is_alone: bool,
        level: FeatureLevel,
    ) -> Maintenance {
        let mut names = self.services.clone();
        names.sort();
        names.dedup();
        let until = (clock::wall() + self.length).as_secs() + 1;
        let extended = present.filter(|_| names.is_empty() && self.outage.is_none());
        let mut wanted = extended.unwrap_or_else(|| Maintenance {
            token: None,
            tolerance: None,
            until,
            services: if names.is_empty() { Covered::All } else { Covered::Named(names) },
            reason: String::new(),
        });
        wanted.until = until;
        if let Some(reason) = &self.reason {
            wanted.reason.clone_from(reason);
        }
        let needs_default =
            wanted.services == Covered::All && wanted.outage().is_none() && !is_alone;
        match self.outage.or(needs_default.then_some(DEFAULT_OUTAGE)) {
            Some(outage) => wanted.with_outage(outage, level),
            None => wanted,
        }
    }
}

/// A sole member keeps the vote of a witness by itself (W-11), but not that of another device.
fn needs_no_network(diagnosis: &Diagnosis) -> bool {
    diagnosis.redundancy.members.len() == 1
        && diagnosis.arbiter.as_ref().is_none_or(|it| it.witness.is_some())
}

/// MT-01
fn refuse_unsettled(daemon: &mut Connection, wanted: &Maintenance) -> Result<(), Failure> {
    use ServiceState::{Starting, Stopping, Waiting};
    let mut problems = diagnosis(daemon)?.problems.into_iter();
    let open = [ProblemCode::FencingOpen, ProblemCode::FencingFailed];
    if let Some(fencing) = problems.find(|problem| open.contains(&problem.code)) {
        return Err(Failure::new(
            format!("A maintenance cannot begin while a node has to be fenced: {}.", fencing.text),
            TRY_LATER,
        ));
    }
    let mut covered = daemon.services()?.into_iter().filter(|it| wanted.covers(&it.name));
    if let Some(service) = covered.find(|it| matches!(it.state, Starting | Stopping | Waiting)) {
        let state = ServiceRow::new(&service, &daemon.nodes()?.nodes).sentence();
        return Err(Failure::new(format!("{state}."), TRY_LATER));
    }
    Ok(())
}

/// MT-02
fn wait_for_leases(
    daemon: &mut Connection,
    deadline: Deadline,
) -> Result<MaintenanceStatus, Failure> {
    let ended = || Failure::new("The maintenance has already ended.", "See `cman log`.");
    let read = || diagnosis(daemon)?.maintenance.ok_or_else(ended);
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

/// The default slows every failover down, which most kinds of work do not need (MT-07).
fn kinds_of_work(default: &Takeover) -> String {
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

fn promise(status: &MaintenanceStatus) -> String {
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

/// What a real death costs.
struct Takeover {
    meanwhile: Duration,
    normal: Duration,
    agent: &'static str,
}

impl Takeover {
    /// `tail`: for how long the leases of an earlier token still run.
    fn of(parsed: &Parsed, tail: Duration) -> Self {
        let mut afterwards = parsed.clone();
        afterwards.config.maintenance = None;
        let [long, normal] = [parsed, &afterwards].map(replacement_time);
        let long = long + tail.saturating_sub(timing(&parsed.config).token);
        // Over minutes, the errors of clocks and short stalls add up to seconds.
        let meanwhile = normal + timing(&parsed.config).lengthened(long.saturating_sub(normal));
        Self { meanwhile, normal, agent: agent_clause(parsed) }
    }

    fn sentence(&self) -> String {
        if self.meanwhile == self.normal {
            return "If a machine fails in the meantime, failover takes the usual time.".to_owned();
        }
        format!(
            "If a machine fails in the meantime, failover takes {} s instead of {:.1} s{}.",
            self.meanwhile.as_secs_f64().ceil(),
            self.normal.as_secs_f64(),
            self.agent
        )
    }
}
