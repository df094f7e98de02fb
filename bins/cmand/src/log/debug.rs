//! Debug messages that can be switched on for single parts of the daemon, whatever the log level.
//!
//! A bit mask selects the parts, as in `cman_tool debug`. Each message is assigned to a part by its
//! `tracing` target, which is its module unless the message names one of the targets below.

use cman_ipc::{ClassicRequest, classic::debug};
use cman_node::{self as node, Event};
use std::sync::{
    Arc,
    atomic::{AtomicU32, Ordering},
};

/// Target of messages about barriers.
pub(crate) const BARRIER: &str = "cmand::barrier";
/// Target of messages about quorum and views (agreed lists of members).
pub(crate) const MEMBERSHIP: &str = "cmand::membership";
/// Target of log messages about how the cluster orders the messages of its clients.
pub(crate) const ORDER: &str = "cmand::order";

/// The modules of the part [`debug::STARTUP`], including their submodules.
const STARTUP_MODULES: [&str; 5] =
    ["handlers::config_changes", "configuration", "daemon", "engine::peers", "start"];
/// The modules of the part [`debug::MEMBERSHIP`], including their submodules.
const MEMBERSHIP_MODULES: [&str; 3] =
    ["engine::thread", "events::membership_log", "client_thread::monitor"];

const ALL: u32 = debug::BARRIER | debug::MEMBERSHIP | debug::DAEMON | debug::AIS | debug::STARTUP;

/// The parts whose debug messages are logged: none by default. Clones share the state.
#[derive(Clone, Default, Debug)]
pub(crate) struct DebugFilter(Arc<AtomicU32>);

impl DebugFilter {
    /// Enables these parts and disables all others. Returns the mask without unknown parts.
    pub(crate) fn set(&self, mask: u32) -> u32 {
        let known = mask & ALL;
        self.0.store(known, Ordering::Relaxed);
        // `tracing` caches for each message whether it is enabled, so it has to ask again.
        tracing::callsite::rebuild_interest_cache();
        known
    }

    /// Whether any part is enabled.
    pub(crate) fn is_enabled(&self) -> bool {
        self.0.load(Ordering::Relaxed) != 0
    }

    /// Whether debug messages with this target are enabled.
    pub(crate) fn enables(&self, target: &str) -> bool {
        is_ours(target) && self.0.load(Ordering::Relaxed) & part_of(target) != 0
    }
}

/// Sets the mask at the request of a client.
pub(crate) fn set_mask(debug_filter: &DebugFilter, mask: u32) {
    let known = debug_filter.set(mask);
    tracing::info!("a client set the debug mask to {known}");
}

pub(crate) fn log_request(program: &str, request: &ClassicRequest) {
    match request {
        ClassicRequest::BarrierRegister { .. }
        | ClassicRequest::BarrierChange { .. }
        | ClassicRequest::BarrierCheck { .. }
        | ClassicRequest::BarrierWait { .. }
        | ClassicRequest::BarrierDelete { .. } => {
            tracing::debug!(target: BARRIER, "{program} requests {request:?}");
        }
        ClassicRequest::PortSend { to, port, payload } => {
            let bytes = payload.len();
            tracing::debug!("{program} sends {bytes} bytes to port {port} of {to:?} (None: all)");
        }
        request => tracing::debug!("{program} requests {request:?}"),
    }
}

/// Logs details of views and quorum that the ordinary log line does not contain.
pub(crate) fn log_event(event: &Event) {
    match event {
        Event::View(view) => {
            let node::ViewEvent { view, transitional, joined, left, .. } = view;
            let members: Vec<_> = view.nodes().collect();
            tracing::debug!(
                target: MEMBERSHIP,
                "view {} of {:?}: members {members:?}; transitional {transitional:?}, joined \
                 {joined:?}, left {left:?}",
                view.id.epoch,
                view.id.coordinator,
            );
        }
        Event::Quorum { quorate, votes, expected, needed, .. } => tracing::debug!(
            target: MEMBERSHIP,
            "quorate: {quorate}; {votes} votes, {expected} expected, {needed} needed"
        ),
        _ => {}
    }
}

/// Whether a message comes from cman, not from a library.
pub(crate) fn is_ours(target: &str) -> bool {
    target.starts_with("cman")
}

/// The bit of the part to which a target belongs.
fn part_of(target: &str) -> u32 {
    match target {
        BARRIER => return debug::BARRIER,
        MEMBERSHIP => return debug::MEMBERSHIP,
        // The bit is named after OpenAIS, which ordered the messages in the original cman.
        ORDER => return debug::AIS,
        // The decisions of the protocol, with their reasons.
        _ if target.starts_with("cman_proto") => return debug::MEMBERSHIP,
        _ => {}
    }

    let is_in = |module: &&str| {
        let inside = target.strip_prefix("cmand::").and_then(|path| path.strip_prefix(*module));
        inside.is_some_and(|rest| rest.is_empty() || rest.starts_with("::"))
    };
    if STARTUP_MODULES.iter().any(&is_in) {
        debug::STARTUP
    } else if MEMBERSHIP_MODULES.iter().any(&is_in) {
        debug::MEMBERSHIP
    } else {
        debug::DAEMON
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::Path;

    /// Which targets of a fixed sample the filter enables.
    fn enabled(debug_filter: &DebugFilter) -> Vec<&'static str> {
        let targets = [
            BARRIER,
            MEMBERSHIP,
            "cmand::connections::connection",
            ORDER,
            "cmand::start::prepare",
            "cmand::client_thread::monitor",
            "cman_proto::admission::join",
            "library",
        ];
        targets.into_iter().filter(|target| debug_filter.enables(target)).collect()
    }

    #[test]
    fn each_part_enables_its_own_messages() {
        let debug_filter = DebugFilter::default();
        assert_eq!((enabled(&debug_filter), debug_filter.is_enabled()), (vec![], false));

        for (mask, targets) in [
            (debug::BARRIER, &[BARRIER][..]),
            (
                debug::MEMBERSHIP,
                &[MEMBERSHIP, "cmand::client_thread::monitor", "cman_proto::admission::join"],
            ),
            (debug::DAEMON, &["cmand::connections::connection"]),
            (debug::AIS, &[ORDER]),
            (debug::STARTUP, &["cmand::start::prepare"]),
        ] {
            assert_eq!(debug_filter.set(mask), mask);
            assert_eq!(
                (enabled(&debug_filter), debug_filter.is_enabled()),
                (targets.to_vec(), true),
                "{mask}"
            );
        }

        assert_eq!(debug_filter.set(u32::MAX), ALL);
        assert_eq!(enabled(&debug_filter).len(), 7, "all but the library");

        debug_filter.set(0);
        assert_eq!((enabled(&debug_filter), debug_filter.is_enabled()), (vec![], false));
    }

    /// The lists above contain names of modules. This test fails when one is renamed.
    #[test]
    fn listed_modules_exist() {
        let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
        for module in STARTUP_MODULES.iter().chain(&MEMBERSHIP_MODULES) {
            let path = sources.join(module.replace("::", "/"));
            assert!(path.is_dir() || path.with_extension("rs").is_file(), "{module}");
        }
    }
}
