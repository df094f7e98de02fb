//! The schema of `cluster.conf`: all elements and attributes, and how cman treats them.
//!
//! Besides its own settings, cman knows many of the original cman of 2005 and of corosync. It
//! ignores these, and tells the author what to write instead. The messages about ignored and
//! unknown names, and a test of the manual, are derived from this schema.

use crate::{
    cluster_settings::{self as settings, Setting},
    service_settings,
};
use Child::{Checked, Unchecked};
use Treatment::{NoEffect, NotUsedYet, Read, SilentFor};

/// How cman treats an element or an attribute.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Treatment {
    /// It is a part of the configuration.
    Read,
    /// It is obsolete, and gets a warning. The text says what to write instead.
    NoEffect(&'static str),
    /// It is for a feature or program that this version lacks, and gets a note with this text.
    NotUsedYet(&'static str),
    /// It is ignored. These values ask for what cman does anyway, so they are accepted silently.
    /// Any other value gets the treatment in the second field.
    SilentFor(&'static [&'static str], &'static Self),
}

impl Treatment {
    /// Resolves [`Self::SilentFor`] for an attribute with this value. An accepted value gives
    /// [`Self::Read`], the treatment that causes no message.
    pub(crate) fn with_value(self, value: &str) -> Self {
        let Self::SilentFor(accepted, &otherwise) = self else { return self };
        let is_accepted = accepted.iter().any(|word| value.eq_ignore_ascii_case(word));
        if is_accepted { Self::Read } else { otherwise }
    }

    /// Whether the element or attribute is a part of the configuration.
    pub(crate) const fn is_read(self) -> bool {
        matches!(self, Self::Read)
    }
}

/// An element, with its attributes and the elements that it may contain.
#[derive(Debug)]
pub(crate) struct Element {
    pub(crate) name: &'static str,
    pub(crate) attributes: &'static [(&'static str, Treatment)],
    /// Whether all other attributes are options of a fence agent.
    pub(crate) takes_options: bool,
    pub(crate) children: &'static [Child],
    /// Whether it may be given only once within its parent.
    pub(crate) once: bool,
}

/// An element within another one.
#[derive(Debug)]
pub(crate) enum Child {
    /// An element whose attributes and children are checked against the schema.
    Checked(&'static Element),
    /// An element that is treated as a whole, whatever it contains.
    Unchecked(&'static str, Treatment),
}

impl Child {
    pub(crate) const fn name(&self) -> &'static str {
        match self {
            Self::Checked(element) => element.name,
            Self::Unchecked(name, _) => name,
        }
    }
}

impl Element {
    pub(crate) fn child(&self, name: &str) -> Option<&'static Child> {
        self.children.iter().find(|child| child.name() == name)
    }

    /// Returns the entry of the attribute with this name.
    pub(crate) fn attribute(&self, name: &str) -> Option<(&'static str, Treatment)> {
        self.attributes.iter().find(|(known, _)| *known == name).copied()
    }

    /// Whether an attribute of this name is part of the configuration.
    pub(crate) fn reads(&self, name: &str) -> bool {
        self.attribute(name).is_some_and(|(_, treatment)| treatment.is_read())
    }
}

/// Returns the entry of an attribute whose name `cluster_settings` declares.
const fn entry<T>(setting: &Setting<T>) -> (&'static str, Treatment) {
    (setting.name, Read)
}

/// The defaults for an element: it is empty, and may be given once.
const PLAIN: Element =
    Element { name: "", attributes: &[], takes_options: false, children: &[], once: true };
const REPEATED: Element = Element { once: false, ..PLAIN };

// The advice that several names share.
const NO_LOCKS: Treatment =
    NotUsedYet("locks are not managed by this version; it may stay in the file");
const NO_DAEMON: Treatment = NoEffect("remove it; cman has no other daemon beneath it");
const NO_SERVICE: Treatment = NoEffect("remove it; there is no such service");
const NEGOTIATED: Treatment = NoEffect("remove it; nodes negotiate the version of their protocol");
const INTERFACE: Treatment =
    NoEffect("remove it; the interface is the one with the address of the node's name");

