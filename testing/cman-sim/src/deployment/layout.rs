//! Draws a random `cluster.conf`.
//!
//! The table [`SIMULATED`] lists the combinations of cluster size, fencing and *arbiter* that are
//! to be simulated. The arbiter is whatever decides an even split, such as a *witness* (a vote on
//! shared storage) or a preferred node. A [`Layout`] is one such combination, from which the text
//! of the file is generated.

use cman_config::{
    Diagnostics, GuardConfig,
    combinations::{Arbiter, FenceKind, SIMULATED},
};
use cman_types::{NodeId, Prng};
use core::time::Duration;

use crate::cluster::{Cluster, address};

/// The token timeouts to draw from. A value that is repeated is drawn more often.
pub(super) const TOKENS_MS: [u64; 6] = [600, 1000, 1800, 1800, 1800, 4000];
/// The polling periods of the witness to draw from.
pub(super) const POLLS_MS: [u64; 4] = [500, 1000, 1000, 3000];
/// A cluster size that suits the arbiter is drawn with the weight `SIZE_WEIGHT / size`.
const SIZE_WEIGHT: usize = 24;

/// The times in a `cluster.conf`.
#[derive(Clone, Copy, Debug)]
struct Times {
    token_ms: u64,
    poll_ms: u64,
    /// `post_fail_delay`: the wait before a failed node is fenced, in seconds.
    fail_delay: u64,
    /// `post_join_delay`: the wait after a join before absent nodes are fenced, in seconds.
    join_delay: u64,
}

impl Times {
    const DEFAULT: Self = Self { token_ms: 1800, poll_ms: 1000, fail_delay: 0, join_delay: 6 };

    fn draw(prng: &mut Prng) -> Self {
        Self {
            token_ms: one_of(prng, &TOKENS_MS),
            poll_ms: one_of(prng, &POLLS_MS),
            fail_delay: one_of(prng, &[0, 0, 0, 3, 10]),
            join_delay: one_of(prng, &[6, 15, 180]),
        }
    }
}

/// Draws the tolerance, which is the longest interruption that the cluster must ride out: not set,
/// 5 s, or between 1 s and 8 s.
pub(super) fn draw_tolerance_ms(prng: &mut Prng) -> Option<u64> {
    match prng.below(4) {
        0 => None,
        1 => Some(5000),
        _ => Some(1000 + prng.below(7000)),
    }
}

/// One combination of the table.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Layout {
    pub(crate) nodes: usize,
    pub(crate) arbiter: Arbiter,
    pub(crate) fencing: FenceKind,
    /// Whether a witness has its log on a shared disk.
    pub(crate) has_disk: bool,
    /// Whether the first service has its data on a DRBD resource of the first two hosts.
    pub(crate) has_drbd: bool,
    /// Whether the first service is a PostgreSQL that the first two hosts replicate.
    pub(crate) has_postgresql: bool,
    /// Whether the timeouts are the default ones. Otherwise they are drawn.
    pub(crate) has_default_times: bool,
    /// The tolerance, unless it is drawn together with the other times.
    pub(crate) tolerance_ms: Option<u64>,
}

