//! Keeps the further links open, and reports links and paths that fail.
//!
//! A cluster may use several networks, called *links*. The first link is opened at the start. The
//! others, the *further links*, are optional. A *path* is the connection to one member over one
//! link.
//!
//! Interfaces and addresses may come and go, and links may be added to the configuration while the
//! daemon runs. So this task compares the machine's interfaces with the configuration every second,
//! and asks the *engine*, the thread that owns the sockets, to open the links that are usable.

use crate::ticks::tick;
use crate::{
    blocking::in_thread,
    client_thread::monitor::publish_link_event,
    context::Context,
    engine::{
        EngineCommand, Snapshot,
        further_links::{LinkSetup, PeerAddresses},
        peers,
    },
    health::{FurtherLinkReport, link_down, multicast_by_link},
};
use cman_config::{Config, LinkMode};
use cman_io::{
    interface::{Interface, interfaces},
    resolve::addresses_of_all,
    udp::{NETWORK_CONTROL, UdpConfig},
};
use cman_ipc::{
    event::LinkEvent,
    sentences::LinkState,
    status::{LinkStatus, PathTrouble},
};
use cman_node::{PathStatus, Status};
use cman_types::NodeId;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv4Addr},
    sync::Arc,
    time::Duration,
};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Names are resolved again after so many checks.
const RESOLVE_EVERY: u32 = 60;
/// The search for the largest datagram that passes on a path begins at this size, in bytes.
const FIRST_PROBE_SIZE: u16 = 1200;

/// The addresses of each host name.
type Addresses = BTreeMap<String, Vec<IpAddr>>;
/// The address from which each member's datagrams last came. It is preferred to the member's name,
/// which may still resolve to an earlier address.
type KnownAddresses = BTreeMap<NodeId, IpAddr>;

/// A link that is configured for this node.
#[derive(Clone, Debug)]
struct Observed {
    number: u8,
    /// This node's host name on the link.
    name: String,
    port: u16,
    /// The first address of the name.
    address: Option<IpAddr>,
    /// `None` if no interface that is up has an address of that name.
    setup: Option<LinkSetup>,
}

/// What the engine is asked to set up.
#[derive(PartialEq)]
struct LinkPlan {
    links: Vec<LinkSetup>,
    /// Whether each message travels over only one of the links, instead of over all of them.
    passive: bool,
}

/// Looks for the links, and remembers the addresses that it needs for that.
#[derive(Default)]
struct LinkFinder {
    /// The number of checks so far.
    checks: u32,
    /// The names that were resolved since this cache was last cleared.
    resolved: Addresses,
    members: KnownAddresses,
}

/// Has the engine open the links, and remembers how that went.
#[derive(Default)]
struct LinkOpener {
    /// The last plan, if the engine has opened all its links. Otherwise the next check tries again.
    in_force: Option<LinkPlan>,
    /// The problems of the last attempt, which are in the log already.
    problems: Vec<String>,
}

/// What clients have been told, so that only changes cause events.
#[derive(Default)]
struct Reported {
    /// This node's address on each link; `None` while the link is down.
    addresses: BTreeMap<u8, Option<IpAddr>>,
    /// Whether each link carries multicasts.
    multicast: BTreeMap<u8, bool>,
    /// The members that are unreachable on a link, with the number of that link.
    failed_paths: BTreeSet<(NodeId, u8)>,
}

/// Runs until it is aborted.
pub(super) async fn run(context: Arc<Context>) {
    let mut finder = LinkFinder::default();
    let mut opener = LinkOpener::default();
    let mut reported = Reported::default();
    loop {
        tick(CHECK_INTERVAL).await;
        let config = context.configuration.config();
        let passive = config.link_mode == LinkMode::Passive;
        // With a single link, there is nothing to watch once the engine knows that.
        if config.further_links.is_empty() && opener.has_applied(&LinkPlan::empty(passive)) {
            continue;
        }

        let mut links = finder.find(&context, config).await;
        let setups = links.iter().filter_map(|link| link.setup.clone()).collect();
        let plan = LinkPlan { links: setups, passive };
        let addresses = addresses_on(&plan.links, context.startup.interface.address);
        // A request fails only if the engine is busy or is ending. The next check tries again.
        if !opener.has_applied(&plan) {
            let Some(open) = opener.apply(&context, plan).await else { continue };
            // A link that has an interface but could not be opened is reported as down.
            for link in &mut links {
                link.setup.take_if(|setup| !open.contains(&setup.number));
            }
        }
        let links = report_links(&context, &links, &mut reported.addresses);

        let Ok(Snapshot { status, .. }) = context.engine.status().await else { continue };
        finder.remember_members(&status);
        report_multicast(&context, &status, &mut reported.multicast);
        let failed_paths = report_paths(&context, &status, &mut reported.failed_paths);
        context.health.further_links.set(FurtherLinkReport { links, failed_paths, addresses });
        // Programs written for corosync read the members' addresses from the *key map*.
        context.key_map.on_links(|first| context.health.further_links.addresses_of(first));
    }
}

