//! Faults that a run can inject into the world, and their repairs.
//!
//! An [`Action`] can be applied at once, or be scheduled with [`World::later`]. The methods whose
//! names end in `_for` inject a fault now, and schedule its repair. Hosts are given as indices into
//! `World::hosts`.

use cman_node::Command;
use core::time::Duration;

use super::World;
use crate::{coverage::CoveragePoint, disk::DiskMode, network::Quality};

/// Network paths, each as a sending and a receiving host. The way back is a path of its own.
pub type Paths = Vec<(usize, usize)>;

/// A line of the log names at most this many paths.
const LOGGED_PATHS_MAX: usize = 12;

/// Something that is done to the world at a planned time.
#[derive(Clone, PartialEq, Debug)]
pub enum Action {
    /// Start the node of a host.
    Start(usize),
    /// Cut these paths.
    Cut(Paths),
    /// Repair these paths after a cut.
    Repair(Paths),
    /// Let multicast reach these hosts again.
    RepairMulticast(Vec<usize>),
    /// End the random loss of datagrams on these paths.
    ClearLoss(Paths),
    /// Datagrams of every size pass on these paths again.
    ClearSizeLimit(Paths),
    /// A firewall opens the data port of a host, which carries the messages of its clients.
    OpenDataPort(usize),
    /// Change the quality of the whole network.
    Quality(Quality),
    /// Change how the disk of a host behaves.
    Disk(usize, DiskMode),
    /// A node stalls.
    Stall(usize, Duration),
    /// A node is killed.
    Crash(usize),
    /// Change the rate at which the clock of a host ticks.
    Rate(usize, u64),
    /// Mark a node as dirty: its clients now carry state that must not be merged with that of
    /// another partition. A node that has had no view yet refuses this.
    SetDirty(usize),
}

impl World {
    /// Carries out an action now.
    pub fn apply(&mut self, action: Action) {
        match action {
            Action::Start(host) => self.start(host),
            Action::Cut(paths) => self.cut(&paths),
            Action::Repair(paths) => self.repair(&paths),
            Action::RepairMulticast(hosts) => {
                for host in hosts {
                    self.network.repair_multicast(host);
                }
            }
            Action::ClearLoss(paths) => {
                for (from, to) in paths {
                    self.network.set_loss(from, to, 0);
                }
            }
            Action::ClearSizeLimit(paths) => {
                for (from, to) in paths {
                    self.network.set_size_limit(from, to, None);
                }
            }
            Action::OpenDataPort(host) => self.network.data.open(host),
            Action::Quality(quality) => self.network.quality = quality,
            Action::Disk(host, mode) => self.set_disk_mode(host, mode),
            Action::Stall(host, span) => self.stall(host, span),
            Action::Crash(host) => self.crash(host),
            Action::Rate(host, rate) => self.set_rate(host, rate),
            Action::SetDirty(host) => _ = self.command(host, Command::SetDirty),
        }
    }

    /// Drops all datagrams on these paths, until [`Self::repair`] repairs them.
    pub fn cut(&mut self, paths: &[(usize, usize)]) {
        for &(from, to) in paths {
            self.network.cut(from, to);
        }
        self.log_world(&format!("cut: {}", self.describe_paths(paths)));
    }

    /// Repairs paths that were cut.
    pub fn repair(&mut self, paths: &[(usize, usize)]) {
        for &(from, to) in paths {
            self.network.repair(from, to);
        }
        self.log_world(&format!("mended: {}", self.describe_paths(paths)));
    }

    /// Cuts paths for a time.
    pub fn cut_for(&mut self, span: Duration, paths: Paths) {
        self.cut(&paths);
        self.later(span, Action::Repair(paths));
    }

    /// The paths from `host` to all others if `outgoing` is set, and those to `host` if `incoming`
    /// is set.
    #[must_use]
    pub fn paths_of(&self, host: usize, outgoing: bool, incoming: bool) -> Paths {
        let others = (0..self.hosts.len()).filter(|&other| other != host);
        let mut paths = Vec::new();
        for other in others {
            if outgoing {
                paths.push((host, other));
            }
            if incoming {
                paths.push((other, host));
            }
        }
        paths
    }

    /// All paths between hosts of different sides; `sides` names the side of each host.
    #[must_use]
    pub fn paths_between(&self, sides: &[usize]) -> Paths {
        let hosts = 0..self.hosts.len();
        let pairs = hosts.clone().flat_map(|from| hosts.clone().map(move |to| (from, to)));
        pairs.filter(|&(from, to)| sides.get(from) != sides.get(to)).collect()
    }

    /// Keeps multicast from reaching these hosts for a time. Unicast still works.
    pub fn cut_multicast_for(&mut self, span: Duration, hosts: Vec<usize>) {
        for &host in &hosts {
            self.network.cut_multicast(host);
        }
        self.coverage.count_one(CoveragePoint::MulticastDead);
        self.log_world(&format!("no multicast for hosts {hosts:?}"));
        self.later(span, Action::RepairMulticast(hosts));
    }

    /// Paths lose datagrams for a time.
    pub fn lose_for(&mut self, span: Duration, paths: Paths, per_million: u32) {
        for &(from, to) in &paths {
            self.network.set_loss(from, to, per_million);
        }
        self.log_world(&format!(
            "{} % lost: {}",
            per_million / 10_000,
            self.describe_paths(&paths)
        ));
        self.later(span, Action::ClearLoss(paths));
    }

    /// Paths lose datagrams above a size for a time.
    pub fn limit_size_for(&mut self, span: Duration, paths: Paths, limit: usize) {
        for &(from, to) in &paths {
            self.network.set_size_limit(from, to, Some(limit));
        }
        self.log_world(&format!("above {limit} bytes lost: {}", self.describe_paths(&paths)));
        self.later(span, Action::ClearSizeLimit(paths));
    }

    /// A firewall blocks the data port of a host for a time.
    pub fn close_data_port_for(&mut self, span: Duration, host: usize) {
        self.network.data.close(host);
        self.log_world(&format!("data port blocked: {:?}", self.hosts[host].node));
        self.later(span, Action::OpenDataPort(host));
    }

    /// Makes the disk of a host slow, failing or hanging for a time, as `mode` says.
    pub fn impair_disk_for(&mut self, span: Duration, host: usize, mode: DiskMode) {
        self.set_disk_mode(host, mode);
        self.coverage.count_one(CoveragePoint::DiskFaults);
        self.log(host, || format!("has a disk that {mode:?}"));
        self.later(span, Action::Disk(host, DiskMode::Works(crate::disk::USUAL_LATENCY)));
    }

    fn describe_paths(&self, paths: &[(usize, usize)]) -> String {
        let name = |&(from, to): &(usize, usize)| {
            format!("{:?}->{:?}", self.hosts[from].node, self.hosts[to].node)
        };
        paths.iter().take(LOGGED_PATHS_MAX).map(name).collect::<Vec<_>>().join(" ")
    }
}
