//! Carries out the events of an episode: causes each fault or gives each command, and ends it
//! again.
//!
//! Each event has a thread, so that they overlap. An event can fail to have an effect, because an
//! earlier one has switched its machine off or has cost the cluster its quorum. That is recorded,
//! and is an error only if the event came alone.

use super::{
    action::{self, Action, Program},
    client::Client,
    plan::{Cue, Event, Role},
    repairs::{Repair, Repairs},
    servers::{Servers, WAIT_MAX, in_parallel},
    setup::Setup,
    storage::Storage,
    testbed::Operation,
};
use crate::machines::sql_client::SqlSession;
use anyhow::{Context, Result, ensure};
use std::{
    ops::Range,
    sync::{Mutex, PoisonError},
    thread,
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

/// More than PostgreSQL's `max_connections`.
const RUSH_SESSIONS_MAX: usize = 200;

/// Afterwards, not even a small file fits.
const FILL_STATE: &str = "cd /var/lib/cman
    fallocate --length $(df --output=avail --block-size 1 . | tail -n 1) filler || true
    cat /dev/zero >>filler || true
    for n in $(seq 99); do echo >filler$n || exit 0; done; exit 1";

/// PostgreSQL ends itself if it has no room for a checkpoint or a new file of its log. The first
/// command makes sure that it needs neither for the next minutes.
const FILL_DATA: &str = "setpriv --reuid postgres psql -Xq \
        -c 'SELECT pg_switch_wal() WHERE NOT pg_is_in_recovery()' -c CHECKPOINT
    fallocate --length $(df --output=avail --block-size 1 . | tail -n 1) filler || true
    setpriv --reuid postgres cat /dev/zero >>filler || true";

/// Files that exist could still be written if only the directory were immutable.
const FORBID_WRITES: &str = "chattr -R +i /var/lib/cman; pkill -KILL -x postgres || true";
const ALLOW_WRITES: &str = "chattr -R -i /var/lib/cman";

const BLOCK_STOP: &str = r"mkdir -p /run/systemd/system/postgresql@.service.d
    printf '[Service]\nExecStop=\nExecStop=sleep infinity\nTimeoutStopSec=infinity\n' \
        >/run/systemd/system/postgresql@.service.d/endless.conf
    systemctl daemon-reload; pkill -STOP -x postgres";
const UNBLOCK_STOP: &str = "rm -f /run/systemd/system/postgresql@.service.d/endless.conf
    pkill -CONT -x postgres || true; pkill -xf 'sleep infinity' || true
    systemctl daemon-reload";

/// Freezes the process that sends the log to the standby.
const STALL_REPLICATION: &str = "pkill -STOP --uid postgres --full '^postgres: .*walsender'";
const RESUME_REPLICATION: &str =
    "pkill -CONT --uid postgres --full '^postgres: .*walsender' || true";

/// Process 1 ignores SIGSTOP, so systemd is frozen through its control group.
const HANG: &str = "echo 1 >/sys/fs/cgroup/init.scope/cgroup.freeze; pkill -STOP -x cmand";
const END_HANG: &str =
    "pkill -CONT -x cmand || true; echo 0 >/sys/fs/cgroup/init.scope/cgroup.freeze";

/// An event as it has happened.
#[derive(Clone, Debug)]
pub(super) struct Happening {
    pub(super) name: String,
    pub(super) is_command: bool,
    pub(super) cuts_power: bool,
    pub(super) machine: usize,
    /// From its cause until its repair.
    pub(super) time: Range<Instant>,
    /// Why it had no effect, or not all of it.
    pub(super) failure: Option<String>,
}

/// What has to be undone to end one event.
#[derive(Default)]
struct Undo {
    repairs: Vec<Repair>,
    sessions: Vec<SqlSession>,
}

/// One episode in progress.
pub(super) struct Episode<'a> {
    pub(super) servers: Servers<'a>,
    pub(super) repairs: &'a Repairs<'a>,
    pub(super) setup: &'a Setup<'a>,
    pub(super) client: &'a Client,
    /// The machine that ran the database at the beginning.
    pub(super) holder: usize,
    pub(super) events: &'a [Event],
    pub(super) happenings: Mutex<Vec<Happening>>,
}