impl LinkPlan {
    const fn empty(passive: bool) -> Self {
        Self { links: Vec::new(), passive }
    }
}

impl LinkFinder {
    /// The further links of this node as they are now.
    async fn find(&mut self, context: &Context, config: Arc<Config>) -> Vec<Observed> {
        if self.checks.is_multiple_of(RESOLVE_EVERY) {
            self.resolved.clear();
        }
        self.checks += 1;

        let own = context.startup.own_node.id;
        let first = context.startup.interface.address;
        let cached = std::mem::take(&mut self.resolved);
        let members = self.members.clone();
        // Resolving a name can block for seconds, and this thread also serves the clients.
        let (links, resolved) =
            in_thread(move || observe(&config, own, first, cached, &members)).await;
        self.resolved = resolved;
        links
    }

    fn remember_members(&mut self, status: &Status) {
        for node in status.nodes.iter().filter(|node| node.member.is_some()) {
            if let Some(address) = node.address {
                self.members.insert(node.id, address.ip());
            }
        }
    }
}

impl LinkOpener {
    fn has_applied(&self, plan: &LinkPlan) -> bool {
        self.in_force.as_ref() == Some(plan)
    }

    /// Returns the numbers of the links that are open now, or `None` if the engine does not answer.
    async fn apply(&mut self, context: &Context, plan: LinkPlan) -> Option<Vec<u8>> {
        let command = |answer| EngineCommand::SetLinks {
            links: plan.links.clone(),
            passive: plan.passive,
            answer,
        };
        let (open, problems) = context.engine.request(command).await.ok()?;
        for problem in problems.iter().filter(|problem| !self.problems.contains(problem)) {
            tracing::warn!("network: {problem}");
        }
        self.problems = problems;

        // A link may fail to open only for a moment. For example, a new IPv6 address cannot be used
        // for a second or two, while the kernel checks that it is unique.
        let is_complete = plan.links.iter().all(|link| open.contains(&link.number));
        self.in_force = is_complete.then_some(plan);
        Some(open)
    }
}

/// Finds the interfaces of all further links, and the addresses of the other nodes there. `first`
/// is this node's address on the first link. `addresses` is the cache of resolved names, which is
/// returned with the new ones added.
fn observe(
    config: &Config,
    own: NodeId,
    first: IpAddr,
    mut addresses: Addresses,
    members: &KnownAddresses,
) -> (Vec<Observed>, Addresses) {
    resolve_missing_names(config, &mut addresses);
    let reachable_address = |name: &str, from: IpAddr| peers::reachable(addresses.get(name)?, from);
    let interfaces = interfaces().unwrap_or_default();

    let mut links = Vec::new();
    for (index, link) in config.further_links.iter().enumerate() {
        let name_on_link = |id| config.node(id)?.further_names.get(index)?.as_deref();
        let Some(name) = name_on_link(own) else { continue };
        let own_addresses = addresses.get(name).map(Vec::as_slice).unwrap_or_default();
        let interface = interfaces.iter().find(|interface| {
            interface.up && interface.running && own_addresses.contains(&interface.address)
        });

        // The first link has the number 0.
        let number = u8::try_from(index + 1).unwrap_or(u8::MAX);
        let setup = interface.map(|interface| {
            let others = config.nodes.iter().filter(|node| node.id != own);
            // The engine knows each other node by its address on the first link, so that address is
            // paired with the one on this link.
            let peer_addresses = |node: &cman_config::NodeConfig| {
                let known = members.get(&node.id).copied();
                let on_first_link = known.or_else(|| reachable_address(node.host(), first))?;
                let here = reachable_address(name_on_link(node.id)?, interface.address)?;
                Some(PeerAddresses { on_first_link, here })
            };
            let config = UdpConfig {
                interface: interface.clone(),
                port: link.port,
                group: config.further_group(index, interface.address),
                ttl: link.multicast_ttl,
                dscp: config.dscp.unwrap_or(NETWORK_CONTROL),
            };
            LinkSetup { number, config, peers: others.filter_map(peer_addresses).collect() }
        });

        let address = own_addresses.first().copied();
        links.push(Observed { number, name: name.to_owned(), port: link.port, address, setup });
    }
    (links, addresses)
}

/// Resolves the names of all nodes on all links, unless `addresses` has them already.
fn resolve_missing_names(config: &Config, addresses: &mut Addresses) {
    let names = config.nodes.iter().flat_map(|node| {
        [Some(node.host())].into_iter().chain(node.further_names.iter().map(Option::as_deref))
    });
    let unknown: Vec<&str> =
        names.flatten().filter(|name| !addresses.contains_key(*name)).collect();
    addresses.extend(addresses_of_all(&unknown));
}

/// Maps each node's address on the first link to its addresses on `links`.
fn addresses_on(links: &[LinkSetup], first: IpAddr) -> BTreeMap<IpAddr, Vec<IpAddr>> {
    let mut addresses: BTreeMap<IpAddr, Vec<IpAddr>> = BTreeMap::new();
    for LinkSetup { config, peers, .. } in links {
        let own = PeerAddresses { on_first_link: first, here: config.interface.address };
        for PeerAddresses { on_first_link, here } in peers.iter().chain([&own]) {
            addresses.entry(*on_first_link).or_default().push(*here);
        }
    }
    addresses
}

