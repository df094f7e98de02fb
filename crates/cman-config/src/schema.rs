//! All elements and attributes, and their treatment.
//!
//! One table, so that the reader, the messages about unknown names and the manual cannot disagree:
//! everything except [`Fate::Read`] has no effect, and is reported. A new name also needs a level:
//! see [`feature_level`](crate::feature_level).

use crate::service_settings;

/// The treatment of an element or attribute.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Fate {
    /// It is part of the configuration.
    Read,
    /// Older versions read it, cman does not. The text is the replacement.
    NoEffect(&'static str),
    /// This version does not support it. The text informs the author. Its content is not checked.
    NotUsedYet(&'static str),
    /// One of these values asks for what cman does anyway, and needs no words. Any other has that
    /// fate.
    Unless(&'static [&'static str], &'static Self),
}

impl Fate {
    /// The treatment for this value.
    pub(crate) fn with_value(self, value: &str) -> Self {
        match self {
            Self::Unless(usual, _) if usual.iter().any(|v| value.eq_ignore_ascii_case(v)) => {
                Self::Read
            }
            Self::Unless(_, &fate) => fate,
            fate => fate,
        }
    }
}

/// An element, its attributes and what it may contain.
#[derive(Debug)]
pub(crate) struct Element {
    pub(crate) name: &'static str,
    pub(crate) attributes: &'static [(&'static str, Fate)],
    /// Whether all other attributes are options of a fence agent.
    pub(crate) takes_options: bool,
    pub(crate) children: &'static [Child],
    /// Whether it may be given only once within its parent.
    pub(crate) once: bool,
}

/// An element within another one.
#[derive(Debug)]
pub(crate) enum Child {
    /// An element whose content is checked.
    Known(&'static Element),
    /// An element whose content is not checked, because of its own fate.
    Closed(&'static str, Fate),
}

impl Child {
    /// The name of the element.
    pub(crate) const fn name(&self) -> &'static str {
        match self {
            Self::Known(element) => element.name,
            Self::Closed(name, _) => name,
        }
    }
}

impl Element {
    /// The child element with this name.
    pub(crate) fn child(&self, name: &str) -> Option<&'static Child> {
        self.children.iter().find(|child| child.name() == name)
    }

    /// An attribute of this name, and what becomes of it.
    pub(crate) fn attribute(&self, name: &str) -> Option<(&'static str, Fate)> {
        self.attributes.iter().find(|(known, _)| *known == name).copied()
    }

    /// Whether an attribute of this name is part of the configuration.
    pub(crate) fn reads(&self, name: &str) -> bool {
        self.attribute(name).is_some_and(|(_, fate)| fate == Read)
    }
}

use Child::{Closed, Known};
use Fate::{NoEffect, NotUsedYet, Read, Unless};

/// What most elements have in common: no options, no elements within, at most once.
const PLAIN: Element =
    Element { name: "", attributes: &[], takes_options: false, children: &[], once: true };
const REPEATED: Element = Element { once: false, ..PLAIN };

const NO_LOCKS: Fate = NotUsedYet("locks are not managed by this version; it may stay in the file");
const NO_DAEMON: Fate = NoEffect("remove it; cman has no other daemon beneath it");
const NO_SERVICE: Fate = NoEffect("remove it; there is no such service");
const NEGOTIATED: Fate = NoEffect("remove it; nodes negotiate the version of their protocol");
const INTERFACE: Fate =
    NoEffect("remove it; the interface is the one with the address of the node's name");

