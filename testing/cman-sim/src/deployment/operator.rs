//! The commands of the simulated operator. The cluster may refuse each of them.
//!
//! A change of the configuration uses the editing code of the real commands, and then proposes the
//! new file to the cluster. Such methods return whether the change has come into force. The
//! parameter `on` is the host on which the command is given.

use super::{
    Deployment, MAIN_SERVICE,
    layout::{POLLS_MS, TOKENS_MS, draw_tolerance_ms, node_name, one_of},
};
use crate::{
    cluster::Cluster,
    conf::{Conf, FILE_NAME},
    locks::system::{UNITS, index_of},
    scenarios::helpers::split,
    violation::{Check, Violation},
    witness::withhold_installs,
};
use cman_config::{ServiceConfig, combinations::FenceKind};
use cman_edit::{EditError, EditableFile, Edited};
use cman_node::{Command, FenceRequest, FenceStep, Session};
use cman_replicated::{LockRequest, fencing::FORMER_MACHINE};
use cman_service::Work;
use cman_types::{
    NodeId,
    lock::{LockName, MoveTarget},
};
use core::time::Duration;
use std::{rc::Rc, sync::Arc};

/// The client session in which the operator's requests reach a daemon.
const OPERATOR: Session = Session(1 << 31);
/// The index of the service that has only addresses, and no systemd unit.
const ADDRESS_ONLY_SERVICE: usize = 2;
/// For how long the operator waits for a change to come into force.
const CHANGE_TIME: Duration = Duration::from_secs(2);

/// The machine that `cman fence confirm` is about.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum FencedMachine {
    /// The machine that the configuration has for the node.
    Current,
    /// A machine that has been removed or replaced (`--former`).
    Former,
}

