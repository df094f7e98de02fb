//! Tells the operator what `cman service test` has proved about a service, and what it has not.
//!
//! The test moves the service to each of its nodes. That it starts there does not mean that it
//! works: its data may not be on the shared mount, or a firewall may keep clients out. So after
//! each move the program that runs services, `cman-services`, is asked for evidence, and this
//! module puts the [`Line`]s of its answers into words.

use cman_config::ServiceConfig;
use cman_service::inquiry::Line;
use serde::Serialize;

/// What was seen on one node after the service had moved there.
#[derive(Serialize, Debug)]
pub(super) struct Proof {
    proved: Vec<String>,
    warnings: Vec<String>,
    /// Whether another node has connected to the service.
    #[serde(skip)]
    pub(super) was_reached: bool,
}

impl Proof {
    /// `mount_use` is the node's answer to the question which mounts of the service are in use. It
    /// is `None` if the node has not answered.
    pub(super) fn new(service: &ServiceConfig, node: &str, mount_use: Option<&[Line]>) -> Self {
        let name = &service.name;
        let mut proved = Vec::new();
        if !service.addresses.is_empty() {
            proved.push(format!("it has {}", addresses(service)));
        }
        if !service.steps.is_empty() {
            // The steps are the service's mounts, systemd units and so on.
            proved.push("its steps have started".to_owned());
        }
        if let Some(check) = &service.check {
            proved.extend(check.port.map(|port| format!("port {port} accepts connections")));
            proved.extend(check.command.as_ref().map(|_| "its check passes".to_owned()));
        }

        let not_examined = |why: &str| format!("The mounts on {node} were not examined: {why}.");
        let mut warnings = Vec::new();
        if mount_use.is_none() {
            warnings.push(not_examined("cman-services there does not answer"));
        }
        for line in mount_use.unwrap_or_default() {
            match line {
                Line::UsedMount(directory) => proved.push(format!("a process uses {directory}")),
                Line::UnusedMount(directory) => warnings.push(format!(
                    "No process of {name} uses {directory} on {node}. Unless the program opens its \
                     files only for a request, it keeps its data somewhere else: check its \
                     configuration on {node}."
                )),
                Line::Obstacle(why) => warnings.push(not_examined(why)),
                _ => {}
            }
        }
        Self { proved, warnings, was_reached: false }
    }

    /// Adds the answer of the node `client`, which was asked to connect to the service on `node`.
    pub(super) fn add_connections(&mut self, node: &str, client: &str, answer: &[Line]) {
        for line in answer {
            match line {
                Line::Connected(address) => {
                    self.proved.push(format!("{client} can connect to {address}"));
                    self.was_reached = true;
                }
                Line::Obstacle(why) => self.warnings.push(format!(
                    "{client} cannot connect to the service on {node} ({why}), so clients may not \
                     get through either. Check that the firewall of {node} lets them in."
                )),
                _ => {}
            }
        }
    }

    /// The lines that follow the time of the move.
    pub(super) fn lines(&self, node: &str) -> Vec<String> {
        let mut lines = vec![format!("  Proved on {node}: {}.", self.proved.join("; "))];
        lines.extend(self.warnings.iter().map(|warning| format!("  Warning: {warning}")));
        lines
    }
}

fn addresses(service: &ServiceConfig) -> String {
    service.ips().map(|ip| ip.to_string()).collect::<Vec<_>>().join(", ")
}

/// What planned moves cannot show about this service. `was_always_reached` is whether another
/// node has connected to it after each move.
pub(super) fn not_proved(service: &ServiceConfig, was_always_reached: bool) -> Vec<String> {
    let name = &service.name;
    let mut gaps = Vec::new();
    match &service.check {
        None => gaps.push(format!(
            "that {name} serves its clients, because it has no check. Add one with `cman service \
             set {name}` and `--check-port PORT` or `--check COMMAND`"
        )),
        Some(check) if check.command.is_none() => gaps.push(format!(
            "that {name} answers requests, because only its port is checked. `--check COMMAND` \
             can send one"
        )),
        Some(_) => {}
    }
    if !service.addresses.is_empty() && !was_always_reached {
        let has_port = service.check.as_ref().is_some_and(|check| check.port.is_some());
        let advice = if has_port {
            " on every node"
        } else {
            ". With `--check-port PORT`, the test also connects from another node"
        };
        gaps.push(format!("that other machines reach {}{advice}", addresses(service)));
    }
    let fencing = if service.fencing { ", which also needs working fencing" } else { "" };
    gaps.push(format!("that {name} fails over when its node dies{fencing}"));
    gaps
}