/// The root.
pub(crate) static CLUSTER: Element = Element {
    name: "cluster",
    attributes: &[
        ("name", Read),
        ("config_version", Read),
        ("feature_level", Read),
        // Not in `totem`: scripts add that element to the file of a new cluster.
        ("tolerance", Read),
        ("alias", NoEffect("remove it; `name` is the only name of the cluster")),
    ],
    children: &[
        Known(&CMAN),
        Known(&TOTEM),
        Known(&CLUSTERNODES),
        Known(&FENCEDEVICES),
        Closed("aisexec", NO_DAEMON),
        Closed("amf", NO_SERVICE),
        Closed(
            "clvmd",
            NotUsedYet("it concerns the program clvmd, not this version; it may stay in the file"),
        ),
        Closed("dlm", NO_LOCKS),
        Closed("event", NO_SERVICE),
        Known(&FENCE_DAEMON),
        Known(&GUARD),
        Known(&SERVICES),
        Known(&WITNESS),
        Known(&MAINTENANCE),
        Known(&ALERT),
        Closed(
            "fence_xvmd",
            NotUsedYet("it concerns the program fence_xvmd, not this version; it may stay"),
        ),
        Closed(
            "gfs_controld",
            NotUsedYet("file systems are not managed by this version; it may stay in the file"),
        ),
        Closed("group", NoEffect("remove it; groups need no settings of their own")),
        Closed("gulm", NoEffect("remove it; the nodes themselves agree, without lock servers")),
        Closed(
            "logging",
            NotUsedYet("logging is configured when cmand is started; it may stay in the file"),
        ),
        Closed("quorumd", Read),
        Closed(
            "rm",
            NotUsedYet("it concerns rgmanager; cman runs what is in `<services>`. It may stay"),
        ),
        Closed(
            "service",
            NoEffect("remove it; an address or a unit for one node belongs in `<services>`"),
        ),
        Closed(
            "uidgid",
            NotUsedYet("only root may use the sockets of this version; it may stay in the file"),
        ),
    ],
    ..PLAIN
};

const OPERATOR: Fate =
    NotUsedYet("`cman node confirm-off NAME` says that a node is off; it may stay");

/// Which nodes are fenced automatically, and when.
static FENCE_DAEMON: Element = Element {
    name: "fence_daemon",
    attributes: &[
        ("automatic", Read),
        ("clean_start", Read),
        ("post_fail_delay", Read),
        ("post_join_delay", Read),
        ("override_path", OPERATOR),
        ("override_time", OPERATOR),
        (
            "skip_undefined",
            Unless(&["1"], &NotUsedYet("nodes without a fence method are never fenced")),
        ),
    ],
    ..PLAIN
};

/// What resets machines that have lost their quorum.
static GUARD: Element = Element {
    name: "guard",
    attributes: &[("programs", Read), ("stop_time", Read), ("timeout", Read), ("watchdog", Read)],
    ..PLAIN
};

/// The list of services.
static SERVICES: Element = Element { name: "services", children: &[Known(&SERVICE)], ..PLAIN };

/// What runs on one node at a time.
static SERVICE: Element = Element {
    name: "service",
    attributes: &SERVICE_ATTRIBUTES,
    children: &[Known(&ADDRESS), Known(&DRBD), Known(&MOUNT), Known(&UNIT), Known(&AGENT)],
    ..REPEATED
};

/// The name of a service, followed by its settings.
#[expect(clippy::indexing_slicing, reason = "a wrong index in a constant fails the build")]
const SERVICE_ATTRIBUTES: [(&str, Fate); 1 + service_settings::ALL.len()] = {
    let mut attributes = [("name", Read); 1 + service_settings::ALL.len()];
    let mut index = 0;
    while index < service_settings::ALL.len() {
        attributes[1 + index] = (service_settings::ALL[index].name, Read);
        index += 1;
    }
    attributes
};

static ADDRESS: Element =
    Element { name: "address", attributes: &[("ip", Read), ("interface", Read)], ..REPEATED };

static DRBD: Element = Element { name: "drbd", attributes: &[("resource", Read)], ..REPEATED };

static MOUNT: Element = Element {
    name: "mount",
    attributes: &[("device", Read), ("directory", Read), ("type", Read), ("options", Read)],
    ..REPEATED
};

static UNIT: Element = Element { name: "unit", attributes: &[("name", Read)], ..REPEATED };