/// Reports links that went up or down since the last check, and returns the status of all. `known`
/// has the address that was last reported for each link.
fn report_links(
    context: &Context,
    links: &[Observed],
    known: &mut BTreeMap<u8, Option<IpAddr>>,
) -> Vec<LinkStatus> {
    let mut statuses = Vec::new();
    known.retain(|number, _| links.iter().any(|link| link.number == *number));
    for Observed { number, name, port, address: configured, setup } in links {
        let interface = setup.as_ref().map(|setup| &setup.config.interface);
        let address = interface.map(|interface| interface.address);
        let before = known.insert(*number, address);
        if before != Some(address) {
            let state = LinkState { link: *number, is_up: interface.is_some() };
            let text = match interface {
                Some(Interface { name, address, .. }) => {
                    format!("{state}: {address} on {name}")
                }
                None if configured.is_none() => {
                    format!("{state}: the name {name} has no address")
                }
                None => link_down(*number, format_args!("of {name}")),
            };
            let up = address.is_some();
            publish_link_event(
                context,
                LinkEvent { link: *number, node: None, up, multicast_heard: false, text },
            );
        }

        statuses.push(LinkStatus {
            id: *number,
            address: address.or(*configured).unwrap_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED)),
            port: *port,
            multicast: setup.as_ref().and_then(|setup| setup.config.group),
            up: interface.is_some(),
            // Only the paths of the link show whether multicast works.
            multicast_heard: false,
        });
    }
    statuses
}

/// Reports links on which multicast has failed or works again. `known` has the last state of each
/// link. Multicast is assumed to have worked on a new link, so that only a failure is reported.
fn report_multicast(context: &Context, status: &Status, known: &mut BTreeMap<u8, bool>) {
    let paths = status.nodes.iter().flat_map(|node| &node.paths);
    for (link, carries) in multicast_by_link(paths.filter(|path| path.works)) {
        if known.insert(link, carries).unwrap_or(true) == carries {
            continue;
        }
        let text = if carries {
            format!("multicast works again on link {link}")
        } else {
            format!(
                "multicast does not work on link {link}, so it uses unicast; {}",
                cman_node::MULTICAST_ADVICE
            )
        };
        publish_link_event(
            context,
            LinkEvent { link, node: None, up: true, multicast_heard: carries, text },
        );
    }
}

/// Reports paths that have failed or work again, and updates `failed`. Returns the problems of all
/// paths that have failed or work badly.
fn report_paths(
    context: &Context,
    status: &Status,
    failed: &mut BTreeSet<(NodeId, u8)>,
) -> Vec<PathTrouble> {
    let before = std::mem::take(failed);
    let mut works = BTreeSet::new();
    for node in &status.nodes {
        let any_works = node.paths.iter().any(|path| path.works);
        for path in &node.paths {
            let key = (node.id, path.link);
            if path.works {
                works.insert(key);
            } else if path.is_down() && (any_works || before.contains(&key)) {
                // A new failure counts only if another path works. Otherwise the member itself may
                // be dead, which is reported elsewhere. A path that had failed before stays failed.
                failed.insert(key);
            }
        }
    }

    for &(node, link) in before.symmetric_difference(failed) {
        let up = works.contains(&(node, link));
        if !up && before.contains(&(node, link)) {
            continue; // The path is gone rather than repaired, usually because the node has left.
        }
        let config = context.configuration.config();
        let name = config.node(node).map_or_else(|| node.to_string(), |node| node.name.clone());
        let text = if up {
            format!("{name} is reachable on link {link} again")
        } else {
            format!("{name} is no longer reachable on link {link}; using another link")
        };
        tracing::info!("network: {text}");
        publish_link_event(
            context,
            LinkEvent { link, node: Some(node), up, multicast_heard: false, text },
        );
    }

    let trouble = |&(node, link): &(NodeId, u8)| {
        let text = format!("it is unreachable on link {link}");
        PathTrouble { node, text }
    };
    let poor = status.nodes.iter().flat_map(|node| {
        let texts = node.paths.iter().filter_map(poor_path);
        texts.map(|text| PathTrouble { node: node.id, text })
    });
    failed.iter().map(trouble).chain(poor).collect()
}

/// The problem of a path that works badly.
fn poor_path(path: &PathStatus) -> Option<String> {
    let PathStatus { link, works, loss_percent, size_max, is_lossy, is_narrow, .. } = path;
    if !works {
        return None;
    }
    if *is_lossy {
        return Some(format!("link {link} loses {loss_percent} % of the datagrams to it"));
    }
    // A *narrow* path loses large datagrams. `size_max` is 0 if no size is known to pass.
    is_narrow.then(|| {
        let size = if *size_max == 0 { FIRST_PROBE_SIZE } else { *size_max };
        format!(
            "link {link} drops packets to it with more than {size} bytes; is the MTU of an \
             interface, switch or tunnel wrong?"
        )
    })
}
