//! Large clusters, floods and measurements, one after the other: each is a load of its own, and a
//! time that is measured beside it proves nothing. The other tests run side by side (`small`).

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

/// Held by the test that runs. Nextest, which starts a process for each test, keeps them apart by
/// its own settings (`.config/nextest.toml`).
fn alone() -> MutexGuard<'static, ()> {
    static RUNNING: Mutex<()> = Mutex::new(());
    RUNNING.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The requirements for datagrams and formation are for the default token.
fn with_default_token() -> Scale {
    Scale { token_ms: None, ..Scale::short() }
}

#[test]
fn sixteen_started_together() -> Result<()> {
    let _alone = alone();
    check_all(&formation::together(&with_default_token(), 16, 4.0)?)
}

#[test]
fn every_kind_of_blow_to_sixteen() -> Result<()> {
    let _alone = alone();
    check_all(&failure::kill_each(&Scale::short(), 16, &failure::ALL)?)
}

#[test]
fn a_flood_of_foreign_datagrams() -> Result<()> {
    let _alone = alone();
    check_all(&flood::flood(&with_default_token(), Duration::from_secs(4))?)
}

#[test]
fn a_death_at_full_speed_costs_no_quorum() -> Result<()> {
    let _alone = alone();
    check_all(&hold_back::member_killed(&Scale::short())?)
}

#[test]
fn a_client_that_stops_reading_goes_alone() -> Result<()> {
    let _alone = alone();
    check_all(&hold_back::client_stopped(&Scale::short(), hold_back::SLOW)?)
}

/// Overloads a cluster, and checks that only the flood has suffered. The bounds leave room for a
/// busy machine; `cargo xtask bench peer` has the exact figures.
fn overloaded(case: Case) -> Result<Cluster> {
    let lab = Lab::new(case.nodes())?;
    let program = Program::compile_overload(&lab)?;
    let mut cluster = Cluster::in_lab(lab, &case.configuration(), &binaries::programs()?)?;
    let span = Duration::from_secs(8);
    let outcome = overload::on_cman(&mut cluster, case, span, |node| program.command(node))?;
    let details = format!("{outcome:?}\n{}", cluster.log_tails());
    assert_eq!(outcome.losses, 0, "{details}");
    assert!(outcome.message_wait_ms < 2000.0 && outcome.lock_wait_ms < Some(2000.0), "{details}");
    assert!(outcome.kilobytes_per_second > 1000.0 && outcome.memory_mib < 190.0, "{details}");
    Ok(cluster)
}

///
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

///
#[test]
fn a_slow_port_slows_only_the_flood() -> Result<()> {
    let _alone = alone();
    overloaded(Case::SlowPort).map(drop)
}

/// Alone, because the test has only a fraction of a second to start the daemon again.
#[test]
fn a_member_or_the_coordinator_restarts_at_once() -> Result<()> {
    let _alone = alone();
    check_all(&restart::at_once(&Scale::short(), 3, false)?)?;
    check_all(&restart::at_once(&Scale::short(), 3, true)?)
}

/// Higher than any pid that Linux allows.
const NO_PID: u32 = 4_194_305;

/// Alone, because each other test that begins removes such things as well.
#[test]
fn only_the_rest_of_a_killed_owner_is_removed() -> Result<()> {
    let _alone = alone();
    let own = std::process::id();
    let is_abandoned =
        [format!("cman-lab-{NO_PID}-{own}-node1"), format!("cman-sandbox-{NO_PID}-{own}-node1")];
    let of_others = [format!("cman-lab-{own}-x-node1"), format!("cman-other-{NO_PID}-{own}")];
    for namespace in is_abandoned.iter().chain(&of_others) {
        run("ip", &["netns", "add", namespace])?;
    }
    let [left, _] = &is_abandoned;
    let mut orphan = system_command("ip")
        .args(["netns", "exec", left, "sh", "-c", "echo; exec sleep 1000"])
        .stdout(Stdio::piped())
        .spawn()?;
    // The empty line shows that the process has entered the namespace.
    orphan.stdout.as_mut().unwrap().read_exact(&mut [0])?;
    let directory = std::env::temp_dir().join(left);
    fs::create_dir(&directory)?;

    let made = Lab::new(1);
    let listed = run("ip", &["netns", "list"])?;
    let ended = orphan.try_wait()?;
    orphan.kill()?;
    orphan.wait()?;
    for namespace in &of_others {
        run("ip", &["netns", "delete", namespace])?;
    }
    made?;
    for namespace in &is_abandoned {
        assert!(!listed.contains(namespace), "{namespace} is still there");
    }
    for namespace in &of_others {
        assert!(listed.contains(namespace), "{namespace} belongs to another process");
    }
    assert!(ended.is_some(), "what ran there still runs");
    assert!(!directory.exists(), "{} is still there", directory.display());
    Ok(())
}

/// The simulator plays these cases, too. Here they are measured, by `cargo xtask test --long`.
mod measured {
    use super::*;

    #[test]
    fn sixteen_idle() -> Result<()> {
        let _alone = alone();
        check_all(&idle::idle(&with_default_token(), 16)?)
    }

    #[test]
    fn ten_thousand_datagrams_of_nonsense() -> Result<()> {
        let _alone = alone();
        let scale = Scale { fault: Duration::from_secs(4), ..Scale::short() };
        check_all(&foreign_nodes::nonsense(&scale)?)
    }

    #[test]
    fn loss_does_not_stop_the_work() -> Result<()> {
        let _alone = alone();
        check_all(&lossy::lossy(&Scale::short())?)
    }

    #[test]
    fn a_member_that_sleeps_for_half_a_token() -> Result<()> {
        let _alone = alone();
        check_all(&slow::member_stopped(&Scale::short())?)
    }

    #[test]
    fn the_coordinator_sleeps_for_half_a_token() -> Result<()> {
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
        // At half the rate the repair buffer still fills in time, and slow machines can follow.
        let load = Load { rate: hold_back::FAST.rate / 2, ..hold_back::FAST };
        check_all(&hold_back::member_left_behind(&Scale::short(), load)?)
    }
}
