//! Checks that the new addresses of a service are free.

mod probe;
mod subnets;

use cman_client::Connection;
use cman_config::ServiceConfig;
use cman_service::reports;
use cman_tool_support::Failure;
use std::net::IpAddr;

const ADVICE: &str = "Choose a free address of the network in which clients reach the nodes.";

/// Refuses the address of a node, of a local subnet itself, or of a machine that answers for it.
/// The check of the configuration explains all other problems.
pub(super) fn check(daemon: &mut Connection, service: &ServiceConfig) -> Result<(), Failure> {
    if service.addresses.is_empty() {
        return Ok(());
    }
    for node in daemon.nodes()?.nodes {
        if let Some(address) = service.ips().find(|ip| node.addresses.contains(ip)) {
            return Err(Failure::new(
                format!("{address} is the address of {}.", node.name),
                ADVICE,
            ));
        }
    }
    let config = cman_config::parse("the configuration in force", &daemon.configuration()?)?.config;
    // A service may answer itself, also a removed one that still stops. The daemon names it.
    let is_removed = |name: &str| config.services.iter().all(|other| other.name != name);
    let locks = daemon.service_locks()?;
    if reports::all(&locks)
        .any(|report| report.as_holder().is_some() && is_removed(report.service()))
    {
        return Ok(());
    }
    let is_new = |address| config.services.iter().flat_map(|it| it.ips()).all(|ip| ip != address);
    let mut new = service.addresses.iter().filter(|it| is_new(it.ip));
    new.try_for_each(|it| check_network(it.ip, it.interface.as_deref()))
}

fn check_network(address: IpAddr, interface: Option<&str>) -> Result<(), Failure> {
    let subnet = subnets::smallest_with(address);
    if let Some(role) = subnet.as_ref().and_then(|subnet| subnet.role_of(address)) {
        return Err(Failure::new(format!("{address} is {role}."), ADVICE));
    }
    let of_subnet = subnet.as_ref().map(|subnet| subnet.interface.as_str());
    let Some(interface) = interface.or(of_subnet) else { return Ok(()) };
    // The probe needs an Ethernet interface on this node, and CAP_NET_RAW. The service does not.
    let Ok(Some(owner)) = probe::owner(interface, address) else { return Ok(()) };
    let owner = owner.map(|byte| format!("{byte:02x}")).join(":");
    Err(Failure::new(
        format!("{address} is in use: the machine {owner} answers for it on {interface}."),
        format!("{ADVICE} If a proxy answers for free addresses, use `cman config edit`."),
    ))
}