impl Deployment<'_> {
    /// The configuration in force on a host.
    pub(super) fn conf(&self, host: usize) -> Option<Arc<Conf>> {
        self.world.hosts[host].in_force().conf.clone()
    }

    /// What the configuration of a host would be after a change. `None` if the editing code refuses
    /// it.
    pub(super) fn changed(
        &self,
        on: usize,
        change: impl FnOnce(&EditableFile) -> Result<Edited, EditError>,
    ) -> Option<Rc<Cluster>> {
        let file = EditableFile::read(FILE_NAME, self.conf(on)?.text.as_bytes()).ok()?;
        let text = String::from_utf8(change(&file).ok()?.bytes).ok()?;
        Cluster::of_conf(text).ok().map(Rc::new)
    }

    /// Suspends the checkers that know only one set of votes and times, until the next recovery
    /// after which all nodes have the same again.
    pub(super) fn vary_rules(&mut self) {
        self.world.rules_vary = true;
        self.rules_varied_at = self.world.now;
    }

    /// Proposes a configuration, together with the id of the cluster key that goes with it.
    fn submit(
        &mut self,
        on: usize,
        next: &Rc<Cluster>,
        key: Option<u8>,
    ) -> Result<bool, Violation> {
        // Any node may switch to the new file from now on, even if the command fails here. So the
        // checkers can no longer assume that all nodes have the same votes and times.
        if !next.has_same_rules(self.world.hosts[on].in_force()) {
            self.vary_rules();
        }
        let file = self.world.config_file(next, key);
        Ok(self.world.command(on, Command::ProposeConfig(file)).is_ok()
            && self.wait_until(CHANGE_TIME, |this| this.world.hosts[on].in_force() == next)?)
    }

    /// Changes the file on a host, and submits it. Returns whether it has come into force there.
    pub(super) fn edit(
        &mut self,
        on: usize,
        command: &str,
        change: impl FnOnce(&EditableFile) -> Result<Edited, EditError>,
    ) -> Result<bool, Violation> {
        let Some(next) = self.changed(on, change) else { return Ok(false) };
        self.world.log(on, || format!("runs `cman {command}`"));
        // The first key is the one in use, and it stays so.
        self.submit(on, &next, self.world.hosts[on].keys[0])
    }

    /// `cman key rotate`
    pub(super) fn rotate_key(&mut self, on: usize) -> Result<bool, Violation> {
        let Some(next) = self.changed(on, cman_edit::raise_version) else { return Ok(false) };
        self.world.log(on, || "runs `cman key rotate`".to_owned());
        let newest_key = self.world.hosts.iter().flat_map(|host| &host.keys).flatten().max();
        self.submit(on, &next, newest_key.map(|id| id.wrapping_add(1)))
    }

    /// `cman node drain`, after which `host` runs no services.
    pub(super) fn drain(&mut self, on: usize, host: usize) -> Result<bool, Violation> {
        let drains = true;
        self.set_drained(on, host, drains)
    }

    /// `cman node resume`
    pub(super) fn undrain(&mut self, on: usize, host: usize) -> Result<bool, Violation> {
        let drains = false;
        self.set_drained(on, host, drains)
    }

    fn set_drained(&mut self, on: usize, host: usize, drains: bool) -> Result<bool, Violation> {
        let verb = if drains { "drain" } else { "resume" };
        let name = node_name(host);
        self.edit(on, &format!("node {verb} {name}"), |file| {
            cman_edit::drain_node(file, &name, drains)
        })
    }

    /// `cman config edit`, in which the operator replaces the first occurrence of a text.
    pub(super) fn replace(&mut self, on: usize, old: &str, new: &str) -> Result<bool, Violation> {
        self.edit(on, &format!("config edit: {new}"), |file| {
            let text = String::from_utf8_lossy(file.bytes()).replacen(old, new, 1);
            cman_edit::raise_version(&EditableFile::read(FILE_NAME, text.as_bytes())?)
        })
    }

    /// Adds a service to a healthy cluster, which must accept it. Sometimes its unit is already
    /// running on a node, because the operator has tried it there by hand.
    pub(super) fn introduce_service(&mut self, index: usize) -> Check {
        let on = self.draw_host();
        let tried_on = self.prng.index(self.layout.nodes.min(2));
        let has_unit = index != ADDRESS_ONLY_SERVICE;
        let has_copies = self.copy_hosts().is_some() && index == MAIN_SERVICE;
        if has_unit && !has_copies && self.once_in(4) {
            self.world.log(tried_on, || format!("starts unit {index} by hand"));
            self.keepers.system(tried_on).units[index].steps[0].start_by_hand();
        }

        let has_fencing = index == MAIN_SERVICE && self.layout.fencing != FenceKind::Unfenced;
        // `None` tells `add_service` that the service has no unit.
        let fencing = if has_unit { Some(has_fencing) } else { None };
        let is_added = self.add_service(on, index, fencing)?;
        if is_added {
            Ok(())
        } else {
            self.fail("a calm cluster takes a service", UNITS[index].to_owned())
        }
    }

    /// Gives a random command, which often concerns the host `about`. It is given on another host
    /// with quorum if there is one.
    pub(super) fn operate(&mut self, about: usize) -> Check {
        let mut others = self.living_hosts();
        others
            .retain(|&host| host != about && self.world.hosts[host].claims_quorum(self.world.now));
        let on = self.prng.choose(&others).unwrap_or(about);
        let Some(conf) = self.conf(on) else { return Ok(()) };

        let config = &conf.parsed.config;
        let name = node_name(about);
        let id = self.world.hosts[about].node;
        let service = config.services.get(self.prng.index(config.services.len().max(1)));
        // A node may be removed, or be limited to voting, only if two others can still run
        // services.
        let has_spare_node = config.working_nodes().count() > 2 && self.living_hosts().len() > 2;

        // If the drawn command does not apply, the node is drained or resumed instead.
        let result = match (self.prng.below(16), service) {
            (0..6, Some(service)) => return self.operate_service(on, service),
            (6, _) => return self.change_times(on, &conf),
            (7 | 8, _) if has_spare_node => self.edit(on, &format!("node remove {name}"), |file| {
                cman_edit::remove_node(file, &name)
            }),
            (9, _) if has_spare_node => {
                let old = format!("nodeid=\"{}\" ", id.get());
                self.replace(on, &old, &format!("{old}votes_only=\"1\" "))
            }
            (10, _) if !config.two_node => self.edit(on, &format!("fence remove {name}"), |file| {
                cman_edit::remove_fence_methods(file, &name, None)
            }),
            (11, _) => {
                // `cman fence now`
                self.keepers.machines.request(self.world, on, about);
                Ok(true)
            }
            (12, _) => self.rotate_key(on),
            (14, _) => return self.toggle_maintenance(on),
            (15, _) if config.guard.is_some() => return self.change_guard(on, &conf),
            _ => self.set_drained(on, about, config.node(id).is_some_and(|node| !node.drained)),
        };
        result.map(drop)
    }

    /// Restarts, moves or renames a service, or removes it and adds it again.
    fn operate_service(&mut self, on: usize, service: &ServiceConfig) -> Check {
        let name = &service.name;
        // The removal of a replicated PostgreSQL ends the pair, which is not simulated.
        let choices = if service.postgresql().is_some() { 4 } else { 6 };
        match self.prng.below(choices) {
            0 => {
                for (verb, is_enabled) in [("stop", false), ("start", true)] {
                    let command = format!("service {verb} {name}");
                    self.edit(on, &command, |file| {
                        cman_edit::enable_service(file, name, is_enabled)
                    })?;
                    self.run_for_up_to(CHANGE_TIME)?;
                }
            }
            1 | 2 => {
                let to = self.draw_host();
                let targets = [MoveTarget::Node(self.world.hosts[to].node), MoveTarget::Elsewhere];
                let target = one_of(&mut self.prng, &targets);
                self.move_service(on, name, target);
            }
            // Renames the service, by appending an `x`.
            3 => _ = self.replace(on, &format!("name=\"{name}\""), &format!("name=\"{name}x\""))?,
            _ => {
                let command = format!("service remove {name}");
                if self.edit(on, &command, |file| cman_edit::remove_service(file, name))? {
                    self.run_for_up_to(CHANGE_TIME)?;
                    let fencing = if service.steps.is_empty() {
                        None
                    } else {
                        // The service sometimes comes back with the opposite setting for fencing.
                        let toggles_fencing = self.once_in(5);
                        Some(service.fencing != toggles_fencing)
                    };
                    self.add_service(on, index_of(&Work::of(service)), fencing)?;
                }
            }
        }
        Ok(())
    }

    /// Changes one of three times: the tolerance for outages, the polling period of the witness (a
    /// tie-breaker on shared storage), or the token timeout, after which a silent node counts as
    /// dead.
    fn change_times(&mut self, on: usize, conf: &Conf) -> Check {
        let config = &conf.parsed.config;
        if self.once_in(2)
            && let Some(tolerance) = draw_tolerance_ms(&mut self.prng).map(Duration::from_millis)
        {
            return self.switch_alone(on, |this| {
                this.edit(on, "config tolerate", |file| cman_edit::set_tolerance(file, tolerance))
            });
        }

        let (name, old, new) = match &config.witness {
            Some(witness) if self.once_in(2) => {
                ("poll", witness.poll, one_of(&mut self.prng, &POLLS_MS))
            }
            _ => ("token", config.token, one_of(&mut self.prng, &TOKENS_MS)),
        };
        let old = format!("{name}=\"{}\"", old.as_millis());
        let new = format!("{name}=\"{new}\"");
        self.switch_alone(on, |this| this.replace(on, &old, &new))
    }

    /// Changes the time that the guard, which feeds the watchdog, gives programs to stop after a
    /// loss of quorum.
    fn change_guard(&mut self, on: usize, conf: &Conf) -> Check {
        let Some(guard) = &conf.parsed.config.guard else { return Ok(()) };
        let element = |seconds| format!("<guard stop_time=\"{seconds}\"");
        let old = element(guard.stop_time.as_secs());
        let new = element(one_of(&mut self.prng, &[1, 2, 6]));
        self.switch_alone(on, |this| this.replace(on, &old, &new))
    }

    /// `cman service move`
    pub(super) fn move_service(&mut self, on: usize, service: &str, target: MoveTarget) {
        if let Ok(name) = LockName::of_service(service)
            && !self.world.is_stalled(on)
        {
            self.world.client_request(on, OPERATOR, LockRequest::Move { name, target });
        }
    }

    /// Makes a change that the other nodes may miss. If the host is the coordinator, its messages
    /// that install the new configuration are dropped, and it is then cut off. On any other host,
    /// this is an ordinary change.
    pub(super) fn switch_alone(
        &mut self,
        on: usize,
        change: impl FnOnce(&mut Self) -> Result<bool, Violation>,
    ) -> Check {
        let is_missed = self.world.hosts[on].coordinates();
        if is_missed {
            withhold_installs(self.world);
        }
        change(self)?;
        if is_missed {
            split(self.world, &[on]);
            // This removes the filter with which `withhold_installs` has dropped the messages.
            self.world.script = None;
        }
        Ok(())
    }

    /// `cman fence confirm`, with which the operator vouches that a machine is off.
    pub(super) fn confirm_fenced(&mut self, on: usize, node: NodeId, machine: FencedMachine) {
        self.world.log(on, || format!("runs `cman fence confirm {node:?}`"));
        let at = Duration::from_nanos(self.world.now).as_secs();
        let step = FenceStep::Done {
            at,
            agent: "administrator".into(),
            // The period says which loss of the node is meant. A special value names a former
            // machine.
            period: match machine {
                FencedMachine::Current => None,
                FencedMachine::Former => Some(FORMER_MACHINE),
            },
        };
        self.world.client_request(on, OPERATOR, FenceRequest { node, step });
    }
}
