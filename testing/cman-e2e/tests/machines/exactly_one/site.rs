//! Three machines, of which n1 and n2 run services. n1 has the layout of control groups of the
//! host, and n2 the unified one.

use crate::wait_for_members;
use anyhow::{Context, Result, ensure};
use cman_e2e::{
    conf::Conf,
    lab::Lab,
    machines::{
        INSTALLED, Machines, from_environment,
        overlaps::{OverlapWatch, Reader},
        watchdog::FAKE_WATCHDOG,
    },
    timeout::TIMEOUT,
};
use std::{
    collections::BTreeSet,
    sync::{Mutex, PoisonError},
    time::Duration,
};

pub(super) use cman_e2e::machines::watchdog::IS_RESET;

pub(super) const PAIR: [usize; 2] = [1, 2];

/// It runs no service and suffers no fault, so it gives the commands.
pub(super) const OPERATOR: usize = 3;

/// Bound for what the keeper does after more than a minute.
pub(super) const LATE: Duration = Duration::from_secs(140);

/// The other one of the pair.
pub(super) const fn other(node: usize) -> usize {
    3 - node
}

pub(super) struct Site {
    watch: OverlapWatch,
    /// The processes and mounts that must never be on both nodes, up to the end of the test.
    exclusive: Mutex<BTreeSet<String>>,
    pub(super) machines: Machines,
}

impl Site {
    pub(super) fn new() -> Result<Self> {
        let machines =
            Machines::new(Lab::new(3)?, &from_environment(INSTALLED)?).with_unified_groups(&[2]);
        let all = machines.all();
        machines.boot(&all)?;
        machines.run(2, "test -e /sys/fs/cgroup/cgroup.controllers")?;
        machines.configure(&Conf::new(3))?;
        machines.run_on(&all, "systemctl enable --now cman")?;
        wait_for_members(&machines, 3)?;
        Ok(Self {
            watch: OverlapWatch::start(&machines, &PAIR),
            exclusive: Mutex::default(),
            machines,
        })
    }

    /// The watchdogs are plain files, so a reset is only a line in the journal.
    pub(super) fn with_fencing() -> Result<Self> {
        let site = Self::new()?;
        let script = format!("{FAKE_WATCHDOG}\necho f /dev/watchdog >/etc/tmpfiles.d/fake.conf");
        site.machines.run_on(&site.machines.all(), &script)?;
        site.cman("--yes fence watchdog pacemakerd")?;
        Ok(site)
    }

    /// Runs a script with the functions of `units.sh` on the pair.
    pub(super) fn prepare(&self, script: &str) -> Result<()> {
        self.prepare_on(&PAIR, script)
    }

    pub(super) fn prepare_on(&self, nodes: &[usize], script: &str) -> Result<()> {
        let script = format!(". ./units.sh\n{script}\nsystemctl daemon-reload");
        for &node in nodes {
            std::fs::write(self.machines.path(node, "root/units.sh")?, include_str!("units.sh"))?;
        }
        self.machines.run_on(nodes, &script).map(drop)
    }

    pub(super) fn run(&self, node: usize, script: &str) -> Result<()> {
        self.machines.run(node, script).map(drop)
    }

    pub(super) fn wait(&self, node: usize, script: &str) -> Result<()> {
        self.machines.repeat(node, script, TIMEOUT)
    }

    /// Returns the output and the messages of a command that succeeds.
    pub(super) fn cman(&self, arguments: &str) -> Result<String> {
        self.machines.run(OPERATOR, &format!("cman {arguments} 2>&1"))
    }

    /// The same for a command that fails.
    pub(super) fn cman_fails(&self, arguments: &str) -> Result<String> {
        self.machines.run(OPERATOR, &format!("! cman {arguments} 2>&1"))
    }

    /// Adds a service that then runs on n1. Returns what the command has printed.
    pub(super) fn add(&self, service: &str, options: &str) -> Result<String> {
        let printed = self.cman(&format!("service add {service} --nodes n1,n2 {options}"))?;
        self.wait_ready(service).map(|()| printed)
    }

    pub(super) fn move_to(&self, service: &str, node: usize) -> Result<()> {
        self.wait_ready(service)?;
        // A node that has just rejoined is listed as a standby a moment before it has quorum.
        self.wait(node, "cman wait --quorum --timeout 1")?;
        self.cman(&format!("service move {service} n{node}")).map(drop)
    }

