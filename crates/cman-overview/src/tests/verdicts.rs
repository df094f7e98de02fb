//! Tests of the *verdict*: the judgement of `cman status` on whether the cluster is healthy, and
//! which failures it would survive.
//!
//! Most tests use three nodes and the service `web`, which runs on n1 and needs fencing. Its
//! *standby*, the node that would take over, is n2. A node that an operator has *drained* runs no
//! services. An *obstacle* is the reason why a node cannot run a service.

use super::{id, overview};
use crate::{Health, Overview, json::Json, output::text};
use cman_client::ipc::{
    copies::{CopyState, DataCopy},
    diagnosis::{Arbiter, MaintenanceStatus},
    nodes::{NodeRelease, NodeState},
    problems::Outlook,
    problems::{Problem, ProblemCode},
    services::{RetryPause, ServiceFailure},
    services::{ServiceObstacle, ServiceState, ServiceStatus},
};
use cman_types::{Majority, NodeSet};
use cman_verdict::planned;
use core::time::Duration;
use serde_json::{Value, json};

/// A fence method, for the configuration of a node.
const METHOD: &str = "<fence><method><device name='d'/></method></fence>";

/// The number of absent nodes with which n1 is alone, and has no quorum.
const BOTH_OTHERS_ABSENT: u32 = 2;

/// How n2 is configured.
#[derive(Clone, Copy)]
enum N2 {
    Normal,
    Drained,
    WithoutFenceMethod,
}

/// Three members, of which n1 runs `web`. `nodes` lists where the service may run.
fn with_web(nodes: &str, n2: N2) -> Overview {
    let of_n2 = match n2 {
        N2::Normal => format!(">{METHOD}"),
        N2::Drained => format!("drained='1'>{METHOD}"),
        N2::WithoutFenceMethod => ">".to_owned(),
    };
    let text = format!(
        "<cluster name='alpha' config_version='1'><fence_daemon automatic='1'/>
         <clusternodes><clusternode name='n1' nodeid='1'>{METHOD}</clusternode>
         <clusternode name='n2' nodeid='2' {of_n2}</clusternode>
         <clusternode name='n3' nodeid='3' votes_only='1'/></clusternodes>
         <fencedevices><fencedevice name='d' agent='fence_x'/></fencedevices>
         <services><service name='web' unit='web' nodes='{nodes}'/></services></cluster>"
    );
    let parsed = cman_config::parse("cluster.conf", text.as_bytes()).unwrap();
    let config = &parsed.config;

    let members: NodeSet = (1..=3).map(id).collect();
    let votes_needed = 2;
    let majority = Majority::new(votes_needed, members.iter().map(|node| (node, 1)));
    let device_votes = 0;
    let mut facts =
        planned::redundancy(config, &parsed.fencing, &members, &[majority], device_votes);
    facts.services[0].holder = Some(id(1));

    let absent_nodes = 0;
    let mut overview = overview(absent_nodes, NodeState::Dead);
    let n2 = &config.nodes[1];
    let obstacle = config.services[0].obstacle(n2, &parsed.fencing).map(String::from);
    let obstacle = obstacle.map(|text| ServiceObstacle {
        node: n2.id,
        text,
        is_intended: n2.drained,
        is_passing: false,
    });
    overview.services.push(ServiceStatus {
        resources: vec!["web.service".into()],
        node: Some(id(1)),
        standby: facts.services[0].candidates[1..].to_vec(),
        obstacles: obstacle.into_iter().collect(),
        ..ServiceStatus::new("web", ServiceState::Running)
    });
    if n2.drained {
        overview.diagnosis.drained.extend([n2.id]);
    }
    overview.diagnosis.redundancy = facts;
    overview
}

fn healthy() -> Overview {
    with_web("n1,n2", N2::Normal)
}

fn drained() -> Overview {
    with_web("n1,n2", N2::Drained)
}

