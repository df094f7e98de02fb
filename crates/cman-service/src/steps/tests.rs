//! Tests the schedule of a service's steps, the reading of an OCF agent's metadata, and the
//! encoding of new steps for a *trial* on the other nodes.
//!
//! A *step* is a part of a service; here each one is an agent. The node that runs a service
//! *monitors* each step, and a standby *probes* it. A step that may be running has a file called
//! its *trace*, which only a verified stop removes.

use super::*;
use crate::{
    inquiry::Question,
    units::{Activity, Job, Observation, ServiceUnit, UnitState},
};
use cman_config::{Agent, Step};
use cman_reports::Content;
use cman_types::{Instant, lock::LockName};
use core::time::Duration;

/// The indices of the two steps of a [`Node`].
const A: usize = 0;
const B: usize = 1;

/// An agent whose parameters all have the value 1.
fn agent(name: &str, parameters: &[&str]) -> Agent {
    Agent::new(name, parameters.iter().map(|&name| (name.into(), "1".into())).collect())
}

fn list_of_agents(names: &[&str]) -> StepList {
    let steps: Vec<_> = names.iter().map(|name| Step::Agent(agent(name, &[]))).collect();
    StepList::new("db", &steps).unwrap()
}

/// A node with a service whose steps are the agents a and b.
struct Node {
    schedule: Schedule,
    units: Observation,
    progress: [Progress; 2],
    now: Instant,
}

impl Node {
    fn standby() -> Self {
        let list = list_of_agents(&["a", "b"]);
        let unit = |index: usize| {
            let title = Some(list.steps[index].to_string());
            (
                ServiceUnit { name: list.unit(index), title, ..ServiceUnit::default() },
                UnitState::default(),
            )
        };
        let units = Observation { units: vec![unit(A), unit(B)], ..Observation::default() };
        Self {
            schedule: Schedule::new(&list),
            units,
            progress: Default::default(),
            now: Instant::ZERO,
        }
    }

    /// A node that is starting the service, on which only the agent a has started.
    fn holder() -> Self {
        let mut node = Self::standby();
        node.schedule.start(node.now);
        node.unit_state(A).activity = Activity::Active;
        node.progress[A].has_trace = true;
        node
    }

    /// The state of a step's unit, as systemd reports it.
    fn unit_state(&mut self, index: usize) -> &mut UnitState {
        &mut self.units.units[index].1
    }

    /// Lets time pass, and returns the task that is due then.
    fn task_after(&mut self, seconds: u64) -> Option<(usize, Operation)> {
        let is_held = false;
        self.schedule.observe(self.now, &self.units, is_held, |index| self.progress[index].clone());
        self.now += Duration::from_secs(seconds);
        self.schedule.advance(self.now).map(|task| (task.index, task.operation))
    }

    /// Lets `seconds` pass, asserts that `task` is due then, and finishes it with `finding`.
    fn run_task(&mut self, seconds: u64, task: (usize, Operation), finding: Finding) {
        assert_eq!(self.task_after(seconds), Some(task));
        self.schedule.finish(self.now, finding);
    }

    /// The state of a step's unit, after the schedule has added what it knows.
    fn state(&mut self, index: usize) -> UnitState {
        self.task_after(0);
        let mut units = self.units.clone();
        self.schedule.complete(&mut units);
        units.units.remove(index).1
    }
}

fn problem() -> Finding {
    Finding::Problem("broken".into())
}

/// An *obstacle* is a reason why the node cannot take the service over (KP-35).
#[test]
fn a_failed_probe_is_an_obstacle_until_one_passes() {
    let mut node = Node::standby();
    // Later steps are probed first.
    node.run_task(0, (B, Operation::Probe), problem());
    assert!(!node.schedule.is_probed());
    node.run_task(0, (A, Operation::Probe), Finding::Stopped);
    assert_eq!(node.schedule.obstacle().unwrap(), "agent b: broken");

    // A failed probe is repeated after 10 s, and one that has passed after 60 s.
    node.run_task(10, (B, Operation::Probe), Finding::Stopped);
    assert_eq!((node.schedule.obstacle(), node.task_after(49)), (None, None));
    assert_eq!(node.task_after(1), Some((A, Operation::Probe)));
}