impl Episode<'_> {
    /// Carries out all events, and returns them in the order in which they began.
    pub(super) fn run(self) -> Vec<Happening> {
        self.run_from(0);
        let mut happenings = self.happenings.into_inner().unwrap_or_else(PoisonError::into_inner);
        happenings.sort_by_key(|happening| happening.time.start);
        happenings
    }

    /// The plan of the episode, in one line.
    pub(super) fn describe(&self) -> String {
        let mut parts = Vec::new();
        for event in self.events {
            let role = event.role(self.servers.settings().storage);
            let name = self.servers.name(self.machine_of(event));
            let cue = match event.cue {
                _ if parts.is_empty() => String::new(),
                Cue::Start => format!("{:.1?} after its start, ", event.delay),
                Cue::Repair => format!("{:.1?} after its repair, ", event.delay),
                Cue::Boot => format!("{:.1?} after its machine is back, ", event.delay),
            };
            let length = if event.length.is_zero() {
                String::new()
            } else {
                format!(" for {:.1?}", event.length)
            };
            parts.push(format!("{cue}{} on the {role} {name}{length}", event.action));
        }
        parts.join("; ")
    }

    fn machine_of(&self, event: &Event) -> usize {
        let storage = self.servers.settings().storage;
        let count = self.servers.all().count();
        match event.role(storage) {
            Role::Holder | Role::Standby => {
                (self.holder - 1 + event.offset) % storage.database_machines(count) + 1
            }
            Role::Voter => count,
        }
    }

    /// Carries out one event, and starts the next one at its cue.
    fn run_from(&self, index: usize) {
        let Some(event) = self.events.get(index) else { return };
        if self.servers.sleep(event.delay).is_err() {
            return;
        }
        let machine = self.machine_of(event);
        let next_cue = self.events.get(index + 1).map(|next| next.cue);

        thread::scope(|scope| {
            let give_cue = |cue| {
                if next_cue == Some(cue) {
                    scope.spawn(|| self.run_from(index + 1));
                }
            };
            let began = Instant::now();
            let mut undo = Undo::default();
            let caused = self.cause(event, machine, &mut undo);
            give_cue(Cue::Start);

            let held = caused.and_then(|()| self.hold(event));
            give_cue(Cue::Repair);
            drop(undo.sessions);
            // A repair that fails now is repeated at the end of the episode.
            let _remains_due = in_parallel(&undo.repairs, |repair| self.repairs.attempt(repair));
            let repaired = Instant::now();
            let result = held.and_then(|()| self.complete(event, machine));

            let happening = Happening {
                name: event.action.to_string(),
                is_command: event.action.is_command(),
                cuts_power: event.action.operation() == Some(Operation::PowerOff),
                machine,
                time: began..repaired,
                failure: result.err().map(|error| format!("{error:#}")),
            };
            self.happenings.lock().unwrap_or_else(PoisonError::into_inner).push(happening);

            if next_cue == Some(Cue::Boot) {
                // An earlier event may keep the machine away, and the next one then comes all the
                // same.
                let _is_still_away =
                    self.servers.retry(WAIT_MAX / 2, || self.repairs.revive(machine));
                give_cue(Cue::Boot);
            }
        });
    }

    /// Whether this event is not repaired before the client writes again.
    fn lasts_until_served(&self, event: &Event) -> bool {
        self.events.len() == 1 && event.action.is_partial_failure()
    }

    fn hold(&self, event: &Event) -> Result<()> {
        self.servers.sleep(event.length)?;
        if self.lasts_until_served(event) {
            let now = Instant::now();
            self.servers.retry(WAIT_MAX, || {
                ensure!(
                    self.client.has_written_since(now),
                    "the outage lasts as long as the fault"
                );
                Ok(())
            })?;
        }
        Ok(())
    }

    fn cause(&self, event: &Event, machine: usize, undo: &mut Undo) -> Result<()> {
        let servers = self.servers;
        let name = servers.name(machine);
        let other = machine % servers.all().count() + 1;
        let cman = |machine, arguments: &str| {
            servers.run_long(machine, &format!("cman --yes {arguments}")).map(drop)
        };
        let all: Vec<_> = servers.all().collect();
        let settings = servers.settings();
        let mount_point = settings.storage.mount_point();
        // Without the test, a script could freeze or fill the root file system.
        let on_data_disk = |script| format!("cd {mount_point}; mountpoint --quiet .\n{script}");

        match event.action {
            Action::Replacement => {
                // The machine must not rejoin when it boots, because it is going to lose its state.
                servers.run(machine, "systemctl disable cman; sync --file-system /etc")?;
                self.operate(Operation::PowerOff, &[machine], undo)
            }
            Action::Blackout => {
                let mut machines = all;
                machines.retain(|each| settings.has_database(*each) || *each == machine);
                self.operate(Operation::PowerOff, &machines, undo)
            }
            Action::PowerCutWithLag => {
                self.script(event, machine, STALL_REPLICATION, RESUME_REPLICATION, undo)?;
                servers.sleep(action::lag(settings))?;
                self.operate(Operation::PowerOff, &[machine], undo)
            }
            Action::DiskFails if settings.storage == Storage::Copies => {
                // cman does not mount this disk, so its file system stays dead until a reboot.
                undo.repairs.push(self.repairs.register_reboot(machine)?);
                self.operate(Operation::FailDisk, &[machine], undo)
            }
            Action::SwitchInterrupted => self.operate(Operation::Unplug, &all, undo),
            Action::WitnessAway => self.operate(Operation::HangWitness, &all, undo),
            Action::PowerCut
            | Action::LongPause
            | Action::ShortPause
            | Action::CablePulled
            | Action::PortInterrupted
            | Action::DiskFails
            | Action::DiskHangs
            | Action::WitnessHangs => {
                self.operate(event.action.operation().context("no operation")?, &[machine], undo)
            }

            Action::CutOff => self.cut_off(event, machine, undo),
            Action::StateUnwritable => {
                self.script(event, machine, FORBID_WRITES, ALLOW_WRITES, undo)
            }
            Action::StateFull => {
                self.script(event, machine, FILL_STATE, "rm -f /var/lib/cman/filler*", undo)?;
                // The daemons have to store a new key. The command may refuse, but must do no harm.
                let _is_refused = cman(other, "key rotate");
                Ok(())
            }
            Action::EndlessStop => {
                if self.events.len() == 1 {
                    // A hang has no known cause, so an earlier one may have used up the failover.
                    cman(machine, "service start db")?;
                }
                self.script(event, machine, BLOCK_STOP, UNBLOCK_STOP, undo)
            }
            Action::Freeze(program) => {
                let resume = format!("{} || true", signal("CONT", program));
                self.script(event, machine, &signal("STOP", program), &resume, undo)
            }
            Action::Kill(program) => servers.run(machine, &signal("KILL", program)).map(drop),
            Action::Hang => self.script(event, machine, HANG, END_HANG, undo),

            Action::Backup => {
                let thaw = format!("fsfreeze --unfreeze {mount_point} || true");
                self.script(event, machine, &on_data_disk("fsfreeze --freeze ."), &thaw, undo)
            }
            Action::DataFull => {
                let make_room = format!("rm -f {mount_point}/filler");
                self.script(event, machine, &on_data_disk(FILL_DATA), &make_room, undo)
            }
            Action::Rush => self.rush(undo),

            Action::Move => cman(machine, "service move db"),
            Action::KeyRotation => cman(machine, "key rotate"),
            Action::Drain => {
                undo.repairs.push(
                    self.repairs
                        .register(Repair::Command(format!("cman --yes node resume {name}"))),
                );
                cman(other, &format!("node drain {name}"))
            }
            Action::Maintenance => {
                undo.repairs.push(
                    self.repairs.register(Repair::Command("cman maintenance end".to_owned())),
                );
                let outage = 6 * settings.tolerance.as_secs();
                cman(machine, &format!("maintenance begin --outage {outage}s --for 20m"))?;
                servers.others(machine).try_for_each(|other| self.cut_off(event, other, undo))
            }
            Action::Reboot => self.reboot(machine),
        }
    }

    /// Does what remains of an event after its repairs.
    fn complete(&self, event: &Event, machine: usize) -> Result<()> {
        match event.action {
            Action::Replacement => self.join_as_new_machine(machine),
            Action::LongPause | Action::ShortPause if self.servers.testbed.has_own_kernels() => {
                // The clock of a paused machine is behind, until something like NTP corrects it.
                let now = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs();
                let _is_off = self.servers.run(machine, &format!("date --set @{now}"));
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// Causes a fault from the outside, on several machines at the same time.
    fn operate(&self, operation: Operation, machines: &[usize], undo: &mut Undo) -> Result<()> {
        let repair = operation.repair().context("this operation is not a fault")?;
        for &machine in machines {
            undo.repairs.push(self.repairs.register(Repair::Operation(machine, repair)));
        }
        in_parallel(machines, |machine| self.servers.testbed.operate(*machine, operation)).map(drop)
    }

    /// Causes a fault with a script on the machine, which `repair` ends.
    fn script(
        &self,
        event: &Event,
        machine: usize,
        cause: &str,
        repair: &str,
        undo: &mut Undo,
    ) -> Result<()> {
        // Normally the trial ends the fault before the machine's own timer does. But nobody can log
        // in while systemd is frozen, so that fault relies on the timer.
        let spare = if event.action == Action::Hang {
            Duration::ZERO
        } else if self.lasts_until_served(event) {
            WAIT_MAX
        } else {
            self.servers.settings().allowance
        };
        let (repair, arm) = self.repairs.register_script(machine, repair, event.length + spare);
        undo.repairs.push(repair);
        self.servers.run(machine, &format!("{arm}\n{cause}")).map(drop)
    }

    /// Drops all packets between a machine and the other nodes.
    fn cut_off(&self, event: &Event, machine: usize, undo: &mut Undo) -> Result<()> {
        let names: Vec<_> =
            self.servers.others(machine).map(|other| self.servers.name(other)).collect();
        // The last rule is for cman's multicasts.
        let cause = format!(
            "peers=$(for name in {}; do getent ahostsv4 $name | cut -d ' ' -f 1; done |
    sort -u | paste -sd ,)
nft -f - <<END
table inet cman_trial {{
    chain input {{ type filter hook input priority 0; ip saddr {{ $peers }} drop; }}
    chain output {{
        type filter hook output priority 0; ip daddr {{ $peers }} drop; udp dport 5404-5405 drop;
    }}
}}
END",
            names.join(" ")
        );
        self.script(
            event,
            machine,
            &cause,
            "nft add table inet cman_trial; nft delete table inet cman_trial",
            undo,
        )
    }

    /// Opens sessions until the database refuses one.
    fn rush(&self, undo: &mut Undo) -> Result<()> {
        while let Ok(session) = self.client.open_session() {
            undo.sessions.push(session);
            ensure!(undo.sessions.len() < RUSH_SESSIONS_MAX, "the database has connections left");
        }
        ensure!(!undo.sessions.is_empty(), "the database has accepted no session");
        Ok(())
    }

    /// Reboots a machine, and waits until it has gone down.
    fn reboot(&self, machine: usize) -> Result<()> {
        let servers = self.servers;
        let boot_before = servers.boot_id(machine)?;
        let _ends_with_the_machine = servers.run(machine, "systemctl reboot");
        servers.retry(WAIT_MAX, || {
            ensure!(
                !servers.boot_id(machine).is_ok_and(|boot| boot == boot_before),
                "it does not shut down"
            );
            Ok(())
        })
    }

    /// Erases what a machine knows of the cluster, and lets it join as the manual describes for a
    /// replacement.
    fn join_as_new_machine(&self, machine: usize) -> Result<()> {
        let servers = self.servers;
        servers.retry(WAIT_MAX, || self.repairs.revive(machine))?;
        self.setup.make_new_machine(machine)?;

        // The survivor of a pair refuses this until the witness has recorded the loss.
        let other = machine % servers.all().count() + 1;
        let replace = format!(
            "cman --yes node replace {} >invitation; cat invitation",
            servers.name(machine)
        );
        let invitation = servers.retry(WAIT_MAX, || servers.run(other, &replace))?;
        let join = invitation.lines().find(|line| line.contains("cman join"));
        servers
            .run_long(machine, join.context("`cman node replace` has printed no command")?)
            .map(drop)
    }
}

fn signal(name: &str, program: Program) -> String {
    format!("pkill -{name} -x '{}'", program.pattern())
}
