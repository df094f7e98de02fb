use super::*;
use crate::{
    inquiry::{self, Question},
    units::{Activity, Job, Observation, ServiceUnit, UnitState},
};
use cman_config::{Agent, Step};
use cman_types::{Instant, lock::NOTE_BYTES_MAX};
use core::time::Duration;

fn agent(name: &str, parameters: &[&str]) -> Agent {
    Agent::new(name, parameters.iter().map(|&name| (name.into(), "1".into())).collect())
}

/// The agents a and b on one node.
struct Node {
    schedule: Schedule,
    units: Observation,
    progress: [Progress; 2],
    now: Instant,
}

impl Node {
    fn standby() -> Self {
        let list = StepList::new("db", &["a", "b"].map(|it| Step::Agent(agent(it, &[])))).unwrap();
        let unit = |index: usize| {
            let title = Some(list.steps[index].to_string());
            (
                ServiceUnit { name: list.unit(index), title, ..ServiceUnit::default() },
                UnitState::default(),
            )
        };
        let units = Observation { units: vec![unit(0), unit(1)], ..Observation::default() };
        Self {
            schedule: Schedule::new(&list),
            units,
            progress: Default::default(),
            now: Instant::ZERO,
        }
    }

    /// Only a has started.
    fn holder() -> Self {
        let mut node = Self::standby();
        node.schedule.start(node.now);
        (node.units.units[0].1.activity, node.progress[0].has_trace) = (Activity::Active, true);
        node
    }

    /// The task after this time.
    fn after(&mut self, seconds: u64) -> Option<(usize, Operation)> {
        self.schedule.observe(self.now, &self.units, false, |index| self.progress[index].clone());
        self.now += Duration::from_secs(seconds);
        self.schedule.advance(self.now).map(|task| (task.index, task.operation))
    }

    fn runs(&mut self, seconds: u64, task: (usize, Operation), finding: Finding) {
        assert_eq!(self.after(seconds), Some(task));
        self.schedule.finish(self.now, finding);
    }

    fn state(&mut self, index: usize) -> UnitState {
        self.after(0);
        let mut units = self.units.clone();
        self.schedule.complete(&mut units);
        units.units.remove(index).1
    }
}

fn problem() -> Finding {
    Finding::Problem("broken".into())
}

/// KP-35
#[test]
fn a_failed_probe_is_an_obstacle_until_one_passes() {
    let mut node = Node::standby();
    node.runs(0, (1, Operation::Probe), problem());
    assert!(!node.schedule.is_probed());
    node.runs(0, (0, Operation::Probe), Finding::Stopped);
    assert_eq!(node.schedule.obstacle().unwrap(), "agent b: broken");
    node.runs(10, (1, Operation::Probe), Finding::Stopped);
    assert_eq!((node.schedule.obstacle(), node.after(49)), (None, None));
    assert_eq!(node.after(1), Some((0, Operation::Probe)));
}

/// KP-35
#[test]
fn an_unclean_step_is_stopped_once_and_probed_again() {
    let unclean = || Finding::Unclean("stale".into());
    for (stop, is_repeated) in [(Finding::Stopped, false), (problem(), true)] {
        let mut node = Node::standby();
        node.runs(0, (1, Operation::Probe), Finding::Stopped);
        node.runs(0, (0, Operation::Probe), unclean());
        assert!(!node.schedule.is_probed() && node.schedule.obstacle().is_none());

        node.progress[0].has_trace = true;
        node.schedule.stop(node.now);
        node.runs(0, (0, Operation::Stop), stop);
        node.progress[0].has_trace = false;
        node.runs(0, (0, Operation::Probe), unclean());
        assert_eq!(node.schedule.obstacle().unwrap(), "agent a: stale");

        node.runs(60, (1, Operation::Probe), Finding::Stopped);
        assert_eq!(node.after(0), Some((0, Operation::Probe)));
        assert_eq!(node.schedule.is_cleanup_due(node.now), is_repeated);
    }
}

/// KP-34
#[test]
fn three_failed_monitors_in_a_row_end_a_step() {
    let mut node = Node::holder();
    for finding in [problem(), problem(), Finding::Running, problem(), problem(), problem()] {
        assert_eq!(node.state(0).activity, Activity::Active);
        node.runs(10, (0, Operation::Monitor), finding);
    }
    assert_eq!((node.state(0).activity, &*node.state(0).result), (Activity::Failed, "broken"));
    assert_eq!(node.schedule.start(node.now), ["cman-service-db-1.service"]);
}

/// KP-34
#[test]
fn a_restart_cancels_the_monitor() {
    let mut node = Node::holder();
    assert_eq!(node.after(10), Some((0, Operation::Monitor)));
    node.units.units[0].1.job = Some(Job::Other);
    assert_eq!(node.after(60), None);
}