/// The element for the *guard*, the program that lets the watchdog reset a node without quorum. It
/// is as `cman fence watchdog` writes it, with a timeout that fits the tolerance.
fn guard_element(tolerance_ms: Option<u64>) -> String {
    let timeout = GuardConfig::timeout_for(Duration::from_millis(tolerance_ms.unwrap_or(0)));
    if timeout == GuardConfig::TIMEOUT_DEFAULT {
        r#"<guard stop_time="2"/>"#.to_owned()
    } else {
        format!(r#"<guard stop_time="2" timeout="{}"/>"#, timeout.as_secs())
    }
}

/// The name of the node on a host.
pub(super) fn node_name(host: usize) -> String {
    address(host).ip().to_string()
}

pub(super) fn one_of<T: Copy>(prng: &mut Prng, all: &[T]) -> T {
    all[prng.index(all.len())]
}

impl Layout {
    /// A layout with random times and without replicated data. If it has a witness, that uses a
    /// directory rather than a disk.
    pub(crate) const fn new(nodes: usize, arbiter: Arbiter, fencing: FenceKind) -> Self {
        Self {
            nodes,
            arbiter,
            fencing,
            has_disk: false,
            has_drbd: false,
            has_postgresql: false,
            has_default_times: false,
            tolerance_ms: None,
        }
    }

    /// The same with the default timeouts, and a tolerance of 5 s for outages and pauses.
    pub(crate) const fn with_default_times(self) -> Self {
        Self { has_default_times: true, tolerance_ms: Some(5000), ..self }
    }

    /// Draws a layout. `nodes` prescribes the number of nodes, and `only` the arbiter.
    pub(super) fn draw(prng: &mut Prng, nodes: Option<usize>, only: Option<Arbiter>) -> Self {
        let rows = SIMULATED.iter().filter(|row| only.is_none_or(|only| row.arbiter == only));
        // Each row is repeated by its weight, so that a uniform draw follows the weights.
        let rows = rows.flat_map(|row| core::iter::repeat_n(row, row.percent));
        let row = one_of(prng, &rows.collect::<Vec<_>>());

        // Small clusters are the most common, so the weight falls with the size. Arbiters matter
        // for even sizes, and a plain majority for odd ones. Other sizes are drawn only rarely.
        let weight = |count: usize| {
            let is_even = count.is_multiple_of(2);
            let suits = if row.arbiter == Arbiter::Majority { !is_even } else { is_even };
            if suits { SIZE_WEIGHT / count } else { 1 }
        };
        let counts = row.nodes.clone().flat_map(|count| core::iter::repeat_n(count, weight(count)));
        let nodes = nodes.unwrap_or(one_of(prng, &counts.collect::<Vec<_>>()));

        // A prescribed number of nodes may not fit the row, and the cluster then gets no arbiter.
        let arbiter = if row.nodes.contains(&nodes) { row.arbiter } else { Arbiter::Majority };
        Self::new(nodes, arbiter, one_of(prng, row.fencing))
    }

    /// Draws from the combinations that a service on DRBD accepts (DR-01).
    pub(super) fn draw_for_drbd(prng: &mut Prng, nodes: Option<usize>) -> Self {
        loop {
            let layout = Self::draw(prng, nodes, None);
            let has_fencing = !matches!(layout.fencing, FenceKind::Unfenced | FenceKind::Storage);
            if has_fencing && layout.arbiter != Arbiter::TwoNode {
                return Self { has_drbd: true, ..layout };
            }
        }
    }

    /// Draws a pair with a witness or with a third node. PostgreSQL needs no fencing, so most of
    /// these clusters have none.
    pub(super) fn draw_for_postgresql(prng: &mut Prng, nodes: Option<usize>) -> Self {
        use FenceKind::{Guard, Power, Unfenced};
        let nodes = nodes.unwrap_or(one_of(prng, &[2, 3]));
        let arbiter = if nodes.is_multiple_of(2) { Arbiter::Witness } else { Arbiter::Majority };
        let fencing = one_of(prng, &[Unfenced, Unfenced, Unfenced, Unfenced, Guard, Power]);
        Self {
            has_postgresql: true,
            has_disk: prng.below(4) == 0,
            ..Self::new(nodes, arbiter, fencing)
        }
    }

    pub(super) const fn has_guard(self) -> bool {
        matches!(self.fencing, FenceKind::Guard | FenceKind::PowerThenGuard)
    }

    /// Generates the file. The cluster has one spare host, which may later be added or replace a
    /// node.
    pub(crate) fn cluster(self, prng: &mut Prng) -> Result<Cluster, Diagnostics> {
        let hosts = Some((1..).filter_map(NodeId::new).take(self.nodes + 1).collect());
        Ok(Cluster { hosts, ..Cluster::of_conf(self.text(prng))? })
    }

    /// The text of a `cluster.conf` without services.
    fn text(self, prng: &mut Prng) -> String {
        let nodes: String = (0..self.nodes).map(|host| self.node(host, prng)).collect();
        let Times { token_ms, poll_ms, fail_delay, join_delay } =
            if self.has_default_times { Times::DEFAULT } else { Times::draw(prng) };
        let tolerance_ms =
            if self.has_default_times { self.tolerance_ms } else { draw_tolerance_ms(prng) };
        let tolerance = tolerance_ms.map(|ms| format!(r#" tolerance="{ms}""#)).unwrap_or_default();

        // The witness names an address that the nodes ping to test their own network.
        let settings = format!(r#"id="sim" poll="{poll_ms}" ping="10.0.0.254""#);
        let arbiter = match self.arbiter {
            Arbiter::Majority => String::new(),
            Arbiter::Witness if self.has_disk => {
                let slots: Vec<_> = (1..=self.nodes).map(|id| id.to_string()).collect();
                let slots = slots.join(" ");
                format!(r#"<witness url="disk:///w" {settings} slots="{slots}"/>"#)
            }
            Arbiter::Witness => format!(r#"<witness url="file:///w" {settings}/>"#),
            Arbiter::Device => {
                r#"<cman quorum_dev_poll="1250"/><quorumd model="net" host="q"/>"#.to_owned()
            }
            Arbiter::PreferredNode => r#"<cman auto_tie_breaker="1"/>"#.to_owned(),
            Arbiter::TwoNode => r#"<cman two_node="1" expected_votes="1"/>"#.to_owned(),
            Arbiter::LastManStanding => r#"<cman last_man_standing="1"/>"#.to_owned(),
        };

        let guard = if self.has_guard() { guard_element(tolerance_ms) } else { String::new() };
        format!(
            r#"<cluster name="alpha" config_version="1"{tolerance}>
<totem token="{token_ms}"/>{arbiter}{guard}
<fence_daemon automatic="1" post_fail_delay="{fail_delay}" post_join_delay="{join_delay}"/>
<clusternodes>{nodes}</clusternodes>
<fencedevices>
<fencedevice name="power" agent="fence_apc"/>
<fencedevice name="storage" agent="fence_scsi" devices="/data"/>
<fencedevice name="guard" agent="fence_cman"/>
</fencedevices>
</cluster>"#
        )
    }

    /// The `<clusternode>` element of a host, with its fence methods.
    pub(super) fn node(self, host: usize, prng: &mut Prng) -> String {
        let name = node_name(host);
        let id = host + 1;
        let start = format!(r#"<clusternode name="{name}" nodeid="{id}""#);

        // The third node sometimes only votes and runs no services, or has two votes.
        let votes = match prng.below(6) {
            0 if host == 2 => return format!("{start} votes_only=\"1\"/>\n"),
            1 if host == 2 && self.arbiter != Arbiter::Device => 2,
            _ => 1,
        };

        let (devices, unfence): (&[&str], _) = match self.fencing {
            FenceKind::Unfenced | FenceKind::Mixed => (&[], ""),
            FenceKind::Power => (&["power"], ""),
            FenceKind::Storage => {
                (&["storage"], r#"<unfence><device name="storage" action="on"/></unfence>"#)
            }
            FenceKind::Guard => (&["guard"], ""),
            FenceKind::PowerThenGuard => (&["power", "guard"], ""),
        };
        let method = |device| {
            format!(r#"<method name="{device}"><device name="{device}" port="{id}"/></method>"#)
        };
        let methods: String = devices.iter().map(method).collect();
        format!("{start} votes=\"{votes}\"><fence>{methods}</fence>{unfence}</clusternode>\n")
    }
}
