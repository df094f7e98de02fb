//! End-to-end tests that need the machine to themselves: large clusters, floods, and measurements
//! of time. They run one after the other, whereas the tests in `small` run in parallel.
//!
//! Most of them run a scenario of `cman_e2e::cases`. It returns measured numbers with their limits,
//! and `check_all` fails if one is exceeded.

use anyhow::Result;
use cman_e2e::{
    binaries,
    c_programs::Program,
    cases::{
        Scale, failure, flood, foreign_nodes, formation, hold_back, idle, lossy, restart, slow,
    },
    cluster::Cluster,
    command::{run, system_command},
    figure::check_all,
    lab::Lab,
    ordered::Load,
    overload::{self, Case},
};
use std::{
    fs,
    io::Read,
    process::Stdio,
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

/// Returns a guard that keeps the other tests of this process waiting. Nextest starts a process for
/// each test, so it keeps them apart by its own settings (`.config/nextest.toml`).
fn alone() -> MutexGuard<'static, ()> {
    static RUNNING: Mutex<()> = Mutex::new(());
    RUNNING.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Tests usually shorten the token timeout, after which a silent node counts as dead. But the
/// limits for datagrams and for the time to form a cluster assume its default.
fn with_default_token_timeout() -> Scale {
    Scale { token_ms: None, ..Scale::short() }
}

#[test]
fn sixteen_nodes_that_start_together_form_a_cluster_in_time() -> Result<()> {
    let _alone = alone();
    let nodes = 16;
    let limit_s = 4.0;
    check_all(&formation::together(&with_default_token_timeout(), nodes, limit_s)?)
}

#[test]
fn sixteen_nodes_detect_every_kind_of_node_failure() -> Result<()> {
    let _alone = alone();
    check_all(&failure::kill_each(&Scale::short(), 16, &failure::ALL)?)
}

#[test]
fn a_flood_of_foreign_datagrams_changes_nothing() -> Result<()> {
    let _alone = alone();
    check_all(&flood::flood(&with_default_token_timeout(), Duration::from_secs(4))?)
}

#[test]
fn a_crash_under_full_load_does_not_interrupt_quorum() -> Result<()> {
    let _alone = alone();
    check_all(&hold_back::member_killed(&Scale::short())?)
}

#[test]
fn only_the_client_that_stops_reading_is_disconnected() -> Result<()> {
    let _alone = alone();
    check_all(&hold_back::client_stopped(&Scale::short(), hold_back::SLOW)?)
}

/// Floods a cluster with messages, and checks that its other users still get their messages and
/// locks in time. The limits leave room for a busy machine. `cargo xtask bench peer` reports the
/// exact figures.
fn overloaded(case: Case) -> Result<Cluster> {
    let lab = Lab::new(case.nodes())?;
    let program = Program::compile_overload(&lab)?;
    let mut cluster = Cluster::in_lab(lab, &case.configuration(), &binaries::programs()?)?;

    let span = Duration::from_secs(8);
    let outcome = overload::on_cman(&mut cluster, case, span, |node| program.command(node))?;

    let details = format!("{outcome:?}\n{}", cluster.log_tails());
    // No other user has lost its quorum or a lock, or has waited long.
    assert_eq!(outcome.losses, 0, "{details}");
    assert!(outcome.message_wait_ms < 2000.0 && outcome.lock_wait_ms < Some(2000.0), "{details}");
    // The flood itself got through, and no daemon has buffered too much of it.
    assert!(outcome.kilobytes_per_second > 1000.0 && outcome.memory_mib < 190.0, "{details}");
    Ok(cluster)
}

/// A client on node 3 reads slowly. Only those who send to it are slowed down, and the
/// operator learns which program is the cause.
#[test]
fn a_slow_reader_slows_only_its_senders_and_is_named() -> Result<()> {
    let _alone = alone();
    let cluster = overloaded(Case::SlowReader)?;

    let log = cluster.node(3)?.log();
    assert_eq!(log.matches("warning: the program cpg_overload").count(), 1, "{log}");

    let metrics = cluster.node(1)?.cman_command().arg("metrics").output()?;
    let metrics = String::from_utf8_lossy(&metrics.stdout);
    assert!(metrics.contains("code=\"slow-receiver\""), "{metrics}");
    Ok(())
}

/// One node has a slow network port. The flooding sender adapts its rate, and the requests
/// of other clients do not queue up behind its messages.
#[test]
fn a_slow_port_slows_only_the_flood() -> Result<()> {
    let _alone = alone();
    overloaded(Case::SlowPort)?;
    Ok(())
}

/// The coordinator is the node that proposed the current list of members. This test runs alone,
/// because it has only a fraction of a second to restart the daemon.
#[test]
fn a_member_or_the_coordinator_restarts_at_once() -> Result<()> {
    let _alone = alone();
    let nodes = 3;
    for restarts_coordinator in [false, true] {
        check_all(&restart::at_once(&Scale::short(), nodes, restarts_coordinator)?)?;
    }
    Ok(())
}

/// Higher than any pid that Linux allows.
const NO_PID: u32 = 4_194_305;

/// A test that is killed leaves its network namespaces, processes and directories behind. Their
/// names contain its pid, so the next test network (*lab*) can tell that they are abandoned, and
/// removes them. This test runs alone, because the lab of any other test would do that too.
#[test]
fn a_new_lab_removes_only_the_leftovers_of_dead_processes() -> Result<()> {
    let _alone = alone();

    // Two namespaces belong to a dead process. Of the other two, one belongs to a live process, and
    // one has a name that labs do not use.
    let own_pid = std::process::id();
    let abandoned = [
        format!("cman-lab-{NO_PID}-{own_pid}-node1"),
        format!("cman-sandbox-{NO_PID}-{own_pid}-node1"),
    ];
    let unrelated =
        [format!("cman-lab-{own_pid}-x-node1"), format!("cman-other-{NO_PID}-{own_pid}")];
    for namespace in abandoned.iter().chain(&unrelated) {
        run("ip", &["netns", "add", namespace])?;
    }

    // One abandoned namespace still has a process and a directory.
    let [first_abandoned, _] = &abandoned;
    let mut orphan = system_command("ip")
        .args(["netns", "exec", first_abandoned, "sh", "-c", "echo; exec sleep 1000"])
        .stdout(Stdio::piped())
        .spawn()?;
    // The empty line shows that the process has entered the namespace.
    orphan.stdout.as_mut().unwrap().read_exact(&mut [0])?;
    let directory = std::env::temp_dir().join(first_abandoned);
    fs::create_dir(&directory)?;

    let lab = Lab::new(1);
    let listed = run("ip", &["netns", "list"])?;
    let orphan_status = orphan.try_wait()?;

    // Clean up before anything is asserted.
    orphan.kill()?;
    orphan.wait()?;
    for namespace in &unrelated {
        run("ip", &["netns", "delete", namespace])?;
    }

    lab?;
    for namespace in &abandoned {
        assert!(!listed.contains(namespace), "{namespace} is still there");
    }
    for namespace in &unrelated {
        assert!(listed.contains(namespace), "{namespace} belongs to another process");
    }
    assert!(orphan_status.is_some(), "what ran there still runs");
    assert!(!directory.exists(), "{} is still there", directory.display());
    Ok(())
}

/// The simulator covers these scenarios too, so they only run with `cargo xtask test --long`.
mod measured {
    use super::*;

    #[test]
    fn sixteen_idle_nodes_use_few_resources() -> Result<()> {
        let _alone = alone();
        check_all(&idle::idle(&with_default_token_timeout(), 16)?)
    }

    #[test]
    fn invalid_datagrams_are_counted_and_change_nothing() -> Result<()> {
        let _alone = alone();
        let scale = Scale { fault: Duration::from_secs(4), ..Scale::short() };
        check_all(&foreign_nodes::nonsense(&scale)?)
    }

    #[test]
    fn messages_keep_flowing_under_packet_loss() -> Result<()> {
        let _alone = alone();
        check_all(&lossy::lossy(&Scale::short())?)
    }

    #[test]
    fn messages_resume_after_a_short_pause_of_a_member() -> Result<()> {
        let _alone = alone();
        check_all(&slow::member_stopped(&Scale::short())?)
    }

    #[test]
    fn messages_resume_after_a_short_pause_of_the_coordinator() -> Result<()> {
        let _alone = alone();
        check_all(&slow::coordinator_stopped(&Scale::short())?)
    }

    #[test]
    fn stopped_member_does_not_delay_others() -> Result<()> {
        let _alone = alone();
        check_all(&hold_back::member_stopped(&Scale::short(), hold_back::SLOW)?)
    }

    #[test]
    fn member_behind_the_repair_buffer_is_evicted() -> Result<()> {
        let _alone = alone();
        // The repair buffer keeps messages for a member that has missed them. At half the usual
        // rate it still fills in time, and slow machines can follow.
        let load = Load { rate: hold_back::FAST.rate / 2, ..hold_back::FAST };
        check_all(&hold_back::member_left_behind(&Scale::short(), load)?)
    }
}
