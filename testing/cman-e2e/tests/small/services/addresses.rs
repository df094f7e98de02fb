//! Tests services with several IP addresses, and the routing that those need.
//!
//! The *keeper*, `cman-services`, adds the addresses on the node that holds the service. It may
//! also add routes and routing rules, and must leave none behind. n1 and n2 run the services, and
//! n3 is their client.
//!
//! `fixture.done(node, line)` runs a `cman` command that must succeed, and `fixture.ip(node, line)`
//! runs `ip`. Node N has 10.77.0.N and fd77::N on `eth0`, and with `add_networks(2)` also 10.78.0.N
//! on `eth1`.

use super::{ServiceCluster, V4, V6};
use anyhow::{Result, ensure};
use cman_e2e::{
    attempt::{EXIT_ERROR, expect_words},
    timeout::TIMEOUT,
};
use rustix::process::Signal;
use std::{
    net::{SocketAddr, TcpListener, TcpStream},
    time::Duration,
};

/// Addresses of the service in subnets in which n1 and n2 have no address of their own.
const FOREIGN: [&str; 3] = ["10.88.0.200", "10.88.0.201", "fd88::200"];

/// Checks that all addresses are on this node, and that n3 can connect to them.
fn expect_served_by(fixture: &ServiceCluster, node: usize) -> Result<()> {
    let lab = fixture.cluster.lab();
    let _server = lab.within(node, || Ok(TcpListener::bind("[::]:80")?))?;
    for address in [V4, V6, "10.78.0.200"].into_iter().chain(FOREIGN) {
        fixture.expect_on(node, address)?;
        let server = SocketAddr::new(address.parse()?, 80);
        lab.within(3, || Ok(TcpStream::connect_timeout(&server, TIMEOUT)?))?;
    }
    fixture.expect_on(node, "fe80::200")?;
    expect_words(&fixture.ip(node, "address show dev eth1")?, &["10.78.0.200/32", "fe80::200/128"])
}

/// Returns the routes and rules of a node. Link-local and multicast routes are left out, because
/// they appear only some time after the start.
fn routing(fixture: &ServiceCluster, node: usize) -> Result<Vec<String>> {
    let lists = ["route show table all", "-4 rule", "-6 rule"].map(|words| fixture.ip(node, words));
    let text: String = lists.into_iter().collect::<Result<_>>()?;
    let lines = text.lines().filter(|line| !line.contains("fe80:") && !line.contains("ff00:"));
    Ok(lines.map(|line| line.replace("linkdown ", "")).collect())
}

