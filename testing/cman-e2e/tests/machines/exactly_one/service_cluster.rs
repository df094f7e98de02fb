//! The fixture for tests of services: a cluster of three containers with systemd.
//!
//! n1 and n2, the *pair*, run the services. n3 provides the third vote and gives the commands. n1
//! has the host's layout of control groups and n2 the unified one, so a service that moves is
//! tested with both.
//!
//! A *trace* is evidence that a service is running on a machine: the name of a process, or the
//! directory of a mount. A background thread samples the traces of the pair throughout a test. An
//! *overlap* is a time in which both nodes had the same trace.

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

/// The node that gives the commands. Most tests run no service and cause no fault there.
pub(super) const OPERATOR: usize = 3;

/// The timeout for things that cman deliberately does only after a minute or more.
pub(super) const LONG_TIMEOUT: Duration = Duration::from_secs(140);

/// Returns the other node of the pair.
pub(super) const fn other(node: usize) -> usize {
    3 - node
}

pub(super) struct ServiceCluster {
    watch: OverlapWatch,
    /// The traces for which an overlap makes the test fail.
    exclusive: Mutex<BTreeSet<String>>,
    pub(super) machines: Machines,
}

impl ServiceCluster {
    /// Boots the machines, and forms a cluster without fencing.
    pub(super) fn new() -> Result<Self> {
        let machines =
            Machines::new(Lab::new(3)?, &from_environment(INSTALLED)?).with_unified_groups(&[2]);
        let all = machines.all();
        machines.boot(&all)?;
        // This file exists only in the unified layout.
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

    /// Forms a cluster with watchdog fencing. The watchdogs are plain files, so a reset is only a
    /// line in the journal, for which the script [`IS_RESET`] searches.
    pub(super) fn with_fencing() -> Result<Self> {
        let cluster = Self::new()?;
        // The entry in `tmpfiles.d` creates the fake device again at each boot.
        let script = format!("{FAKE_WATCHDOG}\necho f /dev/watchdog >/etc/tmpfiles.d/fake.conf");
        cluster.machines.run_on(&cluster.machines.all(), &script)?;
        cluster.cman("--yes fence watchdog pacemakerd")?;
        Ok(cluster)
    }

    /// Runs a script that creates units on both nodes of the pair, and reloads systemd. The script
    /// may use the shell functions of `units.sh`.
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

    /// Repeats a script on a node until it succeeds.
    pub(super) fn wait_until(&self, node: usize, script: &str) -> Result<()> {
        self.machines.repeat(node, script, TIMEOUT)
    }

    /// Runs `cman` on the operator's node, and expects it to succeed. Returns its standard output
    /// together with its standard error.
    pub(super) fn cman(&self, arguments: &str) -> Result<String> {
        self.machines.run(OPERATOR, &format!("cman {arguments} 2>&1"))
    }

    /// Like [`Self::cman`], but expects the command to fail.
    pub(super) fn cman_fails(&self, arguments: &str) -> Result<String> {
        self.machines.run(OPERATOR, &format!("! cman {arguments} 2>&1"))
    }

    /// Adds a service that prefers n1, and waits until it has a standby. Returns what the command
    /// has printed.
    pub(super) fn add(&self, service: &str, options: &str) -> Result<String> {
        let printed = self.cman(&format!("--yes service add {service} --nodes n1,n2 {options}"))?;
        self.wait_for_standby(service)?;
        Ok(printed)
    }

    pub(super) fn move_to(&self, service: &str, node: usize) -> Result<()> {
        self.wait_for_standby(service)?;
        // A node that has just rejoined is listed as a standby a moment before it has quorum.
        self.wait_until(node, "cman wait --quorum --timeout 1")?;
        self.cman(&format!("service move {service} n{node}")).map(drop)
    }

    /// Waits until a service is running, and another node is ready to take it over.
    pub(super) fn wait_for_standby(&self, service: &str) -> Result<()> {
        // The JSON object of the service must say that it is running, and list at least one
        // standby.
        let row = format!(r#""name":"{service}"[^}}]*"running"[^}}]*"standby":."n"#);
        self.wait_until(OPERATOR, &format!("cman service list --json | grep '{row}'"))
    }

    /// Waits until `cman service list` has a row in which the name of the service is followed by
    /// this regular expression.
    pub(super) fn wait_until_listed(&self, service: &str, pattern: &str) -> Result<()> {
        let script = format!("cman service list | grep -E '^{service} +{pattern}'");
        self.machines.repeat(OPERATOR, &script, LONG_TIMEOUT)
    }

    /// Waits until `cman check` fails, and prints a line that matches the pattern.
    pub(super) fn wait_for_alarm(&self, pattern: &str) -> Result<()> {
        self.wait_until(
            OPERATOR,
            &format!(r#"! all=$(cman check) && echo "$all" | grep '{pattern}'"#),
        )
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

    pub(super) fn has_trace(&self, node: usize, trace: &str) -> bool {
        Reader::new(&self.machines, node).traces().contains(trace)
    }

    /// Waits until a node has these traces. Fails if the other node of the pair has one of them
    /// too, or if there was an overlap earlier.
    pub(super) fn expect_only_on(&self, node: usize, traces: &[&str]) -> Result<()> {
        let mut reader = Reader::new(&self.machines, node);
        for &trace in traces {
            self.keep_exclusive(trace);
            let what = format!("{trace} is on n{node}");
            self.machines.wait(&what, TIMEOUT, || Ok(reader.traces().contains(trace)))?;
            self.watch.ensure_none([trace])?;
            ensure!(!self.has_trace(other(node), trace), "{trace} is on both nodes");
        }
        Ok(())
    }

    /// Makes the test fail at its end if this trace has had an overlap.
    pub(super) fn keep_exclusive(&self, trace: &str) {
        self.exclusive.lock().unwrap_or_else(PoisonError::into_inner).insert(trace.to_owned());
    }

    /// Forgets an overlap that the test has caused itself.
    pub(super) fn forget_overlap(&self, trace: &str) {
        let _deliberate = self.watch.take_overlap(trace);
    }

    /// Forgets all overlaps so far.
    pub(super) fn restart_watch(&mut self) {
        self.watch = OverlapWatch::start(&self.machines, &PAIR);
    }

    /// Runs an action, and fails if the program on this node has ended or was restarted meanwhile.
    pub(super) fn expect_undisturbed(
        &self,
        node: usize,
        program: &str,
        action: impl FnOnce() -> Result<()>,
    ) -> Result<()> {
        // The states D, R and S leave out zombies and stopped processes.
        let script = format!("pgrep --oldest -x -r D,R,S {program}");
        let before = self.machines.run(node, &script)?;
        action()?;
        let after = self.machines.run(node, &script).unwrap_or_default();
        ensure!(before == after, "{program} on n{node} has ended");
        Ok(())
    }

    /// Keeps a directory busy with a `sleep`, as a forgotten shell would. Returns its pid.
    pub(super) fn occupy(&self, node: usize, directory: &str) -> Result<u32> {
        let script = format!("cd {directory} || exit; sleep infinity >/dev/null 2>&1 & echo $!");
        Ok(self.machines.run(node, &script)?.trim().parse()?)
    }

    pub(super) fn cut_off(&mut self, node: usize) -> Result<()> {
        self.machines.lab_mut().partition(&[&[node], &[other(node), OPERATOR]])
    }

    /// Runs a test, and then checks that there was no overlap, and that no node was fenced without
    /// need. The error of a failed test includes the journals.
    pub(super) fn test(mut self, test: impl FnOnce(&mut Self) -> Result<()>) -> Result<()> {
        let outcome = test(&mut self);

        let exclusive = self.exclusive.lock().unwrap_or_else(PoisonError::into_inner);
        // An overlap is the likely cause of any other failure, so it is reported first.
        let no_overlap = self.watch.ensure_none(exclusive.iter().map(String::as_str));
        no_overlap
            .and(outcome)
            .and_then(|()| self.machines.ensure_no_reset())
            .with_context(|| self.report(""))
    }

    /// Returns the last lines of the service list and of the journals that contain this word. Lines
    /// about the end of `cman-services` or about a pause of the machine concern all services, so
    /// they are always included.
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