static AGENT: Element = Element {
    name: "agent",
    attributes: &[("name", Read)],
    children: &[Known(&PARAM)],
    ..REPEATED
};

static PARAM: Element =
    Element { name: "param", attributes: &[("name", Read), ("value", Read)], ..REPEATED };

/// A planned outage, or work on a service.
static MAINTENANCE: Element = Element {
    name: "maintenance",
    attributes: &[
        ("token", Read),
        ("tolerance", Read),
        ("until", Read),
        ("services", Read),
        ("reason", Read),
    ],
    ..PLAIN
};

/// The command that reports failures.
static ALERT: Element = Element {
    name: "alert",
    attributes: &[("command", Read), ("delay", Read), ("repeat", Read)],
    ..PLAIN
};

/// The deciding vote on storage.
static WITNESS: Element = Element {
    name: "witness",
    attributes: &[
        ("credentials", Read),
        ("endpoint", Read),
        ("id", Read),
        ("ping", Read),
        ("poll", Read),
        ("slots", Read),
        ("trial", Read),
        ("url", Read),
    ],
    ..PLAIN
};

/// Settings of the whole cluster.
pub(crate) static CMAN: Element = Element {
    name: "cman",
    attributes: &[
        ("auto_tie_breaker", Read),
        ("auto_tie_breaker_node", Read),
        ("broadcast", Read),
        ("cluster_id", Read),
        ("encryption", Read),
        ("expected_votes", Read),
        ("expected_votes_tracking", Read),
        ("keyfile", Read),
        ("last_man_standing", Read),
        ("last_man_standing_window", Read),
        ("ip_dscp", Read),
        ("link_mode", Read),
        ("port", Read),
        ("quorum_dev_poll", Read),
        ("shutdown_timeout", Read),
        ("transport", Read),
        ("two_node", Read),
        ("wait_for_all", Read),
        (
            "allow_downscale",
            Unless(
                &["0"],
                &NoEffect("remove it; a node gives up its votes with `cman stop --remove`"),
            ),
        ),
        ("ccsd_poll", NoEffect("remove it; there is no ccsd")),
        (
            "debug_mask",
            Unless(&["0"], &NoEffect("remove it; logging is configured when cmand is started")),
        ),
        ("disable_openais", Unless(&["1"], &NO_DAEMON)),
        (
            "disallowed",
            Unless(
                &["1"],
                &NoEffect("remove it; nodes whose state cannot be merged are kept apart"),
            ),
        ),
        (
            "hash_cluster_id",
            Unless(&["no", "off"], &NoEffect("write the number itself: `cluster_id=\"...\"`")),
        ),
        ("max_queued", NoEffect("remove it; queues are bounded by the windows of the protocol")),
        ("nodename", NoEffect("start `cmand --name NODENAME`: the file is the same on every node")),
        ("upgrading", Unless(&["no", "off"], &NEGOTIATED)),
    ],
    children: &[
        Known(&MULTICAST),
        Known(&ALTMULTICAST),
        Closed(
            "config",
            NoEffect("write `<totem token=\"...\"/>`; the other times follow from the token"),
        ),
    ],
    ..PLAIN
};

/// The multicast address.
pub(crate) static MULTICAST: Element = Element {
    name: "multicast",
    attributes: &[("addr", Read), ("interface", INTERFACE), ("port", Read), ("ttl", Read)],
    ..PLAIN
};

/// The multicast address of the second link.
static ALTMULTICAST: Element = Element {
    name: "altmulticast",
    attributes: &[("addr", Read), ("port", Read), ("ttl", Read)],
    ..PLAIN
};

const SELF_TUNED: Fate =
    NoEffect("nothing is needed instead: times follow from `token`, and windows from the load");
const RINGS: Fate = NoEffect("nothing is needed instead: every path is probed all the time");
const ENCRYPTION: Fate =
    NoEffect("encryption is on, unless `<cman encryption=\"off\"/>` switches it off");

