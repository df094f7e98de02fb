//! Reports a daemon that cannot start (AL-02).
//!
//! Nobody else would report it soon. To the other nodes, this one is just taking long to reboot,
//! and their own daemons may have the same fault. The alert command comes from the files of this
//! machine, because there is no daemon to ask.

use super::sender::Sender;
use crate::{
    cluster::commands::{own_node, unit},
    submit,
    ui::Common,
};
use cman_client::ipc::paths::REMOVED_FILE;
use cman_config::{CONFIG_ENV, CONFIG_FILE, Config, OwnNode};
use cman_io::watchdog::reset_test::state_dir;
use std::{env, path::PathBuf};

/// Follows the attempts of systemd to start the daemon. A [`Sender`] decides when an alert is due,
/// and runs the alert command.
#[derive(Default)]
pub(super) struct StartWatch {
    /// The sender that was made from the files, while the daemon fails to start.
    sender: Option<Sender>,
    /// Why the last start failed. It is kept here because systemd has no reason to show while a new
    /// attempt is under way.
    reason: Option<String>,
}

impl StartWatch {
    /// Does one round of work while no daemon answers. If a daemon was running, and has crashed or
    /// hangs, `of_last_daemon` is the sender that was in use with it. Such a fault is reported
    /// whatever systemd says.
    pub(super) fn step(&mut self, common: &Common, of_last_daemon: Option<&mut Sender>) {
        if let Some(sender) = of_last_daemon {
            self.update_reason(common);
            return sender.step_without_daemon(self.reason.as_deref());
        }

        // Reading the files comes first, so that a cluster without alerts never runs systemctl.
        let sender = self.sender.take().or_else(sender_from_files);
        // A node that was removed from its cluster is not expected to run a daemon.
        let is_removed = common.run_dir.join(REMOVED_FILE).exists();
        if let Some(mut sender) = sender
            && !is_removed
            && self.update_reason(common)
        {
            sender.step_without_daemon(self.reason.as_deref());
            self.sender = Some(sender);
        }
    }

    /// Ends the watch, because a daemon answers. Returns the sender, which may have to report that
    /// the fault is over.
    pub(super) fn finish(&mut self) -> Option<Sender> {
        self.reason = None;
        self.sender.take()
    }

    /// Asks systemd why the daemon has not started. Returns whether the daemon is meant to run,
    /// which means that systemd is trying to start it, or has given up.
    fn update_reason(&mut self, common: &Common) -> bool {
        let Some(start) = unit::pending_start(common) else {
            self.reason = None;
            return false;
        };
        if start.reason.is_some() {
            self.reason = Some(start.explanation());
        }
        true
    }
}

fn sender_from_files() -> Option<Sender> {
    let config = stored_configuration()?;
    let mut sender = Sender::new(config.alert.clone()?);

    let host = own_node::host_name();
    let node = match config.node_of_host(&host) {
        OwnNode::Is(node) => &node.name,
        OwnNode::OneOf(_) | OwnNode::Unknown => &host,
    };
    sender.set_origin(&config.cluster_name, node);
    Some(sender)
}

/// The configuration that the cluster has agreed on, or else the operator's file (CF-07). A damaged
/// file may be the very reason why the daemon does not start.
fn stored_configuration() -> Option<Config> {
    let operator_file = env::var_os(CONFIG_ENV).map_or(CONFIG_FILE.into(), PathBuf::from);
    [state_dir().join("cluster.conf"), operator_file].iter().find_map(|path| {
        let parsed = cman_config::parse("", &submit::read(path).ok()?).ok()?;
        Some(parsed.config)
    })
}