fn json_of(overview: &Overview) -> Value {
    serde_json::to_value(Json::new(overview)).unwrap()
}

#[test]
fn no_node_may_fail_while_a_service_has_no_standby() {
    assert_eq!(
        healthy().verdict().summary(),
        "HEALTHY: alpha: All 3 nodes are up. One node may fail."
    );

    for overview in [drained(), with_web("n1,*", N2::WithoutFenceMethod)] {
        let verdict = overview.verdict();
        assert_eq!((verdict.health, verdict.may_fail), (Health::Warning, 0));
        assert!(verdict.summary().ends_with("A failure of n1 stops web."), "{}", verdict.summary());
        assert!(verdict.problems.iter().any(|problem| problem.code == ProblemCode::NoStandby));
    }
}

#[test]
fn a_service_that_names_one_node_is_no_problem() {
    let overview = with_web("n1", N2::Normal);
    let summary = "HEALTHY: alpha: All 3 nodes are up. A failure of n1 stops web.";
    assert_eq!(overview.verdict().summary(), summary);
}

#[test]
fn the_verdict_warns_of_a_node_that_cannot_be_fenced() {
    // The explanation if the node `unfenceable` cannot be fenced, and `non_fencers` cannot fence.
    let explain = |unfenceable, non_fencers: &[u32]| {
        let mut overview = healthy();
        let facts = &mut overview.diagnosis.redundancy;
        facts.fenceable.retain(|node| node.get() != unfenceable);
        facts.fencers.retain(|node| !non_fencers.contains(&node.get()));
        overview.verdict().explanation()
    };
    assert!(
        explain(1, &[]).ends_with("a problem. A failure of n1 stops web, and n1 cannot be fenced.")
    );
    assert!(explain(2, &[]).ends_with("n2 needs an operator, because n2 cannot be fenced."));
    // n3 only votes, so it never needs fencing. But some node must be able to fence n1.
    assert!(explain(3, &[2]).ends_with("One node may fail."));
    assert!(explain(3, &[2, 3]).ends_with("n1 cannot be fenced."));
}

#[test]
fn a_service_that_should_run_and_does_not_is_critical() {
    for (state, health) in [
        (ServiceState::Down, Health::Critical),
        (ServiceState::Waiting, Health::Critical),
        (ServiceState::Stopped, Health::Warning),
    ] {
        let mut overview = healthy();
        // An unrelated warning, which must not hide the service. It is the only problem if the
        // operator has stopped the service.
        overview.diagnosis.problems.push(Problem::new(ProblemCode::NoRealtime, "slow"));
        overview.services[0].state = state;
        overview.services[0].node = None;
        let verdict = overview.verdict();
        assert_eq!(verdict.health, health);
        if health == Health::Critical {
            assert_eq!(
                verdict.summary(),
                "SERVICE DOWN: alpha: web is not running. All 3 nodes are up."
            );
            assert!(verdict.line().contains("no more node may fail; service web is down"));
        }
    }
}

#[test]
fn an_unhealthy_service_that_counts_as_down_keeps_its_other_alarms() {
    let mut overview = drained();
    overview.services[0].state = ServiceState::Down;
    assert!(!overview.is_unhealthy(&overview.services[0]));
    let alarm = Problem::new(ProblemCode::ServiceUnhealthy, "it keeps running").of_service("web");
    overview.diagnosis.problems.push(alarm);
    assert!(overview.is_unhealthy(&overview.services[0]));

    let verdict = overview.verdict();
    assert_eq!(verdict.summary(), "SERVICE DOWN: alpha: web is not working. All 3 nodes are up.");
    let codes: Vec<_> = verdict.problems.iter().map(|problem| problem.code.name()).collect();
    assert_eq!(codes, ["service-down", "service-unhealthy", "no-standby"]);
}

