//! Keeps further links open, and reports links and paths that fail.
//!
//! Interfaces and addresses may come and go, and links may be added to the configuration while the
//! daemon runs. So this task compares what is there with what is configured, again and again.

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
use tokio::time::sleep;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Names are resolved again after so many checks.
const RESOLVE_EVERY: u32 = 60;
type Addresses = BTreeMap<String, Vec<IpAddr>>;
/// The addresses from which the datagrams of members came last. A name may still mean an earlier
/// one.
type KnownAddresses = BTreeMap<NodeId, IpAddr>;

/// A link that is configured for this node.
#[derive(Clone, Debug)]
struct Observed {
    number: u8,
    /// This node's name on it.
    name: String,
    port: u16,
    /// The first address of the name.
    address: Option<IpAddr>,
    /// `None` without an interface that is up and has an address of the name.
    setup: Option<LinkSetup>,
}

/// What the engine is asked to set up.
#[derive(PartialEq)]
struct LinkPlan {
    links: Vec<LinkSetup>,
    /// Whether messages travel on one path instead of all.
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
        sleep(CHECK_INTERVAL).await;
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

/// Finds the interfaces of all further links, and the addresses of the other nodes there.
fn observe(
    config: &Config,
    own: NodeId,
    first: IpAddr,
    mut addresses: Addresses,
    members: &KnownAddresses,
) -> (Vec<Observed>, Addresses) {
    let names = config.nodes.iter().flat_map(|node| {
        [Some(node.host())].into_iter().chain(node.further_names.iter().map(Option::as_deref))
    });
    let unknown: Vec<&str> =
        names.flatten().filter(|name| !addresses.contains_key(*name)).collect();
    addresses.extend(addresses_of_all(&unknown));
    let of = |name: &str, own: IpAddr| peers::reachable(addresses.get(name)?, own);
    let interfaces = interfaces().unwrap_or_default();
    let usable = |interface: &&Interface| interface.up && interface.running;
    let mut links = Vec::new();
    for (at, link) in config.further_links.iter().enumerate() {
        let name_of = |id| config.node(id)?.further_names.get(at)?.as_deref();
        let Some(name) = name_of(own) else { continue };
        let here = addresses.get(name).map(Vec::as_slice).unwrap_or_default();
        let mut interfaces = interfaces.iter().filter(usable);
        let interface = interfaces.find(|interface| here.contains(&interface.address));
        let number = u8::try_from(at + 1).unwrap_or(u8::MAX);
        let setup = interface.map(|interface| {
            let others = config.nodes.iter().filter(|node| node.id != own);
            let peer = |node: &cman_config::NodeConfig| {
                let known = members.get(&node.id).copied();
                let on_first_link = known.or_else(|| of(node.host(), first))?;
                let here = of(name_of(node.id)?, interface.address)?;
                Some(PeerAddresses { on_first_link, here })
            };
            let config = UdpConfig {
                interface: interface.clone(),
                port: link.port,
                group: config.further_group(at, interface.address),
                ttl: link.multicast_ttl,
                dscp: config.dscp.unwrap_or(NETWORK_CONTROL),
            };
            LinkSetup { number, config, peers: others.filter_map(peer).collect() }
        });
        let address = here.first().copied();
        links.push(Observed { number, name: name.to_owned(), port: link.port, address, setup });
    }
    (links, addresses)
}

/// The addresses of all nodes on these links, by their addresses on the first one.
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

/// Reports links that came or went since the last check. `known`: the address on each link.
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
            let (link, up) = (*number, address.is_some());
            publish_link_event(
                context,
                LinkEvent { link, node: None, up, multicast_heard: false, text },
            );
        }
        let multicast = setup.as_ref().and_then(|setup| setup.config.group);
        let address = address.or(*configured).unwrap_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED));
        let (id, port, up) = (*number, *port, interface.is_some());
        // Its paths show that.
        let multicast_heard = false;
        statuses.push(LinkStatus { id, address, port, multicast, up, multicast_heard });
    }
    statuses
}

/// Reports links that stopped to carry multicasts, or carry them again. `known`: which do.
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

/// Reports paths that stopped to carry datagrams, or carry them again.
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
                // A member that answers on no link is the concern of failure detection.
                failed.insert(key);
            }
        }
    }
    for &(node, link) in before.symmetric_difference(failed) {
        let up = works.contains(&(node, link));
        if !up && before.contains(&(node, link)) {
            continue; // The node is no member any more.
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
    is_narrow.then(|| {
        let size = if *size_max == 0 { 1200 } else { *size_max };
        format!(
            "link {link} drops packets to it with more than {size} bytes; is the MTU of an \
             interface, switch or tunnel wrong?"
        )
    })
}