/// All addresses of a service are reachable on its node, and the routing of a node is as before
/// once the service has left it (KP-02, KP-09 and KP-19).
#[test]
fn addresses_of_several_networks_move_together_and_leave_nothing() -> Result<()> {
    let mut fixture = ServiceCluster::new()?;
    fixture.cluster.lab_mut().add_networks(2)?;
    fixture.ip(3, "address add 10.88.0.3/24 dev eth1")?;
    fixture.ip(3, "address add fd88::3/64 dev eth1 nodad")?;
    // n1 already reaches the foreign subnet through a gateway.
    fixture.ip(1, "route add 10.88.0.0/16 via 10.77.0.254")?;
    let before = [routing(&fixture, 1)?, routing(&fixture, 2)?];

    // The service is reachable in all subnets, and the node's own traffic keeps its route.
    let addresses = "10.77.0.200/24 fd77::200 10.78.0.200 fe80::200/64@eth1 \
                     10.88.0.200/24@eth1 10.88.0.201/24@eth1 fd88::200/64@eth1";
    let options = addresses.replace(' ', " --address ");
    fixture.done(3, &format!("service add web --nodes n1,n2 --address {options}"))?;
    fixture.done(3, "service move web n1")?;
    expect_served_by(&fixture, 1)?;
    expect_words(&fixture.ip(1, "route get 10.88.0.3")?, &["via 10.77.0.254", "src 10.77.0.1 "])?;

    fixture.done(3, "service move web n2")?;
    expect_served_by(&fixture, 2)?;
    ensure!(routing(&fixture, 1)? == before[0], "{:#?}", routing(&fixture, 1));

    // A network manager deletes the rules and addresses that it does not know, and then adds the
    // node's own address again. The keeper must repair the rest. n1 is drained, so that the service
    // cannot move there instead.
    fixture.done(3, "node drain n1")?;
    fixture.ip(2, "rule flush priority 32765")?;
    fixture.ip(2, "-4 address flush dev eth1")?;
    fixture.wait_for_list(3, "no interface is in the subnet of 10.78.0.200")?;
    fixture.expect_on(2, "10.78.0.200")?;
    fixture.ip(2, "address add 10.78.0.2/24 dev eth1")?;
    let is_own =
        |_: &_| Ok(fixture.ip(2, "route get 239.1.1.1 oif eth1")?.contains("src 10.78.0.2 "));
    fixture.cluster.wait_until("the address of the node is the source", TIMEOUT, is_own)?;
    expect_served_by(&fixture, 2)?;

    // The keeper of n2 is killed, and the next keeper there removes what it has left.
    fixture.done(3, "node resume n1")?;
    fixture.wait_for_list(3, r#""standby":["n1"]"#)?;
    fixture.signal_keeper(2, Signal::KILL)?;
    expect_served_by(&fixture, 1)?;
    fixture.keepers[1] = fixture.keeper(2)?;
    fixture.wait_for_list(3, r#""standby":["n2"]"#)?;
    ensure!(routing(&fixture, 2)? == before[1], "{:#?}", routing(&fixture, 2));

    // The failure of one interface moves all addresses.
    fixture.ip(1, "link set eth1 down")?;
    expect_served_by(&fixture, 2)
}

/// Connects from this node to the address `server` of n3, and returns the source address that n3
/// sees.
fn source_seen_by_n3(fixture: &ServiceCluster, node: usize, server: &str) -> Result<String> {
    let lab = fixture.cluster.lab();
    let listener = lab.within(3, || Ok(TcpListener::bind("[::]:0")?))?;
    let server = SocketAddr::new(server.parse()?, listener.local_addr()?.port());
    let _client = lab.within(node, || Ok(TcpStream::connect_timeout(&server, TIMEOUT)?))?;
    Ok(listener.accept()?.1.ip().to_canonical().to_string())
}

/// Checks the sources towards the subnet and towards a host behind the gateway, in both families.
fn expect_sources(fixture: &ServiceCluster, node: usize, v4: &str, v6: &str) -> Result<()> {
    for (server, expected) in
        [("10.77.0.3", v4), ("10.99.0.3", v4), ("fd77::3", v6), ("fd99::3", v6)]
    {
        let found = source_seen_by_n3(fixture, node, server)?;
        ensure!(found == expected, "n{node} reaches {server} from {found}, expected {expected}");
    }
    Ok(())
}

/// With `--address-source`, the holder's outgoing connections come from the service's address. The
/// keeper achieves that with copies of the node's routes (KP-40).
#[test]
fn an_address_is_the_source_and_the_routes_of_the_node_outlast_it() -> Result<()> {
    let fixture = ServiceCluster::new()?;
    // n3 is the gateway of n1 and n2, and also plays a host behind that gateway.
    fixture.ip(3, "address add 10.99.0.3/32 dev lo")?;
    fixture.ip(3, "address add fd99::3/128 dev lo")?;
    for node in [1, 2] {
        fixture.ip(node, "route replace default via 10.77.0.3")?;
        fixture.ip(node, "-6 route replace default via fd77::3")?;
    }
    let before = [routing(&fixture, 1)?, routing(&fixture, 2)?];

    // Pacemaker's agent for the same purpose is refused, with a pointer to the option.
    let refusal = fixture.cman(
        3,
        &format!("service add web --agent IPsrcaddr~ipaddress={V4}"),
        EXIT_ERROR,
    )?;
    expect_words(&refusal, &["`--address-source`"])?;

    let addresses = format!("--address {V4}/255.255.255.0 --address [{V6}]/64");
    fixture.done(3, &format!("service add web --nodes n1,n2 {addresses} --address-source"))?;
    fixture.done(3, "service move web n1")?;
    expect_sources(&fixture, 1, V4, V6)?;
    fixture.done(3, "service move web n2")?;
    expect_sources(&fixture, 2, V4, V6)?;
    expect_sources(&fixture, 1, "10.77.0.1", "fd77::1")?;
    ensure!(routing(&fixture, 1)? == before[0], "{:#?}", routing(&fixture, 1));

    // The copies follow the routes that the node gains or loses later.
    let has_copy = || Ok(fixture.ip(2, "route show 10.98.0.0/16")?.contains(V4));
    fixture.ip(2, "route add 10.98.0.0/16 via 10.77.0.3 proto static mtu 1400")?;
    fixture.cluster.wait_until("the new route has the source", TIMEOUT, |_| has_copy())?;
    expect_words(&fixture.ip(2, "route get 10.98.0.1")?, &[V4, "mtu 1400"])?;
    fixture.ip(2, "route delete 10.98.0.0/16 proto static")?;
    fixture.cluster.wait_until("its copy is gone", TIMEOUT, |_| Ok(!has_copy()?))?;

    // Without a keeper, the kernel alone has to restore the routing.
    fixture.signal_keeper(2, Signal::KILL)?;
    fixture.cluster.wait_until("the addresses expire", TIMEOUT, |_| {
        Ok(!fixture.has(2, V4)? && !fixture.has(2, V6)?)
    })?;
    expect_sources(&fixture, 2, "10.77.0.2", "fd77::2")?;
    let now = routing(&fixture, 2)?;
    ensure!(before[1].iter().all(|route| now.contains(route)), "{now:#?}");
    fixture.expect_on(1, V6)?;
    expect_sources(&fixture, 1, V4, V6)
}

/// An IPv6 announcement must carry the router flag if, and only if, the holder forwards packets.
/// Without the flag, neighbours stop using the address as their gateway (KP-03).
#[test]
fn the_new_holder_of_a_gateway_address_is_still_a_router() -> Result<()> {
    let fixture = ServiceCluster::new()?;
    let forwarding = "/proc/sys/net/ipv6/conf/eth0/forwarding";
    // Only n2 forwards packets.
    fixture.cluster.lab().within(2, || Ok(std::fs::write(forwarding, "1")?))?;
    fixture.done(3, "service add web --nodes n1,n2 --address fe80::200%eth0")?;
    fixture.done(3, "service move web n1")?;
    fixture.ip(3, "neigh replace fe80::200 lladdr 02:77:00:00:00:01 nud stale dev eth0")?;

    for (node, is_router) in [(2, true), (1, false)] {
        fixture.done(3, &format!("service move web n{node}"))?;
        let entry = || fixture.ip(3, "neigh show to fe80::200");
        let is_new = |_: &_| Ok(entry()?.contains(&format!(":00:0{node}")));
        fixture.cluster.wait_until("the neighbour has the new holder", TIMEOUT, is_new)?;
        ensure!(entry()?.contains("router") == is_router, "{}", entry()?);
    }
    Ok(())
}

/// The keeper adds the address to the new interface, and does not treat the gap as a failure (KP-02
/// and KP-07).
#[test]
fn a_recreated_interface_gets_the_address_back_without_a_restart() -> Result<()> {
    let fixture = ServiceCluster::new()?;
    let create = || fixture.ip(1, "link add svc0 link eth0 up type macvlan");
    create()?;
    fixture.done(3, "service add web --nodes n1 --address 10.88.0.200/24@svc0")?;

    for round in 0..10 {
        // The keeper reads the interfaces and renews the address twice a second. The pause varies,
        // so that some rounds fall between a reading and a renewal.
        std::thread::sleep(Duration::from_millis(50 * round));
        fixture.ip(1, "link delete svc0")?;
        create()?;
        fixture.expect_on(1, "10.88.0.200")?;
    }

    let log = fixture.cluster.node(1)?.log();
    ensure!(!log.contains("web: stops"), "{log}");
    Ok(())
}
