//! Rounds in which machines stay dead for a long time. The survivors must remain a fully usable
//! cluster: they must accept every change of the configuration that does not alter the votes
//! (CF-13). In the end, new machines may replace the dead ones.
//!
//! A *round* is one fault of a random run, with the recovery from it. While the machines are dead,
//! the survivors go through *episodes*, such as a reboot or a rotation of keys.
//!
//! A *host* is a simulated machine, given by its index. A *node* is an entry of the configuration,
//! with an id. A parameter `on` is the host on which a command is given. The *witness* is a
//! tie-breaker that keeps a log on shared storage, its *store*.

use cman_config::{
    ServiceConfig,
    combinations::Arbiter,
    service_settings::{FENCING, Value},
};
use cman_edit::{EditError, EditableFile, Edited, NewService};
use cman_verdict::failover::recovery::Purpose;
use core::time::Duration;
use std::rc::Rc;

use super::{
    Deployment, EVENTS_MAX,
    layout::{node_name, one_of},
    operator::FencedMachine,
};
use crate::{
    scenarios::helpers::{expect, kept_quorum, split, status},
    violation::{Check, Violation},
    witness::{self, StoreAccess, set_store_access},
};

/// How often the operator tries a command that is refused. All attempts together take longer than
/// the stop of the slowest unit.
const ATTEMPTS_MAX: usize = 60;
const ATTEMPT_PAUSE: Duration = Duration::from_secs(1);
const STORE_OUTAGE_MAX: Duration = Duration::from_secs(60);
/// After this many polling periods, a node that is alone has the *sole vote* of the witness, which
/// lasts without access to the store.
const SOLE_VOTE_POLLS: u32 = 12;
const PAUSE_SECONDS_MAX: u64 = 5;
const REBOOT_SECONDS_MAX: u64 = 8;
const KEY_ROTATIONS_MAX: u64 = 3;
/// The longest time from the arrival of the new machines until a survivor dies.
const FAILOVER_DELAY_MAX: Duration = Duration::from_secs(15);
/// The longest that a machine runs after it has been replaced.
const REPLACED_UPTIME_MAX: Duration = Duration::from_secs(20);

