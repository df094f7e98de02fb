//! The witness with real daemons: on a directory here, and on a disk and on servers in the modules.

mod azurite;
mod disk;
mod healthy_side;
mod minio;
mod minio_https;
mod survivor;

use anyhow::{Result, ensure};
use cman_e2e::{
    attempt::{expect_words, refused},
    cluster::now_ns,
    command::run,
    conf::Conf,
    witness::{BOUND, Kind, WitnessCluster},
};
use std::{fs, thread::sleep, time::Duration};

/// A view that waits for the witness takes less than 7 s, and one that does not less than 1 s. The
/// simulator checks these times; here the machine may be busy.
const WITH_WAIT: Duration = Duration::from_secs(12);
const WITHOUT_WAIT: Duration = Duration::from_secs(3);

/// What happens to node 2 of two.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Failure {
    Dies,
    Freezes,
    /// It reaches neither the other node nor a server.
    IsCutOff,
    /// Both nodes reach the store.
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

/// W-04, W-05: after each failure exactly one node continues, without a quorum event. The nodes
/// take turns, so that the coordinator fails, too.
fn survives_each_failure(fixture: &mut WitnessCluster, failures: &[Failure]) -> Result<()> {
    for (&failure, victim) in failures.iter().zip([1, 2].into_iter().cycle()) {
        let other = 3 - victim;
        // No cable leads to the directory.
        let is_race = failure == Failure::CableIsCut
            || failure == Failure::IsCutOff && fixture.relay.is_none();
        let parts: &[&[usize]] = if is_race { &[&[1], &[2]] } else { &[&[other]] };
        let (_, took) = fixture.survive(parts, |fixture| match failure {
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
        // The vote that both had has ended by then.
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

/// Runs `during`, in which no node may see a new view or lose its quorum.
fn without_events(
    fixture: &mut WitnessCluster,
    during: impl FnOnce(&mut WitnessCluster) -> Result<()>,
) -> Result<()> {
    let streams = fixture.nodes.iter().map(|&node| fixture.cluster.node(node)?.events());
    let streams = streams.collect::<Result<Vec<_>>>()?;
    fixture.cluster.wait_until("the first events", BOUND, |_| {
        Ok(streams.iter().all(|it| it.of_kind_since("quorum", 0).is_ok_and(|it| !it.is_empty())))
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

/// W-02, W-09
#[test]
fn adding_and_removing_costs_no_quorum() -> Result<()> {
    let conf = Conf { cman: "two_node=\"1\" expected_votes=\"1\"".to_owned(), ..Conf::new(2) };
    let mut fixture = WitnessCluster::new(&conf, Kind::Directory)?;
    refused(&mut fixture.cman(1, "witness status")?, 1, &["has no witness"])?;
    let words = ["`two_node` was removed", "any 1 node may fail while the witness", "million"];
    expect_words(&fixture.add()?, &words)?;
    ensure!(fixture.alarms(2)?.is_empty(), "the vote counts when the command ends");
    let status = fixture.run(2, "witness status")?;
    expect_words(&status, &["for n1, n2", "n1 has the vote", "n2 has the vote"])?;
    expect_words(&fixture.run(2, "config explain --without n1")?, &["if it has the witness"])?;
    refused(&mut fixture.cman(2, "witness add file:///other")?, 1, &["already has a witness"])?;
    refused(&mut fixture.cman(2, "witness remove")?, 1, &["--yes"])?;
    fixture.run(2, "witness remove --yes")?;
    ensure!(fixture.alarms(1)?.is_empty(), "no alarm remains");
    expect_words(&fixture.run(1, "config explain")?, &["stops the cluster"])?;
    // No vote remains either.
    sleep(Duration::from_secs(1));
    ensure!(fixture.cluster.nodes().all(|it| !it.log().contains("quorum lost")), "quorum was lost");
    fixture.power_off(2)?;
    fixture.cluster.wait_until("n1 stops", BOUND, |_| Ok(!fixture.acts(1)?)).map(drop)
}

/// W-09
#[test]
fn a_directory_that_the_nodes_do_not_share_is_refused() -> Result<()> {
    let mut fixture = WitnessCluster::new(&Conf::new(2), Kind::Directory)?;
    refused(&mut fixture.cman(1, "witness add mnt/a")?, 1, &["does not begin with"])?;
    refused(&mut fixture.cman(1, "witness add s3://bucket/a")?, 1, &["--credentials"])?;
    refused(&mut fixture.cman(1, "witness add /no/such/mount")?, 1, &["cannot create"])?;
    ensure!(!fixture.run(1, "config show")?.contains("feature_level"), "nothing has changed");
    fs::create_dir(fixture.directory())?;
    fixture.start_program(2, &format!("mount -t tmpfs tmpfs {}", fixture.directory().display()))?;
    let mut add = fixture.cman(1, &format!("witness add {}", fixture.arguments))?;
    refused(&mut add, 1, &["on n2", "mounted", "removed again"])?;
    ensure!(!fixture.run(2, "config show")?.contains("<witness"), "the witness is gone");
    fixture.start_program(2, "true")?;
    fixture.add().map(drop)
}

/// W-03
#[test]
fn a_directory_that_is_unmounted_or_emptied_is_an_alarm_and_gives_no_vote() -> Result<()> {
    let mut fixture = WitnessCluster::with_witness(&Conf::new(2), Kind::Directory)?;
    let (directory, elsewhere) = (fixture.directory(), fixture.directory().with_extension("away"));
    without_events(&mut fixture, |fixture| {
        fs::rename(&directory, &elsewhere)?;
        fixture.wait_for_alarm(1, "is the file system mounted")?;
        ensure!(!fixture.cman(1, "witness status")?.output()?.status.success(), "it is healthy");
        fs::rename(&elsewhere, &directory)?;
        fixture.recover()?;
        fixture.end_program(2);
        fixture.wait_for_alarm(1, "n2 is not using the witness")?;
        fixture.recover()?;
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

/// W-05, W-08
#[test]
fn a_node_that_was_away_waits_for_the_operator() -> Result<()> {
    let mut fixture = WitnessCluster::with_witness(&Conf::new(2), Kind::Directory)?;
    // The method stays, although this is no agent that passes its test.
    fixture.cman(1, "fence add n1 /bin/false")?.output()?;
    fixture.survive(&[&[1]], |fixture| fixture.power_off(2))?;
    fixture.power_off(1)?;
    fixture.start(2)?;
    fixture.wait_for_alarm(2, "went on with n1")?;
    expect_words(&fixture.alarms(2)?, &["may be out of date"])?;
    sleep(WITH_WAIT);
    ensure!(!fixture.acts(2)?, "it has taken over by itself");
    refused(&mut fixture.cman(2, "witness take")?, 1, &["nodes are powered off: n1"])?;
    fixture.run(2, "witness take --yes")?;
    ensure!(fixture.acts(2)?, "the command ends with quorum");
    expect_words(&fixture.cluster.node(2)?.tool_prints(&["nodes", "-f"])?, &["administrator"])?;
    // The node that went on last starts alone.
    fixture.power_off(2)?;
    fixture.start(2)?;
    fixture.cluster.wait_formed(&[2], BOUND)?;
    fixture.recover()
}

/// W-10
#[test]
fn no_change_replaces_one_witness_with_another() -> Result<()> {
    let fixture = WitnessCluster::with_witness(&Conf::new(2).token(1000), Kind::Directory)?;
    let file = fixture.cluster.lab().directory().join("other.conf");
    let present = fs::read_to_string(fixture.cluster.node(1)?.config())?;
    fs::write(&file, present.replace(" id=\"", " id=\"other"))?;
    let mut apply = fixture.cman(1, &format!("config apply {}", file.display()))?;
    refused(&mut apply, 1, &["a change of its own"]).map(drop)
}

/// W-12
#[test]
fn a_node_from_an_old_backup_gets_no_vote_from_a_removed_witness() -> Result<()> {
    let mut fixture = WitnessCluster::with_witness(&Conf::new(2), Kind::Directory)?;
    let (state, config) = (fixture.cluster.node(2)?.state_dir(), fixture.cluster.node(2)?.config());
    let (backup, old_config) = (state.with_extension("old"), fs::read(&config)?);
    run("cp", &["-a", &state.to_string_lossy(), &backup.to_string_lossy()])?;
    expect_words(&fixture.run(1, "witness remove --yes")?, &["log is closed"])?;
    fixture.add()?;
    fixture.survive(&[&[1]], |fixture| fixture.power_off(2))?;
    fs::remove_dir_all(&state)?;
    fs::rename(&backup, &state)?;
    fs::write(&config, old_config)?;
    fixture.cluster.lab_mut().cut(1, 2)?;
    fixture.start(2)?;
    fixture.wait_for_alarm(2, "was removed as the witness")?;
    refused(&mut fixture.cman(2, "witness take --yes")?, 1, &["was removed as the witness"])?;
    ensure!(fixture.acts(1)? && !fixture.acts(2)?, "not only n1 acts\n{}", fixture.logs());
    Ok(())
}