/// Times.
pub(crate) static TOTEM: Element = Element {
    name: "totem",
    attributes: &[
        ("token", Read),
        ("clear_node_high_bit", NoEffect("remove it; each `clusternode` has a `nodeid`")),
        ("cluster_name", NoEffect("write `<cluster name=\"...\">`")),
        ("consensus", SELF_TUNED),
        ("crypto_cipher", ENCRYPTION),
        ("crypto_hash", ENCRYPTION),
        ("crypto_type", ENCRYPTION),
        ("downcheck", SELF_TUNED),
        ("fail_recv_const", SELF_TUNED),
        ("fail_to_recv_const", SELF_TUNED),
        ("heartbeat_failures_allowed", SELF_TUNED),
        ("hold", SELF_TUNED),
        ("join", SELF_TUNED),
        ("keyfile", NoEffect("write `<cman keyfile=\"...\"/>`")),
        ("max_messages", SELF_TUNED),
        ("max_network_delay", SELF_TUNED),
        ("merge", SELF_TUNED),
        ("miss_count_const", SELF_TUNED),
        ("netmtu", SELF_TUNED),
        ("nodeid", NoEffect("write `<clusternode nodeid=\"...\"/>`")),
        ("rrp_autorecovery_timeout", RINGS),
        ("rrp_mode", Read),
        ("rrp_problem_count_mcast_threshold", RINGS),
        ("rrp_problem_count_threshold", RINGS),
        ("rrp_problem_count_timeout", RINGS),
        ("rrp_token_expired_timeout", RINGS),
        ("secauth", Unless(&["on", "1", "yes"], &ENCRYPTION)),
        ("send_join", SELF_TUNED),
        ("seqno_unchanged_const", SELF_TUNED),
        ("threads", SELF_TUNED),
        ("token_retransmit", SELF_TUNED),
        ("token_retransmits_before_loss_const", SELF_TUNED),
        ("transport", NoEffect("write `<cman transport=\"...\"/>`")),
        ("version", Unless(&["2"], &NEGOTIATED)),
        (
            "vsftype",
            Unless(&["none"], &NoEffect("remove it; `<cman expected_votes=\"...\"/>` decides")),
        ),
        ("window_size", SELF_TUNED),
    ],
    children: &[
        Closed(
            "interface",
            NoEffect("write `<cman port=\"...\"><multicast addr=\"...\"/></cman>` instead"),
        ),
        Closed(
            "member",
            NoEffect(
                "write `<cman transport=\"udpu\"/>`; it uses the addresses of the nodes' names",
            ),
        ),
    ],
    ..PLAIN
};

/// The list of nodes.
pub(crate) static CLUSTERNODES: Element = Element {
    name: "clusternodes",
    attributes: &[("highest_nodeid", Read)],
    children: &[Known(&CLUSTERNODE)],
    ..PLAIN
};

/// One node.
pub(crate) static CLUSTERNODE: Element = Element {
    name: "clusternode",
    attributes: &[
        ("name", Read),
        ("nodeid", Read),
        ("address", Read),
        ("votes", Read),
        ("votes_only", Read),
        ("drained", Read),
        ("ifname", INTERFACE),
        ("weight", NO_LOCKS),
    ],
    children: &[
        Known(&FENCE),
        Known(&UNFENCE),
        Known(&ALTNAME),
        Closed(
            "multicast",
            NotUsedYet("the address is taken from `<cman><multicast addr=\"...\"/></cman>`"),
        ),
    ],
    once: false,
    ..PLAIN
};

/// The name of a node on a further link.
static ALTNAME: Element = Element {
    name: "altname",
    attributes: &[("name", Read), ("port", Read), ("mcast", Read), ("ttl", Read)],
    once: false,
    ..PLAIN
};

/// How a node is fenced.
pub(crate) static FENCE: Element = Element { name: "fence", children: &[Known(&METHOD)], ..PLAIN };