impl Deployment<'_> {
    /// What may happen to a survivor. Each function takes its host.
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
        let mut others = self.living_hosts();
        others.retain(|host| *host != victim);
        let survivor = self.prng.choose(&others).unwrap_or(victim);
        if self.once_in(2) {
            // A drained node runs no services, so the operator will have to resume it.
            self.drain(survivor, survivor)?;
        }
        let dying = [victim].into_iter().chain(others).filter(|host| *host != survivor);
        for host in dying.take(self.living_hosts().len() / 2) {
            self.kill_machine(host);
        }
        self.recover()?;

        for _ in 0..=self.prng.below(EVENTS_MAX) {
            let episode = one_of(&mut self.prng, &Self::EPISODES);
            let host = self.draw_host();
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
        self.retry_command(survivor, "node drain", |this| this.drain(survivor, survivor))?;
        self.kill_machine(victim);
        self.recover()?;
        for episode in Self::EPISODES {
            episode(self, survivor)?;
            self.recover()?;
        }
        self.replace_and_fail_over()?;
        self.recover()
    }

    /// Repeats a command until it succeeds, and fails if it never does. The cluster may refuse a
    /// command until it knows that the dead machines are off, so the operator confirms that in
    /// between.
    fn retry_command(
        &mut self,
        on: usize,
        command: &str,
        attempt: impl Fn(&mut Self) -> Result<bool, Violation>,
    ) -> Check {
        for _ in 0..ATTEMPTS_MAX {
            if attempt(self)? {
                return Ok(());
            }
            self.confirm_dead_machines(on);
            self.run_for(ATTEMPT_PAUSE)?;
        }
        self.fail("a quorum can operate", format!("host {on} refuses `cman {command}`"))
    }

    /// Retries a change of the configuration. There is nothing to do if the change is not valid
    /// for this file, or if the file already has it.
    pub(super) fn retry_edit(
        &mut self,
        on: usize,
        command: &str,
        change: impl Fn(&EditableFile) -> Result<Edited, EditError>,
    ) -> Check {
        self.retry_command(on, command, |this| {
            let next =
                this.changed(on, &change).filter(|next| next != this.world.hosts[on].in_force());
            Ok(next.is_none() || this.edit(on, command, &change)?)
        })
    }

    /// Confirms for each dead machine that it is off.
    fn confirm_dead_machines(&mut self, on: usize) {
        for host in self.keepers.machines.dead.clone() {
            let machine = if self.is_configured(host) {
                FencedMachine::Current
            } else {
                FencedMachine::Former
            };
            self.confirm_fenced(on, self.world.hosts[host].node, machine);
        }
    }

    /// Stops a service, removes it, and adds it again under another name. With a quorum device, or
    /// with replicated data while one of its nodes is absent (DR-02, PG-01), the cluster would
    /// refuse that, so the service is only stopped and started.
    fn redefine_service(&mut self, on: usize) -> Check {
        let services =
            self.conf(on).map(|conf| conf.parsed.config.services.clone()).unwrap_or_default();
        let service = services.get(self.prng.index(services.len().max(1)));
        let Some(ServiceConfig { name, addresses, steps, fencing, .. }) = service else {
            return Ok(());
        };

        let is_enabled = false;
        self.retry_edit(on, "service stop", |file| {
            cman_edit::enable_service(file, name, is_enabled)
        })?;
        if self.layout.arbiter == Arbiter::Device || service.is_some_and(ServiceConfig::has_copies)
        {
            let is_enabled = true;
            return self.retry_edit(on, "service start", |file| {
                cman_edit::enable_service(file, name, is_enabled)
            });
        }

        self.retry_edit(on, "service remove", |file| cman_edit::remove_service(file, name))?;
        // Any suffix would do to make the name a new one.
        let name = format!("{name}y");
        let addresses: Vec<_> = addresses.iter().map(ToString::to_string).collect();
        let fencing =
            if steps.is_empty() { None } else { Some((&FENCING, Value::Switch(*fencing))) };
        let service = NewService {
            name: &name,
            addresses: &addresses,
            steps,
            values: fencing.as_slice(),
            ..NewService::default()
        };
        self.retry_edit(on, "service add", |file| cman_edit::add_service(file, &service))
    }

    fn rotate_keys(&mut self, on: usize) -> Check {
        for _ in 0..=self.prng.below(KEY_ROTATIONS_MAX) {
            self.retry_command(on, "key rotate", |this| this.rotate_key(on))?;
        }
        Ok(())
    }

    /// The store of the witness is unreachable, and the program that talks to it may restart
    /// meanwhile. A sole survivor must keep its quorum nevertheless (W-11).
    fn lose_store(&mut self, host: usize) -> Check {
        if self.layout.arbiter != Arbiter::Witness {
            return Ok(());
        }
        self.run_for(self.world.hosts[host].in_force().device_poll * SOLE_VOTE_POLLS)?;
        self.world.lost_quorum.clear();
        set_store_access(
            self.world,
            host,
            StoreAccess { is_unreachable: true, ..StoreAccess::default() },
        );
        self.run_for_up_to(STORE_OUTAGE_MAX / 2)?;
        if self.once_in(2) {
            witness::restart(self.world, host);
        }
        // A change of the configuration during the outage must not cost the quorum either.
        self.rotate_key(host)?;
        self.run_for_up_to(STORE_OUTAGE_MAX / 2)?;

        let has_sole_vote = self.living_hosts() == [host];
        if has_sole_vote { kept_quorum(self.world, &[host]) } else { Ok(()) }
    }

    /// A node is paused for a few seconds. If the others have no majority without it, they must
    /// keep it in their view.
    fn pause_shortly(&mut self, host: usize) -> Check {
        let span = self.seconds_up_to(PAUSE_SECONDS_MAX);
        let daemon_starts =
            |this: &Self| this.world.hosts.iter().map(|host| host.starts).collect::<Vec<_>>();
        let starts_before = daemon_starts(self);
        self.world.stall(host, span);
        self.run_for(span)?;

        // A fencing from an earlier round may have restarted a machine, which changes the view
        // anyway.
        let paused = &self.world.hosts[host];
        let must_stay = self.layout.arbiter == Arbiter::Majority
            && paused.is_alive()
            && daemon_starts(self) == starts_before;
        let mut statuses = self.living_hosts().into_iter().filter_map(|on| status(self.world, on));
        let is_dropped_by_minority = statuses.any(|own| {
            let Some(view) = own.view else { return false };
            let votes: u32 = view.nodes().map(|member| paused.in_force().votes_of(member)).sum();
            view.member_of_node(paused.node).is_none() && votes * 2 <= own.expected_votes
        });
        let is_violated = must_stay && is_dropped_by_minority;
        expect(self.world, !is_violated, "a minority waits for a paused node")
    }

    fn reboot_survivor(&mut self, host: usize) -> Check {
        let span = self.seconds_up_to(REBOOT_SECONDS_MAX);
        self.keepers.machines.reboot(self.world, host, span);
        self.run_for(span)
    }

    /// Fresh machines take the places of the dead ones. Then a survivor dies.
    fn replace_and_fail_over(&mut self) -> Check {
        let survivor = self.draw_host();
        let mut dead = self.keepers.machines.dead.clone();
        dead.retain(|host| self.is_configured(*host));
        for (number, &host) in (1..).zip(&dead) {
            self.confirm_dead_machines(survivor);
            self.run_for(ATTEMPT_PAUSE)?;

            // There is only one spare host, and it replaces the last dead node. The other nodes are
            // reinstalled under their old ids.
            let new = if number == dead.len() { self.replace_node(survivor, host)? } else { host };
            self.invite(survivor, new);
            self.recover()?;
            if new != host {
                self.boot_replaced(host)?;
            }
        }

        if !dead.is_empty() {
            self.run_for_up_to(FAILOVER_DELAY_MAX)?;
            self.kill_machine(survivor);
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

    /// The replaced machine of a pair is repaired, and runs for a while without contact to the
    /// cluster. This is skipped if its old configuration could give it quorum alone, for example as
    /// the preferred node, because the operator's declaration that it is off would then be false.
    fn boot_replaced(&mut self, host: usize) -> Check {
        let old = self.world.hosts[host].in_force();
        let is_equal_pair = old.votes.iter().map(|(_, votes)| *votes).eq([1, 1]);
        if !is_equal_pair || old.vote_options != Default::default() {
            return Ok(());
        }

        split(self.world, &[host]);
        self.revive(host);
        self.run_for_up_to(REPLACED_UPTIME_MAX)?;
        self.kill_machine(host);
        self.recover()
    }

    /// `cman node replace`: replaces the node of the host `dead` in the configuration with the node
    /// of the spare host, which has another id. Returns the host to invite. That is `dead` itself,
    /// to be reinstalled, if there is no spare or the cluster would refuse the replacement.
    pub(super) fn replace_node(&mut self, on: usize, dead: usize) -> Result<usize, Violation> {
        // The spare is the first host after those that are nodes.
        let spare = self.layout.nodes;
        let replace = |file: &EditableFile| {
            cman_edit::replace_node(
                file,
                &node_name(dead),
                &node_name(spare),
                cman_edit::NewAddress::Inherited,
            )
        };
        let spare_id = self.world.hosts.get(spare).map(|host| host.node);
        // A dry run of the edit. `position` finds a node only if the configuration contains it.
        let would_add_spare =
            self.changed(on, replace).and_then(|next| next.position(spare_id?)).is_some();

        // A new node with most of the votes could form a second cluster, so the members refuse it.
        let cluster = self.world.hosts[on].in_force();
        let all_votes: u32 = cluster.votes.iter().map(|(_, votes)| votes).sum();
        let has_most_votes = cluster.votes_of(self.world.hosts[dead].node) * 2 > all_votes;
        if !would_add_spare || has_most_votes || self.layout.arbiter == Arbiter::Device {
            return Ok(dead);
        }

        self.retry_command(on, "node replace", |this| {
            // An attempt that was interrupted by a failure can still take effect later.
            let is_spare_configured =
                spare_id.and_then(|id| this.world.hosts[on].in_force().position(id)).is_some();
            let is_done = is_spare_configured || this.edit(on, "node replace", replace)?;
            if !is_done {
                // Before the next attempt, the operator declares that the absent nodes are off.
                this.confirm_absent_off(on, Purpose::Retire)?;
            }
            Ok(is_done)
        })?;

        self.run_for(ATTEMPT_PAUSE)?;
        if let Some(mirror) = &mut self.keepers.mirror {
            mirror.replace_host(dead, spare);
        }
        if let Some(database) = &mut self.keepers.database {
            database.replace_host(dead, spare);
        }
        // The spare now counts as a node, but as a dead one until the caller invites it.
        self.layout.nodes += 1;
        self.kill_machine(spare);
        // Sometimes the survivor reboots before the new machine has joined.
        if self.once_in(3) {
            self.reboot_survivor(on)?;
            self.recover()?;
        }
        Ok(spare)
    }
}