    /// Waits until a service runs, and could move.
    pub(super) fn wait_ready(&self, service: &str) -> Result<()> {
        let row = format!(r#""name":"{service}"[^}}]*"running"[^}}]*"standby":."n"#);
        self.wait(OPERATOR, &format!("cman service list --json | grep '{row}'"))
    }

    /// Waits until the row of a service continues with this pattern.
    pub(super) fn wait_listed(&self, service: &str, pattern: &str) -> Result<()> {
        let script = format!("cman service list | grep -E '^{service} +{pattern}'");
        self.machines.repeat(OPERATOR, &script, LATE)
    }

    pub(super) fn wait_alarm(&self, pattern: &str) -> Result<()> {
        self.wait(OPERATOR, &format!(r#"! all=$(cman check) && echo "$all" | grep '{pattern}'"#))
    }

    /// Waits until no problem in the status concerns a service, or mentions its name.
    pub(super) fn wait_without_problem(&self, service: &str) -> Result<()> {
        self.machines.wait(&format!("{service} has no problem"), TIMEOUT, || {
            let status = self.machines.run(OPERATOR, "cman status --json")?;
            let status: serde_json::Value = serde_json::from_str(&status)?;
            let problems = status["problems"].as_array().context("`problems` is not a list")?;
            Ok(!problems.iter().any(|problem| problem.to_string().contains(service)))
        })
    }

    pub(super) fn has(&self, node: usize, trace: &str) -> bool {
        Reader::new(&self.machines, node).traces().contains(trace)
    }

    /// Waits until a node has these processes and mounts. The other node must lack them then, and
    /// both must never have had one at once.
    pub(super) fn only_on(&self, node: usize, traces: &[&str]) -> Result<()> {
        let mut reader = Reader::new(&self.machines, node);
        for &trace in traces {
            self.keep_exclusive(trace);
            let what = format!("{trace} is on n{node}");
            self.machines.wait(&what, TIMEOUT, || Ok(reader.traces().contains(trace)))?;
            self.watch.ensure_none([trace])?;
            ensure!(!self.has(other(node), trace), "{trace} is on both nodes");
        }
        Ok(())
    }

    /// Lets the test fail at its end if both nodes have had this process or mount at once.
    pub(super) fn keep_exclusive(&self, trace: &str) {
        self.exclusive.lock().unwrap_or_else(PoisonError::into_inner).insert(trace.to_owned());
    }

    /// Forgets an overlap that the test has caused itself.
    pub(super) fn forget_overlap(&self, trace: &str) {
        let _deliberate = self.watch.take_overlap(trace);
    }

    /// Forgets the overlaps so far.
    pub(super) fn restart_watch(&mut self) {
        self.watch = OverlapWatch::start(&self.machines, &PAIR);
    }

    /// Fails if a program of a node has another process after an action.
    pub(super) fn undisturbed(
        &self,
        node: usize,
        program: &str,
        action: impl FnOnce() -> Result<()>,
    ) -> Result<()> {
        let script = format!("pgrep --oldest -x -r D,R,S {program}");
        let before = self.machines.run(node, &script)?;
        action()?;
        let after = self.machines.run(node, &script).unwrap_or_default();
        ensure!(before == after, "{program} on n{node} has ended");
        Ok(())
    }

    /// Starts a `sleep` in a directory, like a forgotten shell. Returns its pid.
    pub(super) fn occupy(&self, node: usize, directory: &str) -> Result<u32> {
        let script = format!("cd {directory} || exit; sleep infinity >/dev/null 2>&1 & echo $!");
        Ok(self.machines.run(node, &script)?.trim().parse()?)
    }

    pub(super) fn cut_off(&mut self, node: usize) -> Result<()> {
        self.machines.lab_mut().partition(&[&[node], &[other(node), OPERATOR]])
    }

    /// Runs a test, checks that there were no two writers and no false fencing, and adds the
    /// journals to a failure.
    pub(super) fn test(mut self, test: impl FnOnce(&mut Self) -> Result<()>) -> Result<()> {
        let outcome = test(&mut self);
        let exclusive = self.exclusive.lock().unwrap_or_else(PoisonError::into_inner);
        // Two writers are the likely cause of whatever else has failed, so they are reported first.
        let one_writer = self.watch.ensure_none(exclusive.iter().map(String::as_str));
        one_writer
            .and(outcome)
            .and_then(|()| self.machines.ensure_no_reset())
            .with_context(|| self.report(""))
    }

    /// The last lines with this word of the list and of the journals. Ends of the keeper and pauses
    /// of the machine concern all services, so they are always included.
    pub(super) fn report(&self, word: &str) -> String {
        let journal =
            "journalctl -o short-precise -t systemd -t cman-services -t cman-guard -t cmand";
        let lines = |(node, command)| {
            let others = "-e cman-services.service -e panicked -e 'was stopped for'";
            let script = format!("{command} | grep -e '{word}' {others} | tail -n 40");
            self.machines.run(node, &script).unwrap_or_default()
        };
        [(OPERATOR, "cman service list"), (1, journal), (2, journal)].map(lines).join("\n")
    }
}
