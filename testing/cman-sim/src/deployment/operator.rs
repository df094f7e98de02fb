//! The commands of the operator. The cluster may refuse each of them.

use super::{
    Deployment,
    layout::{POLLS_MS, TOKENS_MS, draw_tolerance_ms, node_name, one_of},
};
use crate::{
    cluster::Cluster,
    conf::{Conf, FILE_NAME},
    locks::{
        drbd,
        system::{UNITS, index_of},
    },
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
    FeatureLevel, NodeId,
    lock::{LockName, MoveTarget},
};
use core::time::Duration;
use std::{rc::Rc, sync::Arc};

const OPERATOR: Session = Session(1 << 31);
/// For how long the operator waits for a change.
const CHANGE_TIME: Duration = Duration::from_secs(2);

impl Deployment<'_> {
    /// The configuration in force on a host.
    pub(super) fn conf(&self, host: usize) -> Option<Arc<Conf>> {
        self.world.hosts[host].in_force().conf.clone()
    }

    /// The file of a host after a change; `None` if the command itself refuses that.
    pub(super) fn changed(
        &self,
        on: usize,
        change: impl FnOnce(&EditableFile) -> Result<Edited, EditError>,
    ) -> Option<Rc<Cluster>> {
        let file = EditableFile::read(FILE_NAME, self.conf(on)?.text.as_bytes()).ok()?;
        let text = String::from_utf8(change(&file).ok()?.bytes).ok()?;
        Cluster::of_conf(text).ok().map(Rc::new)
    }

    /// Returns whether the file has come into force on the host.
    fn submit(
        &mut self,
        on: usize,
        next: &Rc<Cluster>,
        key: Option<u8>,
    ) -> Result<bool, Violation> {
        // Any node may switch to the file from now on, even if the command fails here.
        self.world.rules_vary |= !next.has_same_rules(self.world.hosts[on].in_force());
        let file = self.world.config_file(next, key);
        Ok(self.world.command(on, Command::ProposeConfig(file)).is_ok()
            && self.wait(CHANGE_TIME, |it| it.world.hosts[on].in_force() == next)?)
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
        self.submit(on, &next, self.world.hosts[on].keys[0])
    }

    /// `cman key rotate`
    pub(super) fn rotate_key(&mut self, on: usize) -> Result<bool, Violation> {
        let Some(next) = self.changed(on, cman_edit::raise_version) else { return Ok(false) };
        self.world.log(on, || "runs `cman key rotate`".to_owned());
        let used = self.world.hosts.iter().flat_map(|host| &host.keys).flatten().max();
        self.submit(on, &next, used.map(|id| id.wrapping_add(1)))
    }

    /// `cman node drain`, or `cman node resume`
    pub(super) fn drain(
        &mut self,
        on: usize,
        host: usize,
        drains: bool,
    ) -> Result<bool, Violation> {
        let (verb, name) = (if drains { "drain" } else { "resume" }, node_name(host));
        self.edit(on, &format!("node {verb} {name}"), |it| cman_edit::drain_node(it, &name, drains))
    }

    /// `cman config edit`
    pub(super) fn replace(&mut self, on: usize, old: &str, new: &str) -> Result<bool, Violation> {
        self.edit(on, &format!("config edit: {new}"), |file| {
            let text = String::from_utf8_lossy(file.bytes()).replacen(old, new, 1);
            cman_edit::raise_version(&EditableFile::read(FILE_NAME, text.as_bytes())?)
        })
    }

    /// Adds a service to a calm cluster. Its unit may still run where it was tried by hand.
    pub(super) fn introduce_service(&mut self, index: usize) -> Check {
        let (on, tried_on) = (self.draw_host(), self.prng.index(self.layout.nodes.min(2)));
        let has_unit = index != 2;
        let is_on_drbd = self.layout.has_drbd && index == drbd::WORK;
        if has_unit && !is_on_drbd && self.once_in(4) {
            self.world.log(tried_on, || format!("starts unit {index} by hand"));
            self.keepers.system(tried_on).units[index].steps[0].start_by_hand();
        }
        let fencing = has_unit.then_some(index == 1 && self.layout.fencing != FenceKind::Unfenced);
        let is_added = self.add_service(on, index, fencing)?;
        if is_added {
            Ok(())
        } else {
            self.fail("a calm cluster takes a service", UNITS[index].to_owned())
        }
    }

    /// A command about a host, given on another one with quorum if there is one.
    pub(super) fn operate(&mut self, about: usize) -> Check {
        let mut others = self.hosts();
        others.retain(|it| *it != about && self.world.hosts[*it].claims_quorum(self.world.now));
        let on = self.prng.choose(&others).unwrap_or(about);
        let (Some(conf), name) = (self.conf(on), node_name(about)) else { return Ok(()) };
        let (config, id) = (&conf.parsed.config, self.world.hosts[about].node);
        let service = config.services.get(self.prng.index(config.services.len().max(1)));
        let may_go = config.working_nodes().count() > 2 && self.hosts().len() > 2;
        let result = match (self.prng.below(16), service) {
            (0..6, Some(service)) => return self.operate_service(on, service),
            (6, _) => return self.change_times(on, &conf),
            (7 | 8, _) if may_go => self
                .edit(on, &format!("node remove {name}"), |it| cman_edit::remove_node(it, &name)),
            (9, _) if may_go => {
                let old = format!("nodeid=\"{}\" ", id.get());
                self.replace(on, &old, &format!("{old}votes_only=\"1\" "))
            }
            (10, _) if !config.two_node => self.edit(on, &format!("fence remove {name}"), |it| {
                cman_edit::remove_fence_methods(it, &name, None)
            }),
            (11, _) => {
                self.keepers.machines.request(self.world, on, about);
                Ok(true)
            }
            (15, _) if config.guard.is_some() => return self.change_guard(on, &conf),
            (14, _) => return self.toggle_maintenance(on),
            (12, _) => self.rotate_key(on),
            _ => self.drain(on, about, config.node(id).is_some_and(|node| !node.drained)),
        };
        result.map(drop)
    }

    fn operate_service(&mut self, on: usize, service: &ServiceConfig) -> Check {
        let name = &service.name;
        match self.prng.below(6) {
            0 => {
                for (verb, is_enabled) in [("stop", false), ("start", true)] {
                    let command = format!("service {verb} {name}");
                    self.edit(on, &command, |it| cman_edit::enable_service(it, name, is_enabled))?;
                    self.pass_up_to(CHANGE_TIME)?;
                }
            }
            1 | 2 => {
                let to = self.draw_host();
                let targets = [MoveTarget::Node(self.world.hosts[to].node), MoveTarget::Elsewhere];
                let target = one_of(&mut self.prng, &targets);
                self.move_service(on, name, target);
            }
            3 => _ = self.replace(on, &format!("name=\"{name}\""), &format!("name=\"{name}x\""))?,
            _ => {
                let command = format!("service remove {name}");
                if self.edit(on, &command, |it| cman_edit::remove_service(it, name))? {
                    self.pass_up_to(CHANGE_TIME)?;
                    let fencing = service.steps.first().map(|_| service.fencing != self.once_in(5));
                    self.add_service(on, index_of(&Work::of(service)), fencing)?;
                }
            }
        }
        Ok(())
    }

    fn change_times(&mut self, on: usize, conf: &Conf) -> Check {
        let config = &conf.parsed.config;
        if config.feature_level >= FeatureLevel::TOLERANCE
            && self.once_in(2)
            && let Some(tolerance) = draw_tolerance_ms(&mut self.prng).map(Duration::from_millis)
        {
            return self.switch_alone(on, |this| {
                this.edit(on, "config tolerate", |file| cman_edit::set_tolerance(file, tolerance))
            });
        }
        let (name, old, new) = match &config.witness {
            Some(it) if self.once_in(2) => ("poll", it.poll, one_of(&mut self.prng, &POLLS_MS)),
            _ => ("token", config.token, one_of(&mut self.prng, &TOKENS_MS)),
        };
        let (old, new) = (format!("{name}=\"{}\"", old.as_millis()), format!("{name}=\"{new}\""));
        self.switch_alone(on, |it| it.replace(on, &old, &new))
    }

    fn change_guard(&mut self, on: usize, conf: &Conf) -> Check {
        let Some(guard) = &conf.parsed.config.guard else { return Ok(()) };
        let element = |seconds| format!("<guard stop_time=\"{seconds}\"");
        let old = element(guard.stop_time.as_secs());
        let new = element(one_of(&mut self.prng, &[1, 2, 6]));
        self.switch_alone(on, |this| this.replace(on, &old, &new))
    }

    /// `cman service move`
    pub(super) fn move_service(&mut self, on: usize, service: &str, target: MoveTarget) {
        if let (Ok(name), false) = (LockName::of_service(service), self.world.is_stalled(on)) {
            self.world.client_request(on, OPERATOR, LockRequest::Move { name, target });
        }
    }

    /// If the host is the coordinator, only it installs the switch, and is then cut off.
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
            self.world.script = None;
        }
        Ok(())
    }

    /// `cman fence confirm`, perhaps with `--former`.
    pub(super) fn confirm(&mut self, on: usize, node: NodeId, is_former: bool) {
        self.world.log(on, || format!("runs `cman fence confirm {node:?}`"));
        let at = self.world.now / 1_000_000_000;
        let step = FenceStep::Done {
            at,
            agent: "administrator".into(),
            period: is_former.then_some(FORMER_MACHINE),
        };
        self.world.client_request(on, OPERATOR, FenceRequest { node, step });
    }
}