#[test]
fn a_start_after_a_failure_is_critical_and_names_the_failure() {
    let mut overview = drained();
    overview.services[0].state = ServiceState::Starting;
    assert_eq!(overview.verdict().health, Health::Warning);

    // An obstacle that the operator has not caused shows that the service has failed on n2.
    overview.services[0].obstacles = vec![ServiceObstacle {
        node: id(2),
        text: "the check failed".into(),
        is_intended: false,
        is_passing: false,
    }];
    let line = overview.verdict().line();
    assert!(line.starts_with("CRITICAL") && line.contains("on n2: the check failed"), "{line}");
}

#[test]
fn a_service_whose_last_node_is_drained_advises_to_resume_that_node() {
    let mut overview = drained();
    let web = &mut overview.services[0];
    web.state = ServiceState::Down;
    web.node = None;
    assert_eq!(overview.verdict().problems[0].command.as_deref(), Some("cman node resume n2"));
}

#[test]
fn the_headline_without_quorum_names_the_cause_and_the_command() {
    let mut alone = overview(BOTH_OTHERS_ABSENT, NodeState::NeverSeen);
    assert!(alone.verdict().summary().starts_with("NO QUORUM: alpha: n1 has found no other node"));

    alone.diagnosis.problems.push(Problem::new(ProblemCode::WitnessDenied, "403").on(id(1)));
    alone.diagnosis.fenced = vec![id(2)];
    alone.status.quorum.why = "1 vote".to_owned();
    let verdict = alone.verdict();
    assert_eq!(
        verdict.explanation(),
        "The witness refuses the keys, and n2 and n3 are absent, so n1 cannot run services."
    );
    let reason = "Cause: 1 vote. n2 is fenced. n3 is unreachable, and may still be running. \
                  Start them, or repair the network. If that is impossible and they are certainly \
                  off, run `cman node confirm-off n2 n3`. This needs your attention.";
    assert_eq!(verdict.reason(), reason);
}

#[test]
fn standbys_drained_nodes_and_the_witness_are_visible() {
    assert!(text(&healthy(), None).contains("web.service  standby: n2\n"));
    let mut overview = drained();
    overview.diagnosis.arbiter =
        Some(Arbiter { witness: Some("s3://b".into()), votes: 1, is_ready: true });
    let text = text(&overview, None);
    for part in [
        "  n2       member",
        "  drained\n",
        "  witness  votes       s3://b\n",
        "service  no standby\n",
    ] {
        assert!(text.contains(part), "{text}");
    }

    let problem = json!({
        "code": "no-standby", "severity": "warning", "node": "n1", "service": "web",
        "text": "service web has no standby: n2 is drained; when it is ready, run \
                 `cman node resume n2`. This needs your attention",
        "ends_by_itself": false, "ends_in_ms": null, "log": [],
        "command": "cman node resume n2",
    });
    assert_eq!(json_of(&overview)["problems"], json!([problem]));
}

#[test]
fn the_json_has_all_fields_of_release_0_3_0() {
    let mut overview = drained();
    overview.releases =
        [1, 2].map(|node| NodeRelease { node: id(node), release: node.to_string() }).into();
    let json = json_of(&overview);
    for (object, fields) in [
        (&json, "schema cluster health summary reason quorate may_fail services troubles events"),
        (&json["nodes"][0], "id name state state_text since reason release"),
        (&json["managed_services"][0], "name state node resources reason standby obstacles"),
    ] {
        for field in fields.split(' ') {
            assert!(object.get(field).is_some(), "{field}: {object}");
        }
    }
    assert!(json["troubles"][0].is_string() && json["nodes"][1]["state"] == "member");
}

#[test]
fn the_manual_has_a_heading_for_each_code() {
    let manual = include_str!("../../../../docs/manual/alarms.md");
    let entry = |text: &'static str| {
        let (code, rest) = text.split_once("\n\n").unwrap();
        (code, if rest.starts_with("**Critical.**") { "critical" } else { "warning" })
    };
    let mut listed: Vec<_> = manual.split("\n### ").skip(1).map(entry).collect();

    let mut codes: Vec<_> =
        ProblemCode::ALL.iter().map(|code| (code.name(), code.severity().name())).collect();
    listed.sort_unstable();
    codes.sort_unstable();
    assert_eq!(listed, codes);
}

