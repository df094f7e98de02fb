//! `cman service show`: the state of one service, and its settings with their defaults.

use super::{Services, composition::Description, find, listing::Snapshot, step_options};
use crate::ui::{Answer, json::Schema};
use cman_cli::Failure;
use cman_client::Error;
use cman_config::{Config, OTHER_NODES, ServiceConfig, Step};
use cman_overview::services::ServiceRow;
use cman_types::text::one_line;
use serde::Serialize;

#[derive(Serialize)]
struct Shown<'a> {
    schema: Schema,
    service: ServiceRow,
    settings: Settings<'a>,
}

/// A setting that has no effect in this service is `None`. Times are seconds.
#[derive(Serialize)]
struct Settings<'a> {
    /// The first address with its interface, and the first unit.
    address: Option<String>,
    interface: Option<&'a str>,
    unit: Option<&'a str>,
    addresses: Vec<String>,
    address_last: bool,
    steps: Vec<StepOption>,
    nodes: Vec<&'a str>,
    failback: bool,
    check: Option<&'a str>,
    check_interval: Option<u64>,
    check_timeout: Option<u64>,
    check_grace: Option<u64>,
    ready: Option<&'a str>,
    ready_interval: Option<u64>,
    ready_timeout: Option<u64>,
    if_none_ready: Option<&'a str>,
    fencing: Option<bool>,
    stop_time: Option<u64>,
    enabled: bool,
}

#[derive(Serialize)]
struct StepOption {
    kind: &'static str,
    value: String,
}

impl<'a> Settings<'a> {
    fn new(service: &'a ServiceConfig, config: &'a Config) -> Self {
        let named = service.nodes.iter().filter_map(|&id| Some(config.node(id)?.name.as_str()));
        let (check, ready, step) =
            (service.check.as_ref(), service.ready.as_ref(), service.steps.first());
        let option =
            |step: &Step| StepOption { kind: step.kind(), value: step_options::text(step) };
        Self {
            address: service.ips().next().map(|ip| ip.to_string()),
            interface: service.addresses.first().and_then(|it| it.interface.as_deref()),
            unit: service.steps.iter().find_map(Step::unit),
            addresses: service.addresses.iter().map(ToString::to_string).collect(),
            address_last: service.address_last,
            steps: service.steps.iter().map(option).collect(),
            nodes: named.chain(service.admits_others.then_some(OTHER_NODES)).collect(),
            failback: service.failback,
            check: check.map(|it| it.command.as_str()),
            check_interval: check.map(|it| it.interval.as_secs()),
            check_timeout: check.map(|it| it.timeout.as_secs()),
            check_grace: check.map(|it| it.grace.as_secs()),
            ready: ready.map(|it| it.command.as_str()),
            ready_interval: ready.map(|it| it.interval.as_secs()),
            ready_timeout: ready.map(|it| it.timeout.as_secs()),
            if_none_ready: ready.map(|it| if it.is_required { "stop" } else { "stay" }),
            fencing: step.map(|_| service.fencing),
            stop_time: step.filter(|_| !service.fencing).map(|_| service.stop_time.as_secs()),
            enabled: service.enabled,
        }
    }

    /// Each under the name of its option.
    fn lines(&self) -> impl Iterator<Item = String> {
        let time = |seconds: Option<u64>| seconds.map(|it| format!("{it}s"));
        let switch = |is_on| if is_on { "on" } else { "off" }.to_owned();
        let others = [
            ("address-last", self.address_last.then(|| switch(true))),
            ("nodes", Some(self.nodes.join(","))),
            ("failback", Some(switch(self.failback))),
            ("check", self.check.map(one_line)),
            ("check-interval", time(self.check_interval)),
            ("check-timeout", time(self.check_timeout)),
            ("check-grace", time(self.check_grace)),
            ("ready", self.ready.map(one_line)),
            ("ready-interval", time(self.ready_interval)),
            ("ready-timeout", time(self.ready_timeout)),
            ("if-none-ready", self.if_none_ready.map(str::to_owned)),
            ("fencing", self.fencing.map(switch)),
            ("stop-time", time(self.stop_time)),
        ];
        let addresses = self.addresses.iter().map(|it| ("address", Some(it.clone())));
        let steps = self.steps.iter().map(|it| (it.kind, Some(one_line(&it.value))));
        addresses
            .chain(steps)
            .chain(others)
            .filter_map(|(name, value)| Some(format!("  {name:<16}{}", value?)))
    }
}

impl Services<'_> {
    pub(crate) fn show(&self, name: &str) -> Result<Answer, Failure> {
        let (now, config) = (Snapshot::read(&mut self.common.connect()?)?, self.configuration()?);
        let (settings, service) = (Settings::new(find(&config, name)?, &config), now.row(name));
        // A question to the keepers is a request for a lock.
        let is_reader = matches!(self.common.connect_admin(), Err(Error::Forbidden { .. }));
        let may_ask = now.is_quorate && !is_reader;
        let units = if may_ask { self.describe(&config, name)? } else { Description::default() };

        let mut lines = vec![service.sentence() + "."];
        lines.extend(settings.lines());
        if !service.standby.is_empty() {
            lines.push(format!("Ready for it: {}.", service.standby.join(", ")));
        }
        lines.extend(service.obstacles.iter().map(|it| format!("It cannot run on {it}.")));
        lines.extend(units.overview(name));
        let json = Shown { schema: Schema, service, settings };
        Ok(units.add_to(Answer::new(lines.join("\n") + "\n", json)))
    }
}