/// A probe that fails may have found the remains of a crash, which a stop cleans up. That stop is
/// repeated later only if it has failed itself (KP-35).
#[test]
fn an_unclean_step_is_stopped_once_and_probed_again() {
    let unclean = || Finding::Unclean("stale".into());
    for (stop, is_repeated) in [(Finding::Stopped, false), (problem(), true)] {
        let mut node = Node::standby();
        node.run_task(0, (B, Operation::Probe), Finding::Stopped);
        node.run_task(0, (A, Operation::Probe), unclean());
        assert!(!node.schedule.is_probed() && node.schedule.obstacle().is_none());

        // The keeper gives the step a trace and stops it. The second unclean probe then counts.
        node.progress[A].has_trace = true;
        node.schedule.stop(node.now);
        node.run_task(0, (A, Operation::Stop), stop);
        node.progress[A].has_trace = false;
        node.run_task(0, (A, Operation::Probe), unclean());
        assert_eq!(node.schedule.obstacle().unwrap(), "agent a: stale");

        // A minute later, another cleanup is due only if that stop has failed.
        node.run_task(60, (B, Operation::Probe), Finding::Stopped);
        assert_eq!(node.task_after(0), Some((A, Operation::Probe)));
        assert_eq!(node.schedule.is_cleanup_due(node.now), is_repeated);
    }
}

/// A monitor that passes restarts the count (KP-34).
#[test]
fn three_failed_monitors_in_a_row_end_a_step() {
    let mut node = Node::holder();
    for finding in [problem(), problem(), Finding::Running, problem(), problem(), problem()] {
        assert_eq!(node.state(A).activity, Activity::Active);
        node.run_task(10, (A, Operation::Monitor), finding);
    }

    assert_eq!((node.state(A).activity, &*node.state(A).result), (Activity::Failed, "broken"));
    // systemd still shows the unit of this step as active, so the next start names it.
    assert_eq!(node.schedule.start(node.now), ["cman-service-db-1.service"]);
}

/// The result of a monitor means nothing while systemd restarts the unit (KP-34).
#[test]
fn a_restart_cancels_the_monitor() {
    let mut node = Node::holder();
    assert_eq!(node.task_after(10), Some((A, Operation::Monitor)));
    node.unit_state(A).job = Some(Job::Other);
    assert_eq!(node.task_after(60), None);
}

/// Steps stop in reverse order, because b may still be using a (KP-31).
#[test]
fn a_failed_stop_is_repeated_before_the_earlier_step_stops() {
    let mut node = Node::standby();
    for step in [A, B] {
        node.progress[step].has_trace = true;
        node.unit_state(step).has_processes = true;
    }
    node.progress[B].stop_problem = Some("broken".into());

    node.schedule.stop(node.now);
    node.run_task(0, (B, Operation::Stop), problem());

    // While b has not stopped, a is not touched. Only b has had its chance to stop its processes,
    // so only those are reported as left over.
    assert_eq!(node.task_after(0), None);
    assert_eq!([A, B].map(|index| node.state(index).has_processes), [false, true]);
    assert_eq!(node.state(B).remainder.unwrap(), "agent b has not stopped: broken");

    node.run_task(1, (B, Operation::Stop), Finding::Stopped);
    node.progress[B] = Progress::default();
    assert_eq!(node.task_after(0), Some((A, Operation::Stop)));
    assert!(!node.state(A).is_down() && node.state(B).remainder.is_none());
}

/// A failed stop normally gets the node fenced, which a mere wrong parameter must not (KP-33).
#[test]
fn a_failed_stop_is_harmless_only_if_the_agent_has_never_started_anything() {
    const GENERIC_ERROR: i32 = 1;
    const WRONG_PARAMETERS: i32 = 6;
    // The second argument says whether the agent has rejected the start as misconfigured. `probe`
    // is the exit status of a probe after the failed stop.
    let after_failed_start = |probe| ocf::has_never_started(probe, false);
    let after_rejected_start = |probe| ocf::has_never_started(probe, true);

    assert!(after_failed_start(ocf::NOT_RUNNING));
    assert!(!after_failed_start(WRONG_PARAMETERS));
    assert!(after_rejected_start(WRONG_PARAMETERS));
    assert!(!after_rejected_start(GENERIC_ERROR));
}

