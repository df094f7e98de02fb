//! `cman service show`: prints the state of one service, and its settings with their defaults.
//!
//! The settings come from a common table of [`Setting`]s. A service's addresses, its *steps* (DRBD
//! resources, mounts, systemd units and OCF agents) and its nodes are lists, and are formatted
//! separately.

use super::{Services, composition::Description, find, listing::Snapshot, step_options};
use crate::ui::{Answer, json::Schema};
use cman_client::Error;
use cman_config::{
    Config, OTHER_NODES, ServiceConfig, Step,
    service_settings::{INTERFACE, Kind, Order, Setting, Value},
};
use cman_overview::services::{ServiceRow, failed_starts};
use cman_tool_support::Failure;
use cman_types::text::one_line;
use serde::Serialize;
use serde_json::json;

#[derive(Serialize)]
struct Shown {
    schema: Schema,
    service: ServiceRow,
    settings: serde_json::Value,
}

/// The settings of one service, with the defaults filled in.
struct Settings<'a> {
    service: &'a ServiceConfig,
    nodes: Vec<&'a str>,
    /// The order of preference that cman has chosen, for a service that names no nodes.
    spread_order: Vec<&'a str>,
    /// The node whose copy of the DRBD data the operator has given up.
    discarded_copy: Option<&'a str>,
}

impl<'a> Settings<'a> {
    fn new(service: &'a ServiceConfig, config: &'a Config) -> Self {
        let name = |&id| Some(config.node(id)?.name.as_str());
        let mut nodes: Vec<_> = service.nodes.iter().filter_map(name).collect();
        let spread_order = service.spread_order.iter().filter_map(name).collect();
        let discarded_copy = service.discarded_copy.as_ref().and_then(name);
        // The service may also run on the nodes that its list does not name.
        if service.admits_others {
            nodes.push(OTHER_NODES);
        }
        Self { service, nodes, spread_order, discarded_copy }
    }

    fn json(&self) -> serde_json::Value {
        let service = self.service;
        // Scripts that expect only one address and one unit find the first ones here.
        let mut object = json!({
            "address": service.ips().next().map(|ip| ip.to_string()),
            "interface": self.json_of(&INTERFACE),
            "unit": service.steps.iter().find_map(Step::unit),
        });
        for setting in Order::Display.settings() {
            let key = match setting.kind {
                Kind::Addresses => "addresses",
                Kind::Steps => "steps",
                Kind::Internal => continue,
                _ => setting.name,
            };
            object[key] = self.json_of(setting);
        }
        object
    }

    /// A setting that has no effect in this service is null. Times are seconds.
    fn json_of(&self, setting: &Setting) -> serde_json::Value {
        let step = |step: &Step| json!({ "kind": step.kind(), "value": step_options::text(step) });
        match (setting.kind, (setting.value_in)(self.service)) {
            (Kind::Addresses, _) => {
                self.service.addresses.iter().map(ToString::to_string).collect()
            }
            (Kind::Steps, _) => self.service.steps.iter().map(step).collect(),
            (Kind::Nodes, _) => json!(self.nodes),
            (Kind::SpreadOrder, _) if self.service.nodes.is_empty() => json!(self.spread_order),
            (Kind::Node, _) => json!(self.discarded_copy),
            (_, Some(Value::Text(text))) => json!(text),
            (_, Some(Value::Time(time))) => json!(time.as_secs()),
            (_, Some(Value::Port(port))) => json!(port),
            (_, Some(Value::Switch(is_on))) => json!(is_on),
            (_, None) => serde_json::Value::Null,
        }
    }

    /// A line for each address, step and other setting, under the name of its option.
    fn lines(&self) -> Vec<String> {
        let mut lines = Vec::new();
        let mut add = |name: &str, value: String| lines.push(format!("  {name:<16}{value}"));
        for address in &self.service.addresses {
            add("address", address.to_string());
        }
        for step in &self.service.steps {
            add(step.kind(), one_line(&step_options::text(step)));
        }
        for setting in Order::Display.settings() {
            if let Some(option) = setting.option
                && let Some(text) = self.text_of(setting)
            {
                add(option.name, text);
            }
        }
        lines
    }

    fn text_of(&self, setting: &Setting) -> Option<String> {
        match (setting.kind, (setting.value_in)(self.service)) {
            (Kind::Nodes, _) => Some(self.nodes.join(",")),
            // The line of each address includes its interface.
            (Kind::Interface, _) => None,
            // A flag is shown only if it is set.
            (Kind::Flag, Some(Value::Switch(false))) | (_, None) => None,
            (_, Some(Value::Text(text))) => Some(one_line(text)),
            (_, Some(Value::Time(time))) => Some(format!("{}s", time.as_secs())),
            (_, Some(Value::Port(port))) => Some(port.to_string()),
            (_, Some(Value::Switch(is_on))) => Some(if is_on { "on" } else { "off" }.to_owned()),
        }
    }
}

impl Services<'_> {
    pub(crate) fn show(&self, name: &str) -> Result<Answer, Failure> {
        let mut daemon = self.common.connect()?;
        let snapshot = Snapshot::read(&mut daemon)?;
        let diagnosis = &snapshot.diagnosis;
        let config = self.configuration()?;
        let settings = Settings::new(find(&config, name)?, &config);
        let service = snapshot.row(name);

        // Only the nodes know which systemd units make up the service. Asking them works through a
        // lock request, which needs quorum and the rights of an administrator.
        let is_read_only_user = matches!(self.common.connect_admin(), Err(Error::Forbidden { .. }));
        let may_ask = snapshot.is_quorate && !is_read_only_user;
        let units = if may_ask { self.describe(&config, name)? } else { Description::default() };

        let mut lines = vec![service.sentence() + "."];
        lines.extend(settings.lines());
        // A standby is a node that could take the service over. Those on which its last start has
        // failed are left out.
        let standby = service.clone().with_dependable_standbys(diagnosis, &snapshot.nodes).standby;
        if !standby.is_empty() {
            lines.push(format!("Standby: {}.", standby.join(", ")));
        }
        lines.extend(failed_starts(name, diagnosis));
        lines.extend(service.copies_sentence());
        lines.extend(
            service.obstacles.iter().map(|obstacle| format!("It cannot run on {obstacle}.")),
        );
        lines.extend(units.overview(name));
        let json = Shown { schema: Schema, service, settings: settings.json() };
        Ok(units.add_to(Answer::new(lines.join("\n") + "\n", json)))
    }
}