/// The root.
pub(crate) static CLUSTER: Element = Element {
    name: "cluster",
    attributes: &[
        ("name", Read),
        ("config_version", Read),
        ("feature_level", Read),
        // The tolerance is not an attribute of `totem`, because scripts add that element to the
        // file of a new cluster, and would then get it twice.
        entry(&settings::TOLERANCE),
        ("alias", NoEffect("remove it; `name` is the only name of the cluster")),
    ],
    children: &[
        Checked(&CMAN),
        Checked(&TOTEM),
        Checked(&CLUSTERNODES),
        Checked(&FENCEDEVICES),
        Unchecked("aisexec", NO_DAEMON),
        Unchecked("amf", NO_SERVICE),
        Unchecked(
            "clvmd",
            NotUsedYet("it concerns the program clvmd, not this version; it may stay in the file"),
        ),
        Unchecked("dlm", NO_LOCKS),
        Unchecked("event", NO_SERVICE),
        Checked(&FENCE_DAEMON),
        Checked(&GUARD),
        Checked(&SERVICES),
        Checked(&WITNESS),
        Checked(&MAINTENANCE),
        Checked(&ALERT),
        Unchecked(
            "fence_xvmd",
            NotUsedYet("it concerns the program fence_xvmd, not this version; it may stay"),
        ),
        Unchecked(
            "gfs_controld",
            NotUsedYet("file systems are not managed by this version; it may stay in the file"),
        ),
        Unchecked("group", NoEffect("remove it; groups need no settings of their own")),
        Unchecked("gulm", NoEffect("remove it; the nodes themselves agree, without lock servers")),
        Unchecked(
            "logging",
            NotUsedYet("logging is configured when cmand is started; it may stay in the file"),
        ),
        Unchecked("quorumd", Read),
        Unchecked(
            "rm",
            NotUsedYet("it concerns rgmanager; cman runs what is in `<services>`. It may stay"),
        ),
        Unchecked(
            "service",
            NoEffect("remove it; an address or a unit for one node belongs in `<services>`"),
        ),
        Unchecked(
            "uidgid",
            NotUsedYet("only root may use the sockets of this version; it may stay in the file"),
        ),
    ],
    ..PLAIN
};

const OPERATOR: Treatment =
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
            SilentFor(&["1"], &NotUsedYet("nodes without a fence method are never fenced")),
        ),
    ],
    ..PLAIN
};

static GUARD: Element = Element {
    name: "guard",
    attributes: &[
        ("programs", Read),
        (crate::guard::RISK_DATA_LOSS, Read),
        entry(&settings::GUARD_STOP_TIME),
        entry(&settings::GUARD_TIMEOUT),
        ("watchdog", Read),
    ],
    ..PLAIN
};

static SERVICES: Element = Element { name: "services", children: &[Checked(&SERVICE)], ..PLAIN };

static SERVICE: Element = Element {
    name: "service",
    attributes: &SERVICE_ATTRIBUTES,
    children: &[
        Checked(&ADDRESS),
        Checked(&DRBD),
        Checked(&MOUNT),
        Checked(&UNIT),
        Checked(&AGENT),
        Checked(&POSTGRESQL),
    ],
    ..REPEATED
};

/// The name of a service, followed by its settings.
#[expect(clippy::indexing_slicing, reason = "a wrong index in a constant fails the build")]
const SERVICE_ATTRIBUTES: [(&str, Treatment); 1 + service_settings::ALL.len()] = {
    let mut attributes = [("name", Read); 1 + service_settings::ALL.len()];
    let mut index = 0;
    while index < service_settings::ALL.len() {
        let setting = service_settings::ALL[index];
        attributes[1 + index] = (setting.name, Read);
        index += 1;
    }
    attributes
};

static ADDRESS: Element =
    Element { name: "address", attributes: &[("ip", Read), ("interface", Read)], ..REPEATED };

static DRBD: Element = Element { name: "drbd", attributes: &[("resource", Read)], ..REPEATED };

static POSTGRESQL: Element =
    Element { name: "postgresql", attributes: &[("instance", Read)], ..REPEATED };

static MOUNT: Element = Element {
    name: "mount",
    attributes: &[("device", Read), ("directory", Read), ("type", Read), ("options", Read)],
    ..REPEATED
};

static UNIT: Element = Element { name: "unit", attributes: &[("name", Read)], ..REPEATED };

static AGENT: Element = Element {
    name: "agent",
    attributes: &[("name", Read)],
    children: &[Checked(&PARAM)],
    ..REPEATED
};

static PARAM: Element =
    Element { name: "param", attributes: &[("name", Read), ("value", Read)], ..REPEATED };

/// A planned outage, or work on a service.
static MAINTENANCE: Element = Element {
    name: "maintenance",
    attributes: &[
        entry(&settings::MAINTENANCE_TOKEN),
        entry(&settings::MAINTENANCE_TOLERANCE),
        ("until", Read),
        ("services", Read),
        ("reason", Read),
    ],
    ..PLAIN
};

