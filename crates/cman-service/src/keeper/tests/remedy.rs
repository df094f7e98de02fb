use super::*;
use crate::{check_result::of_status, tried::Tried};

const MOVED: Tried = Tried { has_moved: true, has_fenced: false, has_move_helped: false };

/// A holder whose check has passed, next to a standby.
fn holder() -> Bench {
    let mut bench =
        Bench::running(work(false, true, true), Plan { check: Some(check()), ..plan() });
    bench.on(Input::Checked(Ok(())));
    bench
}

/// Returns the second in which the service is stopped, while each check exits with this status.
fn stop_time(bench: &mut Bench, status: i32, seconds: u64) -> Option<u64> {
    (1..=seconds).find(|_| {
        let mut actions = bench.after(1000);
        actions.extend(bench.on(Input::Checked(of_status(status))));
        let peers = Peers { holder: Some(bench.state()), has_candidate: true, ..Peers::default() };
        if bench.service.needs_peers() {
            actions.extend(bench.on(Input::Peers(peers)));
        }
        actions.contains(&stop())
    })
}

/// KP-43, KP-44
#[test]
fn the_remedy_depends_on_the_status_and_on_what_was_tried() {
    for (status, tried, is_moved) in [
        (198, Tried::default(), true),
        (198, MOVED, true),
        (199, Tried::default(), false),
        (1, Tried::default(), true),
        (1, MOVED, false),
    ] {
        let mut bench = holder();
        bench.on(Input::TriedElsewhere(tried));
        assert_eq!(stop_time(&mut bench, status, 1000).is_some(), is_moved, "{status}, {tried:?}");
        assert_eq!(bench.service.memory.tried().has_moved, tried.has_moved || status == 1);
    }
}

/// KP-43
#[test]
fn two_failures_at_the_end_of_a_recovery_move_nothing() {
    let mut bench = holder();
    assert_eq!(stop_time(&mut bench, 199, 100), None);
    assert_eq!(stop_time(&mut bench, 1, 4), None);
    assert!(matches!(bench.state(), HolderState::Unhealthy(_)));
    assert!(stop_time(&mut bench, 1, 2).is_some());
}

/// KP-44
#[test]
fn the_try_outlasts_its_author_and_returns_with_health_or_an_operator() {
    let with_used_try = || {
        let mut bench = holder();
        bench.on(Input::TriedElsewhere(MOVED));
        stop_time(&mut bench, 1, 10);
        bench.on(Input::TriedElsewhere(Tried::default()));
        assert_eq!(stop_time(&mut bench, 1, 1000), None);
        bench
    };
    for (healthy_seconds, is_moved) in [(290, false), (310, true)] {
        let mut bench = with_used_try();
        stop_time(&mut bench, 0, healthy_seconds);
        assert_eq!(stop_time(&mut bench, 1, 20).is_some(), is_moved);
    }
    let mut bench = with_used_try();
    bench.on(Input::Retry);
    assert_eq!(stop_time(&mut bench, 1, 20), Some(3));
}

/// KP-27
#[test]
fn patience_counts_from_the_return_of_a_standby() {
    let mut bench = holder();
    for _ in 0..100 {
        bench.after(CHECK_INTERVAL_MS);
        bench.on(Input::Checked(of_status(1)));
        bench.on(candidates(false));
    }
    assert_eq!(stop_time(&mut bench, 1, 20), Some(7));
}

/// KP-46
#[test]
fn a_check_that_cannot_start_is_a_warning_and_is_repeated() {
    let mut bench = holder();
    bench.after(CHECK_INTERVAL_MS);
    assert!(matches!(bench.on(Input::NoResult(ProbeKind::Check))[..], [Warn(_)]));
    for _ in 0..100 {
        assert_eq!(bench.after(1000), [RunCheck(check())]);
        assert_eq!(bench.on(Input::NoResult(ProbeKind::Check)), []);
    }
    assert_eq!(bench.state(), HolderState::Running);
}

/// KP-44
#[test]
fn a_machine_that_was_fenced_for_a_service_is_not_fenced_again() {
    for (was_fenced, is_stuck) in [(false, true), (true, false)] {
        let mut bench = Bench::running(work(false, true, true), plan());
        if was_fenced {
            bench.on(Input::FencingWasStored);
        }
        bench.on(Input::Revoked);
        for _ in 0..50 {
            bench.sees(UnitState { remainder: Some("a mount".to_owned()), ..down() });
            bench.after(2000);
        }
        assert_eq!(matches!(bench.state(), HolderState::Stuck(_)), is_stuck);
        assert!(bench.state().is_down());
    }
}

/// KP-44
#[test]
fn a_move_does_not_count_if_its_cause_has_stayed_behind() {
    let at = |seconds| Instant::ZERO + Duration::from_secs(seconds);
    let [mut mover, mut successor] = [(); 2].map(|()| RemedyMemory::default());
    mover.record_move();
    successor.hear(MOVED);
    successor.observe(at(0), false, &mut Vec::new());
    for now in (1..20).map(at) {
        assert!(now > at(10) || !successor.may_move(now));
        mover.observe(now, true, &mut Vec::new());
        mover.on_unready_without_service(now);
        successor.hear(mover.tried());
        successor.observe(now, true, &mut Vec::new());
    }
    assert!(successor.may_move(at(20)) && !mover.tried().is_any());
}

/// What a node tells the others, if that has changed.
fn published(memory: &mut RemedyMemory) -> Vec<Action> {
    let mut actions = Vec::new();
    memory.publish(&mut actions);
    actions
}

/// The node that gives the service up is reset before another one has taken over. If it then gets
/// the service again, the standby must not tell it that the failover has been used (KP-44).
#[test]
fn a_standby_publishes_a_move_only_when_it_has_got_the_service() {
    let mut standby = RemedyMemory::default();
    standby.hear(MOVED);
    standby.observe(Instant::ZERO, false, &mut Vec::new());
    standby.hear(Tried::default());

    standby.on_holder(false);
    assert_eq!(published(&mut standby), []);

    standby.on_grant();
    standby.on_holder(true);
    assert_eq!(published(&mut standby), [ShowTried(MOVED)]);
    assert!(!standby.may_move(Instant::ZERO));
}

/// KP-44
#[test]
fn a_move_does_not_count_if_no_other_node_has_got_the_service() {
    for has_other_node_held in [false, true] {
        let mut memory = RemedyMemory::default();
        memory.record_move();
        memory.on_holder(true);
        if has_other_node_held {
            memory.on_holder(false);
        }
        memory.on_grant();
        assert_eq!(memory.may_move(Instant::ZERO), !has_other_node_held);
    }
}