/// KP-31
#[test]
fn a_failed_stop_is_repeated_before_the_earlier_step_stops() {
    let mut node = Node::standby();
    node.progress.iter_mut().for_each(|progress| progress.has_trace = true);
    node.progress[1].stop_problem = Some("broken".into());
    node.units.units.iter_mut().for_each(|(_, state)| state.has_processes = true);
    node.schedule.stop(node.now);
    node.runs(0, (1, Operation::Stop), problem());
    assert_eq!(node.after(0), None);
    assert_eq!([0, 1].map(|index| node.state(index).has_processes), [false, true]);
    assert_eq!(node.state(1).remainder.unwrap(), "agent b has not stopped: broken");
    node.runs(1, (1, Operation::Stop), Finding::Stopped);
    node.progress[1] = Progress::default();
    assert_eq!(node.after(0), Some((0, Operation::Stop)));
    assert!(!node.state(0).is_down() && node.state(1).remainder.is_none());
}

/// KP-33
#[test]
fn only_an_agent_that_has_never_acted_may_refuse_its_stop() {
    assert!(ocf::has_never_started(7, false) && ocf::has_never_started(6, true));
    assert!(!ocf::has_never_started(6, false) && !ocf::has_never_started(1, true));
}

/// KP-36
#[test]
fn parameters_and_time_limits_come_from_the_metadata() {
    let text = r#"<?xml version="1.0"?><!DOCTYPE resource-agent SYSTEM "ra-api-1.dtd">
        <resource-agent><parameter name="path" required="1"><content default=""/></parameter>
        <parameter name="port" required="1"><content default="80"/></parameter>
        <action name="start" timeout="2m"/><action name="stop" timeout="7"/></resource-agent>"#;
    let check = |parameters, text| ocf::check_metadata(&agent("a", parameters), text);
    let timeouts = check(&["path"], text).unwrap().timeouts;
    assert_eq!(["start", "stop", "monitor"].map(|it| timeouts.of(it).as_secs()), [120, 7, 20]);
    let mismatch = |parameters| check(parameters, text).unwrap().mismatch.unwrap_or_default();
    assert_eq!(mismatch(&["path", "trace_ra", "cman_env_HTTPS_PROXY", "cman_name"]), "");
    assert_eq!(mismatch(&["port"]), "it needs the parameter path");
    assert_eq!(mismatch(&["pat"]), "it has no parameter pat; it has path, port");
    assert!(check(&["path"], "usage").unwrap_err().contains("not valid XML"));
}

/// KP-36
#[test]
fn a_trial_travels_in_pieces_without_its_secrets() {
    let text = format!(
        r#"<cluster name="a" config_version="1" feature_level="3">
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
    let requests = question.to_requests(&inquiry::name("1").unwrap());
    assert!(requests.iter().all(|it| it.note.len() <= NOTE_BYTES_MAX));
    assert!(!format!("{question:?}").contains("hush"));
    let requests = Vec::from_iter(requests.iter().rev());
    assert_eq!(Question::from_requests(&requests[1..]), None);
    assert_eq!(Question::from_requests(&requests), Some(question));
}

/// KP-33
#[test]
fn a_parameter_extends_a_time_limit() {
    let limits = |time: &str| {
        let agent = Agent::new("a", vec![("cman_stop_timeout".into(), time.into())]);
        let metadata = ocf::check_metadata(&agent, r#"<action name="stop" timeout="90"/>"#);
        let ocf::Metadata { timeouts, mismatch, .. } = metadata?;
        mismatch.map_or(Ok(["start", "stop"].map(|action| timeouts.of(action).as_secs())), Err)
    };
    assert_eq!(limits("5m"), Ok([20, 300]));
    assert_eq!(limits("1m40s"), Ok([20, 100]));
    for wrong in ["5ms", "5", "0", "", "long"] {
        assert!(limits(wrong).unwrap_err().ends_with("at least 90s"), "{wrong}");
    }
}

#[test]
fn an_agent_with_roles_needs_a_plain_mode() {
    let passes = |name| ocf::check_metadata(&agent(name, &[]), "<action name='promote'/>").is_ok();
    assert_eq!(
        ["pgsql", "portblock", "db2", "other:app", "linbit:drbd", "Stateful"].map(passes),
        [true, true, true, true, false, false]
    );
}

#[test]
fn steps_of_one_name_are_told_apart() {
    let list = StepList::new("db", &["a", "b", "a"].map(|it| Step::Agent(agent(it, &[])))).unwrap();
    assert_eq!(
        [0, 1, 2].map(|it| list.title(it)),
        ["agent a (step 1)", "agent b", "agent a (step 3)"]
    );
}