/// The command that reports failures.
static ALERT: Element = Element {
    name: "alert",
    attributes: &[("command", Read), entry(&settings::ALERT_DELAY), entry(&settings::ALERT_REPEAT)],
    ..PLAIN
};

/// The tie-breaker on shared storage.
static WITNESS: Element = Element {
    name: "witness",
    attributes: &[
        ("credentials", Read),
        ("endpoint", Read),
        ("id", Read),
        ("ping", Read),
        entry(&settings::WITNESS_POLL),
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
        entry(&settings::EXPECTED_VOTES),
        ("expected_votes_tracking", Read),
        ("keyfile", Read),
        ("last_man_standing", Read),
        entry(&settings::LAST_MAN_STANDING_WINDOW),
        entry(&settings::DSCP),
        ("link_mode", Read),
        entry(&settings::PORT),
        ("quorum_dev_poll", Read),
        entry(&settings::SHUTDOWN_TIMEOUT),
        ("transport", Read),
        ("two_node", Read),
        ("wait_for_all", Read),
        (
            "allow_downscale",
            SilentFor(
                &["0"],
                &NoEffect("remove it; a node gives up its votes with `cman stop --remove`"),
            ),
        ),
        ("ccsd_poll", NoEffect("remove it; there is no ccsd")),
        (
            "debug_mask",
            SilentFor(&["0"], &NoEffect("remove it; logging is configured when cmand is started")),
        ),
        ("disable_openais", SilentFor(&["1"], &NO_DAEMON)),
        (
            "disallowed",
            SilentFor(
                &["1"],
                &NoEffect("remove it; nodes whose state cannot be merged are kept apart"),
            ),
        ),
        (
            "hash_cluster_id",
            SilentFor(&["no", "off"], &NoEffect("write the number itself: `cluster_id=\"...\"`")),
        ),
        ("max_queued", NoEffect("remove it; queues are bounded by the windows of the protocol")),
        ("nodename", NoEffect("start `cmand --name NODENAME`: the file is the same on every node")),
        ("upgrading", SilentFor(&["no", "off"], &NEGOTIATED)),
    ],
    children: &[
        Checked(&MULTICAST),
        Checked(&ALTMULTICAST),
        Unchecked(
            "config",
            NoEffect("write `<totem token=\"...\"/>`; the other times follow from the token"),
        ),
    ],
    ..PLAIN
};

pub(crate) static MULTICAST: Element = Element {
    name: "multicast",
    attributes: &[
        ("addr", Read),
        ("interface", INTERFACE),
        entry(&settings::PORT),
        entry(&settings::MULTICAST_TTL),
    ],
    ..PLAIN
};

/// The multicast address of the second link.
static ALTMULTICAST: Element = Element {
    name: "altmulticast",
    attributes: &[("addr", Read), entry(&settings::PORT), ("ttl", Read)],
    ..PLAIN
};

const SELF_TUNED: Treatment =
    NoEffect("nothing is needed instead: times follow from `token`, and windows from the load");
const RINGS: Treatment = NoEffect("nothing is needed instead: every path is probed all the time");
const ENCRYPTION: Treatment =
    NoEffect("encryption is on, unless `<cman encryption=\"off\"/>` switches it off");

/// The settings of corosync's protocol, of which only `token` and `rrp_mode` still have a meaning.
pub(crate) static TOTEM: Element = Element {
    name: "totem",
    attributes: &[
        entry(&settings::TOKEN),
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
        ("secauth", SilentFor(&["on", "1", "yes"], &ENCRYPTION)),
        ("send_join", SELF_TUNED),
        ("seqno_unchanged_const", SELF_TUNED),
        ("threads", SELF_TUNED),
        ("token_retransmit", SELF_TUNED),
        ("token_retransmits_before_loss_const", SELF_TUNED),
        ("transport", NoEffect("write `<cman transport=\"...\"/>`")),
        ("version", SilentFor(&["2"], &NEGOTIATED)),
        (
            "vsftype",
            SilentFor(&["none"], &NoEffect("remove it; `<cman expected_votes=\"...\"/>` decides")),
        ),
        ("window_size", SELF_TUNED),
    ],
    children: &[
        Unchecked(
            "interface",
            NoEffect("write `<cman port=\"...\"><multicast addr=\"...\"/></cman>` instead"),
        ),
        Unchecked(
            "member",
            NoEffect(
                "write `<cman transport=\"udpu\"/>`; it uses the addresses of the nodes' names",
            ),
        ),
    ],
    ..PLAIN
};

