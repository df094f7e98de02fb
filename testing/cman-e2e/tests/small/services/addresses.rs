//! Several addresses, and their routes.

use super::{SOON, Site, V4, V6};
use anyhow::{Result, ensure};
use cman_e2e::attempt::expect_words;
use rustix::process::Signal;
use std::net::{SocketAddr, TcpListener, TcpStream};

/// Only n3, the client, has these subnets.
const FOREIGN: [&str; 3] = ["10.88.0.200", "10.88.0.201", "fd88::200"];

fn expect_served_by(site: &Site, node: usize) -> Result<()> {
    let lab = site.cluster.lab();
    let _server = lab.within(node, || Ok(TcpListener::bind("[::]:80")?))?;
    for address in [V4, V6, "10.78.0.200"].into_iter().chain(FOREIGN) {
        site.expect_on(node, address)?;
        let server = SocketAddr::new(address.parse()?, 80);
        lab.within(3, || Ok(TcpStream::connect_timeout(&server, SOON)?))?;
    }
    site.expect_on(node, "fe80::200")?;
    expect_words(&site.ip(node, "address show dev eth1")?, &["10.78.0.200/32", "fe80::200/128"])
}

/// The routes and rules of a node. Those of its own link-local addresses appear late.
fn routing(site: &Site, node: usize) -> Result<Vec<String>> {
    let lists = ["route show table all", "-4 rule", "-6 rule"].map(|it| site.ip(node, it));
    let text: String = lists.into_iter().collect::<Result<_>>()?;
    let lines = text.lines().filter(|it| !it.contains("fe80:") && !it.contains("ff00:"));
    Ok(lines.map(|line| line.replace("linkdown ", "")).collect())
}

/// KP-02, KP-09, KP-19
#[test]
fn addresses_of_several_networks_move_together_and_leave_nothing() -> Result<()> {
    let mut site = Site::new()?;
    site.cluster.lab_mut().add_networks(2)?;
    site.ip(3, "address add 10.88.0.3/24 dev eth1")?;
    site.ip(3, "address add fd88::3/64 dev eth1 nodad")?;
    site.ip(1, "route add 10.88.0.0/16 via 10.77.0.254")?;
    let before = [routing(&site, 1)?, routing(&site, 2)?];
    let addresses = "10.77.0.200/24 fd77::200 10.78.0.200 fe80::200/64@eth1 \
                     10.88.0.200/24@eth1 10.88.0.201/24@eth1 fd88::200/64@eth1";
    let options = addresses.replace(' ', " --address ");
    site.done(3, &format!("service add web --nodes n1,n2 --address {options}"))?;
    site.done(3, "service move web n1")?;
    expect_served_by(&site, 1)?;
    expect_words(&site.ip(1, "route get 10.88.0.3")?, &["via 10.77.0.254", "src 10.77.0.1 "])?;

    site.done(3, "service move web n2")?;
    expect_served_by(&site, 2)?;
    ensure!(routing(&site, 1)? == before[0], "{:#?}", routing(&site, 1));

    // A network manager removes what it does not know, and adds the node's address anew.
    site.done(3, "node drain n1")?;
    site.ip(2, "rule flush priority 32765")?;
    site.ip(2, "-4 address flush dev eth1")?;
    site.wait_for_list(3, "no interface is in the subnet of 10.78.0.200")?;
    site.expect_on(2, "10.78.0.200")?;
    site.ip(2, "address add 10.78.0.2/24 dev eth1")?;
    let is_own = |_: &_| Ok(site.ip(2, "route get 239.1.1.1 oif eth1")?.contains("src 10.78.0.2 "));
    site.cluster.wait_until("the address of the node is the source", SOON, is_own)?;
    expect_served_by(&site, 2)?;

    site.done(3, "node resume n1")?;
    site.wait_for_list(3, r#""standby":["n1"]"#)?;
    site.signal_keeper(2, Signal::KILL)?;
    expect_served_by(&site, 1)?;
    site.keepers[1] = site.keeper(2)?;
    site.wait_for_list(3, r#""standby":["n2"]"#)?;
    ensure!(routing(&site, 2)? == before[1], "{:#?}", routing(&site, 2));

    site.ip(1, "link set eth1 down")?;
    expect_served_by(&site, 2)
}
