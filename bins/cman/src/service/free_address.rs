//! Checks that the new IP addresses of a service are free, before they go into the configuration.
//!
//! Otherwise a typo would let the service take over the address of another machine.

mod probe;
mod subnets;

use super::pacemaker_words::PAGE;
use cman_client::Connection;
use cman_config::ServiceConfig;
use cman_service::reports;
use cman_tool_support::Failure;
use std::net::IpAddr;

const ADVICE: &str = "Choose a free address of the network in which clients reach the nodes.";

/// Refuses an address that belongs to a node, is the network or broadcast address of a local
/// subnet, or is in use by another machine. All other problems are left to the validation of the
/// configuration.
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
    // The remaining test is a probe, which asks on the network whether any machine has the address.
    // It could be answered by one of the cluster's own services. The addresses of the configured
    // services are left out below. Those of a removed service are unknown, so nothing is probed
    // while such a service is still stopping.
    let is_removed = |name: &str| config.services.iter().all(|other| other.name != name);
    // A service has not stopped as long as some node holds its lock.
    let locks = daemon.service_locks()?;
    if reports::all(&locks)
        .any(|report| report.as_holder().is_some() && is_removed(report.service()))
    {
        return Ok(());
    }

    let is_new =
        |address| config.services.iter().flat_map(|service| service.ips()).all(|ip| ip != address);
    for address in service.addresses.iter().filter(|address| is_new(address.ip)) {
        check_network(address.ip, address.interface.as_deref())?;
    }
    Ok(())
}

fn check_network(address: IpAddr, interface: Option<&str>) -> Result<(), Failure> {
    let subnet = subnets::smallest_with(address);
    if let Some(role) = subnet.as_ref().and_then(|subnet| subnet.role_of(address)) {
        return Err(Failure::new(format!("{address} is {role}."), ADVICE));
    }

    let subnet_interface = subnet.as_ref().map(|subnet| subnet.interface.as_str());
    let Some(interface) = interface.or(subnet_interface) else { return Ok(()) };

    // The probe fails without CAP_NET_RAW, or if this node has no such Ethernet interface. The
    // service may work all the same, so that is not a reason to refuse it. A machine does not
    // answer its own probe, but its daemon refuses every address that the machine has.
    let Ok(Some(hardware_address)) = probe::owner(interface, address) else { return Ok(()) };
    let owner = hardware_address.map(|byte| format!("{byte:02x}")).join(":");
    Err(Failure::new(
        format!("{address} is in use: the machine {owner} answers for it on {interface}."),
        format!(
            "If Pacemaker, keepalived or another program still manages this address, take it out \
             of that program first: see {PAGE}.\nOtherwise choose a free address. If a proxy \
             answers for free addresses, use `cman config edit`."
        ),
    ))
}
