//! Tests the witness with real daemons. This file uses a directory as its storage, and the modules
//! use a disk and object stores.
//!
//! A *witness* breaks the tie when a cluster is split into equal halves. It is a log on shared
//! storage, whose last record names the nodes that have its vote. After a failure, the nodes race
//! to write the next record, and only one side can win. The program `cman-witness` does this on
//! each node. A node *acts* while it has quorum, so that its programs may work.
//!
//! The rules W-nn are in `docs/spec/witness.md`.
//!
//! `fixture.survive(sides, fault)` causes the fault, and waits until one of the listed sides
//! continues alone without a loss of quorum. `recover` repairs the network and restarts the nodes.
//! `start_program(node, setup)` restarts `cman-witness` after the shell command `setup`, where
//! `true` does nothing.

mod azurite;
mod disk;
mod healthy_side;
mod minio;
mod minio_https;
mod survivor;

use anyhow::{Result, ensure};
use cman_e2e::{
    attempt::{EXIT_ERROR, expect_words, refused},
    cluster::now_ns,
    command::run,
    conf::Conf,
    fake_agent,
    witness::{BOUND, Kind, WitnessCluster},
};
use std::{fs, thread::sleep, time::Duration};

/// How long a new membership may take if it has to wait for the vote of the witness. The real limit
/// is 7 s, which the simulator checks. Here the machine may be busy.
const WITH_WAIT: Duration = Duration::from_secs(12);
/// The same for a node whose end is announced, so that there is no wait. The real limit is 1 s.
const WITHOUT_WAIT: Duration = Duration::from_secs(3);

/// What happens to one node of a pair.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Failure {
    Dies,
    Freezes,
    /// It reaches neither the other node nor a server.
    IsCutOff,
    /// The nodes cannot reach each other, but both reach the storage.
    CableIsCut,
    Stops,
    DaemonIsKilled,
}

const FAILURES: [Failure; 6] = [
    Failure::Dies,
    Failure::Freezes,
    Failure::IsCutOff,
    Failure::CableIsCut,
    Failure::Stops,
    Failure::DaemonIsKilled,
];

/// Causes each failure in a pair. Exactly one node must continue, and must not lose quorum even
/// briefly (W-04, W-05). The victims alternate, so that both the coordinator, which has
/// proposed the current membership, and the other member fail.
fn survives_each_failure(fixture: &mut WitnessCluster, failures: &[Failure]) -> Result<()> {
    for (&failure, victim) in failures.iter().zip([1, 2].into_iter().cycle()) {
        let other = 3 - victim;

        // If both nodes still reach the storage, either may win. A node that is cut off loses only
        // storage that is on a server, which is machine 3. The fixture has a `relay` only for such
        // storage.
        let is_race = failure == Failure::CableIsCut
            || failure == Failure::IsCutOff && fixture.relay.is_none();
        let possible_winners: &[&[usize]] = if is_race { &[&[1], &[2]] } else { &[&[other]] };
        let (_, took) = fixture.survive(possible_winners, |fixture| match failure {
            Failure::Dies => fixture.power_off(victim),
            Failure::Freezes => fixture.cluster.node(victim)?.pause(),
            Failure::IsCutOff => fixture.cluster.lab_mut().partition(&[&[victim], &[other, 3]]),
            Failure::CableIsCut => fixture.cluster.lab_mut().cut(1, 2),
            Failure::Stops => fixture.cluster.node_mut(victim)?.stop(BOUND).map(drop),
            Failure::DaemonIsKilled => fixture.cluster.node_mut(victim)?.kill_daemon(),
        })?;

        println!("{failure:?}: the new view after {took:.2?}");
        let is_announced = matches!(failure, Failure::Stops | Failure::DaemonIsKilled);
        ensure!(
            took < if is_announced { WITHOUT_WAIT } else { WITH_WAIT },
            "{failure:?}: {took:?}"
        );

        // Wait until the vote that both nodes had before the failure has expired.
        sleep(Duration::from_secs(3));
        ensure!(
            fixture.acts(1)? != fixture.acts(2)?,
            "{failure:?}: not one node acts\n{}",
            fixture.logs()
        );
        fixture.recover()?;
    }
    Ok(())
}

/// Runs `during`, and checks that no node reports a change of membership or quorum meanwhile.
fn without_events(
    fixture: &mut WitnessCluster,
    during: impl FnOnce(&mut WitnessCluster) -> Result<()>,
) -> Result<()> {
    // Each stream of events begins with the present state, which must arrive before `since`.
    let streams = fixture.nodes.iter().map(|&node| fixture.cluster.node(node)?.events());
    let streams = streams.collect::<Result<Vec<_>>>()?;
    fixture.cluster.wait_until("the first events", BOUND, |_| {
        Ok(streams
            .iter()
            .all(|stream| stream.of_kind_since("quorum", 0).is_ok_and(|events| !events.is_empty())))
    })?;

    let since = now_ns();
    during(fixture)?;
    for stream in streams {
        let events = [stream.of_kind_since("view", since)?, stream.of_kind_since("quorum", since)?];
        ensure!(events.iter().all(Vec::is_empty), "{events:?}");
    }
    Ok(())
}