/// An agent describes itself in XML, which is its *metadata* (KP-36).
#[test]
fn parameters_and_time_limits_come_from_the_metadata() {
    let text = r#"<?xml version="1.0"?><!DOCTYPE resource-agent SYSTEM "ra-api-1.dtd">
        <resource-agent><parameter name="path" required="1"><content default=""/></parameter>
        <parameter name="port" required="1"><content default="80"/></parameter>
        <action name="start" timeout="2m"/><action name="stop" timeout="7"/></resource-agent>"#;
    let check = |parameters, text| ocf::check_metadata(&agent("a", parameters), text);

    // `monitor` is not listed, and gets the default of 20 s.
    let timeouts = check(&["path"], text).unwrap().timeouts;
    assert_eq!(
        ["start", "stop", "monitor"].map(|action| timeouts.of(action).as_secs()),
        [120, 7, 20]
    );

    let mismatch = |parameters| check(parameters, text).unwrap().mismatch.unwrap_or_default();
    // Every agent accepts these further parameters, and `port` has a default.
    assert_eq!(mismatch(&["path", "trace_ra", "cman_env_HTTPS_PROXY", "cman_name"]), "");
    assert_eq!(mismatch(&["port"]), "it needs the parameter path");
    assert_eq!(mismatch(&["pat"]), "it has no parameter pat; it has path, port");
    assert!(check(&["path"], "usage").unwrap_err().contains("not valid XML"));
}

/// A trial is sent in the notes of lock requests, whose length is limited. The long value of the
/// parameter `b` needs several notes (KP-36).
#[test]
fn a_trial_travels_whole_without_its_secrets() {
    let text = format!(
        r#"<cluster name="a" config_version="1">
        <clusternodes><clusternode name="n1" nodeid="1"><fence><method name="m">
        <device name="d"/></method></fence></clusternode></clusternodes>
        <fencedevices><fencedevice name="d" agent="fence_dummy"/></fencedevices>
        <fence_daemon automatic="1"/><services>
        <service name="db" fencing="on"><mount device="/dev/a" directory="/a" options="pass=hush"/>
        <agent name="a"><param name="password" value="hush"/><param name="b" value="{}"/></agent>
        </service></services></cluster>"#,
        "é&#10;".repeat(200)
    );
    let config = cman_config::parse("", text.as_bytes()).unwrap().config;

    let question = Question::Steps(Trial::of(&config.services[0], &config).unwrap());
    assert!(!format!("{question:?}").contains("hush"));

    let request = question.to_message(LockName::internal("1").unwrap());
    assert_eq!(Question::of(&request), Some(question));
}

/// `cman_stop_timeout` can raise the limit of the metadata, but cannot lower it (KP-33).
#[test]
fn a_parameter_extends_a_time_limit() {
    let limits = |time: &str| {
        let agent = Agent::new("a", vec![("cman_stop_timeout".into(), time.into())]);
        let metadata = ocf::check_metadata(&agent, r#"<action name="stop" timeout="90"/>"#);
        let ocf::Metadata { timeouts, mismatch, .. } = metadata?;
        mismatch.map_or(Ok(["start", "stop"].map(|action| timeouts.of(action).as_secs())), Err)
    };
    // The results are the limits of `start`, which keeps its default, and of `stop`, in seconds.
    assert_eq!(limits("5m"), Ok([20, 300]));
    assert_eq!(limits("1m40s"), Ok([20, 100]));
    for wrong in ["5ms", "5", "0", "", "long"] {
        assert!(limits(wrong).unwrap_err().contains("at least 90s"), "{wrong}");
    }
}

/// Somebody who has pasted `op start timeout=5s` from Pacemaker does not know the parameter that
/// stores it.
#[test]
fn all_short_timeouts_are_named_by_their_actions() {
    let short =
        ["cman_start_timeout", "cman_monitor_timeout"].map(|name| (name.into(), "5s".into()));
    let agent = Agent::new("a", short.into());

    let metadata = ocf::check_metadata(&agent, r#"<action name="monitor" timeout="60"/>"#);

    let complaint = metadata.unwrap().mismatch.unwrap();
    assert!(complaint.contains("timeout of start must be a time of at least 20s"), "{complaint}");
    assert!(complaint.contains("timeout of monitor must be a time of at least 60s"), "{complaint}");
    assert!(!complaint.contains("cman_"), "{complaint}");
}

#[test]
fn an_agent_that_works_only_when_promoted_is_refused() {
    let passes = |name| ocf::check_metadata(&agent(name, &[]), "<action name='promote'/>").is_ok();
    // All of them list the action `promote`, but only the last two have no plain mode.
    assert_eq!(
        ["pgsql", "portblock", "db2", "other:app", "linbit:drbd", "Stateful"].map(passes),
        [true, true, true, true, false, false]
    );
}

#[test]
fn steps_of_one_name_are_told_apart() {
    let list = list_of_agents(&["a", "b", "a"]);
    assert_eq!(
        [0, 1, 2].map(|index| list.title(index)),
        ["agent a (step 1)", "agent b", "agent a (step 3)"]
    );
}