/// A maintenance must be visible, but must not hide a failure (MT-04).
#[test]
fn a_maintenance_is_the_headline_unless_there_is_a_real_problem() {
    let mut overview = healthy();
    let maintenance = MaintenanceStatus { services: vec!["web".into()], ..Default::default() };
    overview.diagnosis.maintenance = Some(maintenance);
    overview.diagnosis.problems.push(Problem::new(ProblemCode::Maintenance, "new switch"));
    overview.services[0].reason = "no carrier".into();
    let verdict = overview.verdict();
    assert_eq!(verdict.summary(), "MAINTENANCE: alpha: All 3 nodes are up. One node may fail.");
    assert!(verdict.line().starts_with("WARNING") && verdict.line().contains("new switch"));
    assert!(text(&overview, None).contains("! service web is in maintenance on n1: no carrier"));
    assert_eq!(json_of(&overview)["maintenance"]["services"], json!(["web"]));

    overview.diagnosis.problems.push(Problem::new(ProblemCode::NoRealtime, "slow"));
    let verdict = overview.verdict();
    assert!(verdict.title() == "DEGRADED" && verdict.line().contains("slow"));
    overview.services[0].state = ServiceState::Down;
    assert_eq!(overview.verdict().title(), "SERVICE DOWN");
}

/// `web` runs on no node.
fn down(reason: &str, outlook: Outlook, failures: Vec<ServiceFailure>) -> Overview {
    let mut overview = healthy();
    let web = &mut overview.services[0];
    web.state = ServiceState::Down;
    web.node = None;
    web.reason = reason.to_owned();
    web.outlook = outlook;
    web.failures = failures;
    overview
}

#[test]
fn a_failover_has_its_time_in_the_text_and_in_the_json() {
    let outlook = Outlook::EndsWithin(Duration::from_millis(6200));
    let overview = down("n1 must be fenced first", outlook, Vec::new());

    let promise = "n1 must be fenced first. It will start on n2 within 7 s. No action is needed";
    assert!(overview.verdict().line().ends_with(promise));
    assert_eq!(overview.service_rows()[0].details(), promise);
    let json = json_of(&overview);
    for object in [&json["problems"][0], &json["managed_services"][0]] {
        assert_eq!(
            (&object["ends_by_itself"], &object["ends_in_ms"]),
            (&json!(true), &json!(6200))
        );
    }
    let text = text(&overview, None);
    // The table of services directly follows the headline and an empty line.
    assert!(text.lines().nth(2).unwrap().starts_with("  SERVICE"), "{text}");
}

/// A DRBD copy that is catching up also leaves the service without a standby. The operator should
/// see one problem, not two (DR-09).
#[test]
fn a_resynchronization_is_one_problem_that_shows_its_progress_and_needs_no_action() {
    let mut overview = healthy();
    let web = &mut overview.services[0];
    web.standby.clear();
    let text_of_obstacle = "its copy is being resynchronized".to_owned();
    web.obstacles = vec![ServiceObstacle {
        node: id(2),
        text: text_of_obstacle,
        is_intended: false,
        is_passing: false,
    }];
    overview.diagnosis.redundancy.services[0].candidates = vec![id(1)];
    let alarm = Problem::new(ProblemCode::CopyOutOfDate, "the copy is being resynchronized");
    overview.diagnosis.problems.push(alarm.on(id(2)).of_service("web"));
    let copies = vec![
        DataCopy { state: CopyState::Current, ..DataCopy::unknown(id(1)) },
        DataCopy {
            state: CopyState::Resynchronizing,
            synced_percent: Some(42),
            ..DataCopy::unknown(id(2))
        },
    ];
    overview.services[0].copies = copies;
    overview.diagnosis.problems[0].outlook = Outlook::Ends;

    let text = text(&overview, None);
    assert!(text.contains("web is current on n1, and resynchronizing (42 %) on n2."), "{text}");
    let json = json_of(&overview);
    assert_eq!(json["problems"].as_array().unwrap().len(), 1, "{json}");
    assert_eq!(json["problems"][0]["ends_by_itself"], true);
    assert_eq!(json["managed_services"][0]["copies"][1]["synced_percent"], 42);

    // If the state of the copy is unknown, its alarm explains nothing. The obstacle must then be
    // shown.
    overview.services[0].copies[1] = DataCopy::unknown(id(2));
    overview.services[0].obstacles[0].text = "`drbdadm up r0` has failed".to_owned();
    assert!(json_of(&overview)["problems"].to_string().contains("`drbdadm up r0` has failed"));
}

