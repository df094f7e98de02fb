//! Rounds in which machines stay dead for long. The living ones must accept each change that keeps
//! the votes (CF-13), and then get new partners.

use cman_config::{
    ServiceConfig,
    combinations::Arbiter,
    service_settings::{FENCING, Value},
};
use cman_edit::{EditError, EditableFile, Edited, NewService};
use cman_failover_plan::recovery::Purpose;
use core::time::Duration;
use std::rc::Rc;

use super::{
    Deployment, EVENTS_MAX,
    layout::{node_name, one_of},
};
use crate::{
    scenarios::helpers::{expect, kept_quorum, split, status},
    violation::{Check, Violation},
    witness::{self, Way, set_way},
};

/// How often the operator repeats a refused command: for longer than the slowest unit stops.
const ATTEMPTS_MAX: usize = 60;
const ATTEMPT_PAUSE: Duration = Duration::from_secs(1);
const STORE_OUTAGE_MAX: Duration = Duration::from_secs(60);
/// After so many periods a node that is alone has the sole vote.
const SOLE_VOTE_POLLS: u32 = 12;
const PAUSE_SECONDS_MAX: u64 = 5;

impl Deployment<'_> {
    /// What may happen to a survivor.
    const EPISODES: [fn(&mut Self, usize) -> Check; 7] = [
        Self::redefine_service,
        Self::rotate_keys,
        Self::lose_store,
        Self::pause_shortly,
        Self::reboot_survivor,
        Self::maintain,
        Self::operate,
    ];

    /// Up to half of the machines die. They may return later, or be replaced now.
    pub(super) fn survive(&mut self, victim: usize) -> Check {
        let mut others = self.hosts();
        others.retain(|host| *host != victim);
        let survivor = self.prng.choose(&others).unwrap_or(victim);
        if self.once_in(2) {
            self.drain(survivor, survivor, true)?;
        }
        let dying = [victim].into_iter().chain(others).filter(|host| *host != survivor);
        dying.take(self.hosts().len() / 2).for_each(|host| self.bury(host));
        self.recover()?;
        for _ in 0..=self.prng.below(EVENTS_MAX) {
            let (episode, host) = (one_of(&mut self.prng, &Self::EPISODES), self.draw_host());
            episode(self, host)?;
            self.recover()?;
        }
        if self.once_in(2) {
            self.replace_and_fail_over()?;
        }
        Ok(())
    }

    /// One machine of a pair dies while the other one is drained, and each episode follows.
    pub(crate) fn survive_everything(&mut self, victim: usize, survivor: usize) -> Check {
        self.insist(survivor, "node drain", |it| it.drain(survivor, survivor, true))?;
        self.bury(victim);
        self.recover()?;
        for episode in Self::EPISODES {
            episode(self, survivor)?;
            self.recover()?;
        }
        self.replace_and_fail_over()?;
        self.recover()
    }

    /// Repeats a command until it succeeds. A refusal may ask for `cman node confirm-off`.
    fn insist(
        &mut self,
        on: usize,
        command: &str,
        attempt: impl Fn(&mut Self) -> Result<bool, Violation>,
    ) -> Check {
        for _ in 0..ATTEMPTS_MAX {
            if attempt(self)? {
                return Ok(());
            }
            self.confirm_off(on);
            self.pass(ATTEMPT_PAUSE)?;
        }
        self.fail("a quorum can operate", format!("host {on} refuses `cman {command}`"))
    }

    /// The same for a change of the file, unless the file does not permit it, or has it already.
    pub(super) fn insist_on_edit(
        &mut self,
        on: usize,
        command: &str,
        change: impl Fn(&EditableFile) -> Result<Edited, EditError>,
    ) -> Check {
        self.insist(on, command, |it| {
            let next = it.changed(on, &change).filter(|next| next != it.world.hosts[on].in_force());
            Ok(next.is_none() || it.edit(on, command, &change)?)
        })
    }

    /// `cman node confirm-off` for all dead machines.
    fn confirm_off(&mut self, on: usize) {
        for host in self.keepers.machines.dead.clone() {
            self.confirm(on, self.world.hosts[host].node, !self.is_wanted(host));
        }
    }

    /// Stops a service, and adds its work under another name. A quorum device permits only the
    /// stop and the start, and so does DRBD while one of its nodes is absent (DR-02).
    fn redefine_service(&mut self, on: usize) -> Check {
        let services =
            self.conf(on).map(|it| it.parsed.config.services.clone()).unwrap_or_default();
        let service = services.get(self.prng.index(services.len().max(1)));
        let Some(ServiceConfig { name, addresses, steps, fencing, .. }) = service else {
            return Ok(());
        };
        self.insist_on_edit(on, "service stop", |it| cman_edit::enable_service(it, name, false))?;
        if self.layout.arbiter == Arbiter::Device || steps.iter().any(|step| step.drbd().is_some())
        {
            return self.insist_on_edit(on, "service start", |it| {
                cman_edit::enable_service(it, name, true)
            });
        }
        self.insist_on_edit(on, "service remove", |it| cman_edit::remove_service(it, name))?;
        let name = format!("{name}y");
        let addresses: Vec<_> = addresses.iter().map(ToString::to_string).collect();
        let fencing = steps.first().map(|_| (&FENCING, Value::Switch(*fencing)));
        let service = NewService {
            name: &name,
            addresses: &addresses,
            steps,
            values: fencing.as_slice(),
            ..NewService::default()
        };
        self.insist_on_edit(on, "service add", |it| cman_edit::add_service(it, &service))
    }

    fn rotate_keys(&mut self, on: usize) -> Check {
        (0..=self.prng.below(3))
            .try_for_each(|_| self.insist(on, "key rotate", |it| it.rotate_key(on)))
    }

    /// The store of the witness is away, and its program may restart meanwhile. A sole survivor
    /// needs neither from feature level 3 on (W-11).
    fn lose_store(&mut self, host: usize) -> Check {
        if self.layout.arbiter != Arbiter::Witness {
            return Ok(());
        }
        self.pass(self.world.hosts[host].in_force().device_poll * SOLE_VOTE_POLLS)?;
        self.world.lost_quorum.clear();
        set_way(self.world, host, Way { is_away: true, ..Way::default() });
        self.pass_up_to(STORE_OUTAGE_MAX / 2)?;
        if self.once_in(2) {
            witness::restart(self.world, host);
        }
        self.rotate_key(host)?;
        self.pass_up_to(STORE_OUTAGE_MAX / 2)?;
        let has_sole_vote = self.hosts() == [host] && self.has_level_3(host);
        if has_sole_vote { kept_quorum(self.world, &[host]) } else { Ok(()) }
    }

    /// If the others have no majority without the paused node, they keep it in their view.
    fn pause_shortly(&mut self, host: usize) -> Check {
        let span = self.seconds_up_to(PAUSE_SECONDS_MAX);
        // A machine that a pending fencing restarts has no view to keep.
        let starts = |it: &Self| it.world.hosts.iter().map(|host| host.starts).collect::<Vec<_>>();
        let (node, before) = (self.world.hosts[host].node, starts(self));
        self.world.stall(host, span);
        self.pass(span)?;
        let paused = &self.world.hosts[host];
        let must_stay =
            self.layout.arbiter == Arbiter::Majority && paused.is_alive() && starts(self) == before;
        let has_dropped_it =
            self.hosts().into_iter().filter_map(|it| status(self.world, it)).any(|it| {
                let Some(view) = it.view else { return false };
                let votes: u32 =
                    view.nodes().map(|member| paused.in_force().votes_of(member)).sum();
                view.member_of_node(node).is_none() && votes * 2 <= it.expected_votes
            });
        expect(self.world, !(must_stay && has_dropped_it), "a minority waits for a paused node")
    }

    fn reboot_survivor(&mut self, host: usize) -> Check {
        let span = self.seconds_up_to(8);
        self.keepers.machines.reboot(self.world, host, span);
        self.pass(span)
    }

    /// Fresh machines take the places of the dead ones. Then a survivor dies.
    fn replace_and_fail_over(&mut self) -> Check {
        let survivor = self.draw_host();
        let mut dead = self.keepers.machines.dead.clone();
        dead.retain(|host| self.is_wanted(*host));
        for (number, &host) in (1..).zip(&dead) {
            self.confirm_off(survivor);
            self.pass(ATTEMPT_PAUSE)?;
            let new = if number == dead.len() { self.give_place(survivor, host)? } else { host };
            self.invite(survivor, new);
            self.recover()?;
            if new != host {
                self.boot_replaced(host)?;
            }
        }
        if !dead.is_empty() {
            self.pass_up_to(Duration::from_secs(15))?;
            self.bury(survivor);
        }
        Ok(())
    }

    /// A new machine starts with the file and the key of a host, and without any state. That is the
    /// effect of `cman join`, and of `cman restore`.
    pub(super) fn invite(&mut self, from: usize, new: usize) {
        let file = Rc::clone(self.world.hosts[from].in_force());
        self.install_anew(new, &file);
        self.world.copy_marked_config(new, &file);
        self.world.hosts[new].keys = vec![self.world.hosts[from].keys[0]];
        self.revive(new);
    }

    /// The former partner of a pair is repaired, and runs for a while without contact. As the
    /// preferred node it would have quorum, against the declaration.
    fn boot_replaced(&mut self, host: usize) -> Check {
        let old = self.world.hosts[host].in_force();
        if old.votes.iter().map(|it| it.1).ne([1, 1]) || old.vote_options != Default::default() {
            return Ok(());
        }
        split(self.world, &[host]);
        self.revive(host);
        self.pass_up_to(Duration::from_secs(20))?;
        self.bury(host);
        self.recover()
    }

    /// Gives the place of a dead node to the spare host, which has another id. Returns the host to
    /// invite: that of the dead node if there is no spare, or if the votes forbid it.
    pub(super) fn give_place(&mut self, on: usize, dead: usize) -> Result<usize, Violation> {
        let spare = self.layout.nodes;
        let replace = |file: &EditableFile| {
            cman_edit::replace_node(
                file,
                &node_name(dead),
                &node_name(spare),
                cman_edit::NewAddress::Inherited,
            )
        };
        let id = self.world.hosts.get(spare).map(|host| host.node);
        let has_id = self.changed(on, replace).and_then(|next| next.position(id?)).is_some();
        // A new node with most of the votes could form a second cluster, so the members refuse it.
        let cluster = self.world.hosts[on].in_force();
        let all_votes: u32 = cluster.votes.iter().map(|(_, votes)| votes).sum();
        let has_most_votes = cluster.votes_of(self.world.hosts[dead].node) * 2 > all_votes;
        if !has_id || has_most_votes || self.layout.arbiter == Arbiter::Device {
            return Ok(dead);
        }
        self.insist(on, "node replace", |it| {
            // An attempt that was interrupted by a failure can still take effect later.
            let has_place = id.and_then(|id| it.world.hosts[on].in_force().position(id)).is_some();
            let is_done = has_place || it.edit(on, "node replace", replace)?;
            if !is_done {
                it.confirm_absent_off(on, Purpose::Retire)?;
            }
            Ok(is_done)
        })?;
        self.pass(ATTEMPT_PAUSE)?;
        self.keepers.mirror.iter_mut().for_each(|mirror| mirror.replace_host(dead, spare));
        self.layout.nodes += 1;
        self.bury(spare);
        if self.once_in(3) {
            self.reboot_survivor(on)?;
            self.recover()?;
        }
        Ok(spare)
    }
}