/// One way to fence a node.
pub(crate) static METHOD: Element = Element {
    name: "method",
    attributes: &[("name", Read)],
    children: &[Known(&DEVICE)],
    once: false,
    ..PLAIN
};

/// The use of a fence device for one node.
pub(crate) static DEVICE: Element = Element {
    name: "device",
    attributes: &[("name", Read), ("action", Read), ("delay", Read), ("option", Read)],
    takes_options: true,
    once: false,
    ..PLAIN
};

/// The devices that give a node access again.
pub(crate) static UNFENCE: Element =
    Element { name: "unfence", children: &[Known(&DEVICE)], ..PLAIN };

/// The list of fence devices.
pub(crate) static FENCEDEVICES: Element =
    Element { name: "fencedevices", children: &[Known(&FENCEDEVICE)], ..PLAIN };

/// One fence device.
pub(crate) static FENCEDEVICE: Element = Element {
    name: "fencedevice",
    attributes: &[("name", Read), ("agent", Read)],
    takes_options: true,
    once: false,
    ..PLAIN
};

/// Every element whose content is checked.
pub(crate) static ELEMENTS: [&Element; 24] = [
    &CLUSTER,
    &CMAN,
    &MULTICAST,
    &TOTEM,
    &CLUSTERNODES,
    &CLUSTERNODE,
    &FENCE,
    &METHOD,
    &DEVICE,
    &UNFENCE,
    &FENCEDEVICES,
    &FENCEDEVICE,
    &FENCE_DAEMON,
    &GUARD,
    &SERVICES,
    &SERVICE,
    &WITNESS,
    &ADDRESS,
    &MOUNT,
    &UNIT,
    &AGENT,
    &PARAM,
    &MAINTENANCE,
    &ALERT,
];

#[cfg(test)]
mod tests {
    use super::*;

    /// Names with their fates, of an element's attributes and of the elements within it.
    fn names(element: &Element) -> Vec<(&'static str, Fate)> {
        let children = element.children.iter().map(|child| match child {
            Known(known) => (known.name, Read),
            Closed(name, fate) => (*name, *fate),
        });
        element.attributes.iter().copied().chain(children).collect()
    }

    #[test]
    fn the_manual_has_every_name_in_its_place() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/manual/cluster.conf.5.md");
        let manual = std::fs::read_to_string(path).unwrap();
        let (read, rest) = manual.split_once("## KNOWN, BUT NOT USED").unwrap();
        let (unused, rest) = rest.split_once("## WITHOUT EFFECT").unwrap();
        let (gone, _) = rest.split_once("## EXAMPLES").unwrap();
        for element in ELEMENTS {
            assert!(read.contains(&format!("\n### {}\n", element.name)), "{}", element.name);
            for (name, fate) in names(element) {
                let quoted = format!("`{name}`");
                let row = |chapter: &str| {
                    let of = format!("| `{}` |", element.name);
                    chapter.lines().any(|line| line.starts_with(&of) && line.contains(&quoted))
                };
                let fate = if let Unless(_, &fate) = fate { fate } else { fate };
                let found = match fate {
                    Unless(..) => false,
                    Read => {
                        let heads = [format!("\n**{name}**"), format!("\n### {name}\n")];
                        heads.iter().any(|head| read.contains(head))
                    }
                    NotUsedYet(_) => row(unused),
                    NoEffect(_) => row(gone),
                };
                assert!(found, "the manual lacks {name} of {}", element.name);
            }
        }
    }

    #[test]
    fn names_are_unique() {
        for element in ELEMENTS {
            let attributes = element.attributes.iter().map(|(name, _)| format!("@{name}"));
            let children = element.children.iter().map(|child| child.name().to_owned());
            let mut names: Vec<_> = attributes.chain(children).collect();
            names.sort_unstable();
            assert!(names.windows(2).all(|pair| pair[0] != pair[1]), "{names:?}");
        }
    }
}