#[test]
fn a_unit_that_starts_nowhere_needs_attention_and_shows_its_log() {
    let pause = Some(RetryPause { left: Duration::from_secs(8), had_run: false });
    let failure = ServiceFailure { node: id(2), pause, log: vec!["disk full".into()] };
    let mut overview = down("no node can run it", Outlook::NeedsAttention, vec![failure]);
    overview.services[0].standby.clear();
    let text = text(&overview, None);

    assert!(text.contains("cman will try again within 8 s."), "{text}");
    assert!(text.contains("This needs your attention.\n    log on n2: disk full\n"), "{text}");
}

/// `confirm-off` declares the absent nodes off, and is advised only if nothing else brings quorum.
#[test]
fn a_node_that_will_get_quorum_is_not_advised_to_confirm_anything() {
    let mut alone = overview(BOTH_OTHERS_ABSENT, NodeState::Dead);
    alone.diagnosis.quorum_outlook = Outlook::Ends;
    assert!(!json_of(&alone).to_string().contains("confirm-off"));
}

/// With another encryption key, the others may well be running, so declaring them off is unsafe.
#[test]
fn a_node_with_an_old_key_is_told_about_the_key_first_and_not_to_confirm_anything() {
    let mut alone = overview(BOTH_OTHERS_ABSENT, NodeState::Dead);
    for code in [ProblemCode::WitnessBehind, ProblemCode::WrongKey] {
        alone.diagnosis.problems.push(Problem::new(code, "details").on(Some(id(1))));
    }

    let verdict = alone.verdict();
    assert!(verdict.summary().ends_with("another node uses a different key."));
    assert!(verdict.reason().contains("copy the key file"), "{}", verdict.reason());
    assert!(!text(&alone, None).contains("confirm-off"));
}

#[test]
fn a_node_that_is_both_late_and_absent_is_named_once() {
    let mut pair = overview(BOTH_OTHERS_ABSENT, NodeState::Dead);
    pair.status.quorum.quorate = true;
    pair.diagnosis.problems.push(Problem::new(ProblemCode::NodeLate, "late").on(Some(id(2))));

    assert_eq!(pair.verdict().explanation().matches("n2").count(), 1);
}

#[test]
fn a_move_is_not_a_degradation() {
    let mut overview = with_web("n1 n2", N2::Normal);
    overview.services[0].state = ServiceState::Starting;
    assert_eq!(overview.verdict().title(), "CHANGING");

    // It runs again, but its former node has not offered itself yet.
    let web = &mut overview.services[0];
    web.state = ServiceState::Running;
    web.standby.clear();
    let text = "it is not ready at the moment".to_owned();
    web.obstacles =
        vec![ServiceObstacle { node: id(2), text, is_intended: true, is_passing: true }];
    overview.diagnosis.redundancy.services[0].candidates = vec![id(1)];
    assert_eq!(overview.verdict().title(), "CHANGING");

    overview.services[0].obstacles[0].is_passing = false;
    assert_eq!(overview.verdict().title(), "DEGRADED");
}