#[test]
fn one_of_two_nodes_continues_by_a_directory() -> Result<()> {
    survives_each_failure(
        &mut WitnessCluster::with_witness(&Conf::new(2), Kind::Directory)?,
        &FAILURES,
    )
}

#[test]
fn one_of_two_halves_continues() -> Result<()> {
    for (nodes, halves) in [(4, [&[1, 4][..], &[2, 3]]), (6, [&[1, 2, 3], &[4, 5, 6]])] {
        let mut fixture = WitnessCluster::with_witness(&Conf::new(nodes), Kind::Directory)?;
        fixture.survive(&halves, |fixture| fixture.cluster.lab_mut().partition(&halves))?;
        fixture.recover()?;
    }
    Ok(())
}

/// A pair gets a witness and gives it up again, and has quorum all the time (W-02 and W-09).
#[test]
fn adding_and_removing_costs_no_quorum() -> Result<()> {
    let conf = Conf { cman: "two_node=\"1\" expected_votes=\"1\"".to_owned(), ..Conf::new(2) };
    let mut fixture = WitnessCluster::new(&conf, Kind::Directory)?;
    refused(&mut fixture.cman(1, "witness status")?, EXIT_ERROR, &["has no witness"])?;

    // The witness replaces `two_node`.
    let words = ["`two_node` was removed", "any 1 node may fail while the witness", "million"];
    expect_words(&fixture.add()?, &words)?;
    ensure!(fixture.alarms(2)?.is_empty(), "the vote counts when the command ends");
    let status = fixture.run(2, "witness status")?;
    expect_words(&status, &["for n1, n2", "n1 has the vote", "n2 has the vote"])?;
    expect_words(&fixture.run(2, "config explain --without n1")?, &["if it has the witness"])?;
    refused(
        &mut fixture.cman(2, "witness add file:///other")?,
        EXIT_ERROR,
        &["already has a witness"],
    )?;

    refused(&mut fixture.cman(2, "witness remove")?, EXIT_ERROR, &["--yes"])?;
    fixture.run(2, "witness remove --yes")?;
    ensure!(fixture.alarms(1)?.is_empty(), "no alarm remains");
    expect_words(&fixture.run(1, "config explain")?, &["stops the cluster"])?;

    // Quorum was never lost. Now that the witness is gone, n1 loses it without n2.
    sleep(Duration::from_secs(1));
    ensure!(
        fixture.cluster.nodes().all(|node| !node.log().contains("quorum lost")),
        "quorum was lost"
    );
    fixture.power_off(2)?;
    fixture.cluster.wait_until("n1 stops", BOUND, |_| Ok(!fixture.acts(1)?)).map(drop)
}

/// `cman witness add` tests the storage from every node before the witness gets a vote (W-09).
#[test]
fn a_directory_that_the_nodes_do_not_share_is_refused() -> Result<()> {
    let mut fixture = WitnessCluster::new(&Conf::new(2), Kind::Directory)?;
    refused(&mut fixture.cman(1, "witness add mnt/a")?, EXIT_ERROR, &["does not begin with"])?;
    refused(&mut fixture.cman(1, "witness add s3://bucket/a")?, EXIT_ERROR, &["--credentials"])?;
    refused(&mut fixture.cman(1, "witness add /no/such/mount")?, EXIT_ERROR, &["cannot create"])?;
    ensure!(!fixture.run(1, "config show")?.contains("<witness"), "nothing has changed");

    // On n2, a private mount hides the directory.
    fs::create_dir(fixture.directory())?;
    fixture.start_program(2, &format!("mount -t tmpfs tmpfs {}", fixture.directory().display()))?;
    let mut add = fixture.cman(1, &format!("witness add {}", fixture.arguments))?;
    refused(&mut add, EXIT_ERROR, &["on n2", "mounted", "removed again"])?;
    ensure!(!fixture.run(2, "config show")?.contains("<witness"), "the witness is gone");

    // Without that mount, it works.
    fixture.start_program(2, "true")?;
    fixture.add().map(drop)
}