pub(crate) static CLUSTERNODES: Element = Element {
    name: "clusternodes",
    attributes: &[("highest_nodeid", Read)],
    children: &[Checked(&CLUSTERNODE)],
    ..PLAIN
};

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
        Checked(&FENCE),
        Checked(&UNFENCE),
        Checked(&ALTNAME),
        Unchecked(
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
    attributes: &[("name", Read), entry(&settings::PORT), ("mcast", Read), ("ttl", Read)],
    once: false,
    ..PLAIN
};

/// How a node is fenced.
pub(crate) static FENCE: Element =
    Element { name: "fence", children: &[Checked(&METHOD)], ..PLAIN };

/// One method of fencing a node.
pub(crate) static METHOD: Element = Element {
    name: "method",
    attributes: &[("name", Read)],
    children: &[Checked(&DEVICE)],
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
    Element { name: "unfence", children: &[Checked(&DEVICE)], ..PLAIN };

pub(crate) static FENCEDEVICES: Element =
    Element { name: "fencedevices", children: &[Checked(&FENCEDEVICE)], ..PLAIN };

pub(crate) static FENCEDEVICE: Element = Element {
    name: "fencedevice",
    attributes: &[("name", Read), ("agent", Read)],
    takes_options: true,
    once: false,
    ..PLAIN
};

/// The elements that are searched for a name that stands in the wrong place.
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

    /// The paths of all settings within an element that have an effect.
    fn paths_of_settings(prefix: &str, element: &Element) -> Vec<String> {
        let attributes = element.attributes.iter().filter(|(_, treatment)| treatment.is_read());
        let mut paths: Vec<_> = attributes.map(|(name, _)| format!("{prefix}@{name}")).collect();
        for child in element.children {
            let path = format!("{prefix}{}", child.name());
            match child {
                Checked(known) => paths.extend(paths_of_settings(&format!("{path}/"), known)),
                Unchecked(_, Read) => {}
                Unchecked(..) => continue,
            }
            paths.push(path);
        }
        paths
    }

    /// Each release has stored a list of the settings that it added. A stored file may have any of
    /// them, so all must keep their effect. A new setting needs a new list.
    #[test]
    fn the_settings_are_those_that_the_releases_have_stored() {
        let stored = concat!(
            include_str!("../../../testing/releases/0.2.0/settings.txt"),
            include_str!("../../../testing/releases/0.4.0/settings.txt"),
            include_str!("../../../testing/releases/0.5.0/settings.txt"),
            include_str!("../../../testing/releases/0.6.0/settings.txt"),
            include_str!("../../../testing/releases/0.8.0/settings.txt"),
        );
        let mut stored: Vec<_> = stored.lines().filter(|line| !line.starts_with('#')).collect();
        stored.sort_unstable();
        stored.dedup();

        let mut read = paths_of_settings("", &CLUSTER);
        read.sort_unstable();
        assert_eq!(read, stored);
    }

    /// Names with their treatments, of an element's attributes and of the elements within it.
    fn names(element: &Element) -> Vec<(&'static str, Treatment)> {
        let children = element.children.iter().map(|child| match child {
            Checked(known) => (known.name, Read),
            Unchecked(name, treatment) => (*name, *treatment),
        });
        element.attributes.iter().copied().chain(children).collect()
    }

    #[test]
    fn the_manual_has_every_name_in_its_place() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/manual/cluster.conf.5.md");
        let manual = std::fs::read_to_string(path).unwrap();

        // The manual has one chapter for each treatment.
        let (read, rest) = manual.split_once("## KNOWN, BUT NOT USED").unwrap();
        let (unused, rest) = rest.split_once("## WITHOUT EFFECT").unwrap();
        let (without_effect, _) = rest.split_once("## EXAMPLES").unwrap();

        for element in ELEMENTS {
            assert!(read.contains(&format!("\n### {}\n", element.name)), "{}", element.name);
            for (name, treatment) in names(element) {
                let quoted = format!("`{name}`");
                let row = |chapter: &str| {
                    let of = format!("| `{}` |", element.name);
                    chapter.lines().any(|line| line.starts_with(&of) && line.contains(&quoted))
                };
                let treatment =
                    if let SilentFor(_, &treatment) = treatment { treatment } else { treatment };
                let found = match treatment {
                    SilentFor(..) => false,
                    Read => {
                        let heads = [format!("\n**{name}**"), format!("\n### {name}\n")];
                        heads.iter().any(|head| read.contains(head))
                    }
                    NotUsedYet(_) => row(unused),
                    NoEffect(_) => row(without_effect),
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