/// Trouble with the witness does not disturb a complete cluster. But once its log is lost, neither
/// node may win a split (W-03).
#[test]
fn a_directory_that_is_unmounted_or_emptied_is_an_alarm_and_gives_no_vote() -> Result<()> {
    let mut fixture = WitnessCluster::with_witness(&Conf::new(2), Kind::Directory)?;
    let directory = fixture.directory();
    let elsewhere = directory.with_extension("away");
    without_events(&mut fixture, |fixture| {
        // The directory disappears, as if it were unmounted.
        fs::rename(&directory, &elsewhere)?;
        fixture.wait_for_alarm(1, "is the file system mounted")?;
        ensure!(!fixture.cman(1, "witness status")?.output()?.status.success(), "it is healthy");
        fs::rename(&elsewhere, &directory)?;
        fixture.recover()?;

        // The `cman-witness` of n2 dies.
        fixture.end_program(2);
        fixture.wait_for_alarm(1, "n2 is not using the witness")?;
        fixture.recover()?;

        // All records are deleted. A restarted `cman-witness` notices that too.
        for log in fs::read_dir(&directory)? {
            for entry in fs::read_dir(log?.path())? {
                let _is_directory = fs::remove_file(entry?.path());
            }
        }
        fixture.wait_for_alarm(1, "has lost record-")?;
        fixture.start_program(2, "true")?;
        fixture.wait_for_alarm(2, "has lost record-0000000001")
    })?;

    fixture.cluster.lab_mut().cut(1, 2)?;
    sleep(WITH_WAIT);
    ensure!(!fixture.acts(1)? && !fixture.acts(2)?, "a node acts\n{}", fixture.logs());
    Ok(())
}

/// The last record names only n1, so n2 may be out of date, and must not take the vote (W-05). An
/// operator who knows that n1 is off can override that (W-08).
#[test]
fn a_node_that_was_away_waits_for_the_operator() -> Result<()> {
    let mut fixture = WitnessCluster::with_witness(&Conf::new(2), Kind::Directory)?;
    let agent = fake_agent::install(fixture.cluster.lab().directory())?;
    fixture.run(1, &format!("fence add n1 {agent} fails=1"))?;

    fixture.survive(&[&[1]], |fixture| fixture.power_off(2))?;
    fixture.power_off(1)?;
    fixture.start(2)?;
    fixture.wait_for_alarm(2, "went on with n1")?;
    expect_words(&fixture.alarms(2)?, &["may be out of date"])?;
    sleep(WITH_WAIT);
    ensure!(!fixture.acts(2)?, "it has taken over by itself");

    // Taking the vote also records n1 as fenced by the administrator.
    refused(&mut fixture.cman(2, "witness take")?, EXIT_ERROR, &["nodes are powered off: n1"])?;
    fixture.run(2, "witness take --yes")?;
    ensure!(fixture.acts(2)?, "the command ends with quorum");
    expect_words(&fixture.cluster.node(2)?.tool_prints(&["nodes", "-f"])?, &["administrator"])?;

    // The last record now names n2, so n2 can start alone.
    fixture.power_off(2)?;
    fixture.start(2)?;
    fixture.cluster.wait_formed(&[2], BOUND)?;
    fixture.recover()
}

/// Nodes with different witnesses could both get a vote, so one must be removed before the next is
/// added (W-10).
#[test]
fn no_change_replaces_one_witness_with_another() -> Result<()> {
    let fixture = WitnessCluster::with_witness(&Conf::new(2).token(1000), Kind::Directory)?;
    let file = fixture.cluster.lab().directory().join("other.conf");
    let present = fs::read_to_string(fixture.cluster.node(1)?.config())?;
    fs::write(&file, present.replace(" id=\"", " id=\"other"))?;
    let mut apply = fixture.cman(1, &format!("config apply {}", file.display()))?;
    refused(&mut apply, EXIT_ERROR, &["a change of its own"]).map(drop)
}

/// Removing a witness closes its log, so that it never votes again (W-12).
#[test]
fn a_node_from_an_old_backup_gets_no_vote_from_a_removed_witness() -> Result<()> {
    let mut fixture = WitnessCluster::with_witness(&Conf::new(2), Kind::Directory)?;

    // n2 is backed up. Then the witness is replaced, and n1 continues alone with the new one.
    let state = fixture.cluster.node(2)?.state_dir();
    let config = fixture.cluster.node(2)?.config();
    let backup = state.with_extension("old");
    let old_config = fs::read(&config)?;
    run("cp", &["-a", &state.to_string_lossy(), &backup.to_string_lossy()])?;
    expect_words(&fixture.run(1, "witness remove --yes")?, &["log is closed"])?;
    fixture.add()?;
    fixture.survive(&[&[1]], |fixture| fixture.power_off(2))?;

    // n2 is restored, and starts with the old witness while it cannot reach n1.
    fs::remove_dir_all(&state)?;
    fs::rename(&backup, &state)?;
    fs::write(&config, old_config)?;
    fixture.cluster.lab_mut().cut(1, 2)?;
    fixture.start(2)?;
    fixture.wait_for_alarm(2, "was removed as the witness")?;
    refused(
        &mut fixture.cman(2, "witness take --yes")?,
        EXIT_ERROR,
        &["was removed as the witness"],
    )?;
    ensure!(fixture.acts(1)? && !fixture.acts(2)?, "not only n1 acts\n{}", fixture.logs());
    Ok(())
}
