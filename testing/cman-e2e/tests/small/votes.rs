//! Tests changes of the votes at run time, and quorum devices.
//!
//! A *quorum device*, such as a shared disk, is a voter that is not a node. A program on each node
//! registers it with the daemon, and then *polls*, which means that it reports regularly that the
//! device votes for this node. The vote ends two poll intervals after the last report.

use anyhow::{Context, Result, bail, ensure};
use cman_client::{
    Connection, Error, Socket, boot_time,
    ipc::{ClassicRequest, CorosyncRequest, ErrorCode, Reply, Request},
    split_connection::RequestConnection,
};
use cman_e2e::{attempt::expect_words, binaries, cluster::Cluster, conf::Conf, timeout::TIMEOUT};
use cman_types::Instant;
use std::{fmt::Debug, thread::sleep, time::Duration};

/// How long a member may be silent before it counts as dead. It is short here.
const TOKEN_MS: u64 = 500;

/// The poll interval, as the tests set it with `quorum_dev_poll`.
const POLL: Duration = Duration::from_millis(1000);

/// Returns three numbers from a node's status: the votes that are present, expected, and needed for
/// quorum.
fn counted(cluster: &Cluster, number: usize) -> Result<(u32, u32, u32)> {
    let quorum = cluster.node(number)?.status()?.quorum;
    Ok((quorum.votes, quorum.expected_votes, quorum.needed))
}

fn quorate(cluster: &Cluster, number: usize) -> Result<bool> {
    Ok(cluster.node(number)?.status()?.quorum.quorate)
}

/// Checks that `cman_tool` refuses these arguments with these words.
fn refused(cluster: &Cluster, number: usize, arguments: &[&str], words: &[&str]) -> Result<()> {
    let output = cluster.node(number)?.tool(arguments)?;
    ensure!(output.status.code() == Some(1), "{arguments:?} ended with {}", output.status);
    expect_words(&String::from_utf8_lossy(&output.stderr), words)
}

#[test]
fn votes_change_for_all_at_once_and_nonsense_is_refused() -> Result<()> {
    let mut cluster = binaries::cluster(&Conf::new(3).token(TOKEN_MS))?;
    cluster.start_all()?;
    cluster.wait_formed(&[1, 2, 3], TIMEOUT)?;

    // n1 gets three votes, and then the expected votes are raised to seven.
    cluster.node(2)?.tool_prints(&["votes", "-v", "3", "-n", "n1"])?;
    ensure!(counted(&cluster, 2)? == (5, 5, 3), "{:?}", counted(&cluster, 2)?);
    cluster.wait_until("the same on all nodes", TIMEOUT, |cluster| {
        Ok([1, 2, 3].iter().all(|&number| counted(cluster, number).ok() == Some((5, 5, 3))))
    })?;
    cluster.node(3)?.tool_prints(&["-e", "7", "expected"])?;
    ensure!(counted(&cluster, 3)? == (5, 7, 4), "{:?}", counted(&cluster, 3)?);

    // Zero is refused, and so are ten expected votes, which would cost the cluster its quorum.
    refused(&cluster, 1, &["expected", "-e", "0"], &["0 votes"])?;
    refused(&cluster, 1, &["expected", "-e", "10"], &["6 votes", "5 are here"])?;
    refused(&cluster, 1, &["votes", "-v", "0"], &["0 votes"])?;
    refused(&cluster, 1, &["votes", "-v", "1", "-n", "n9"], &["no node n9"])?;
    ensure!(counted(&cluster, 1)? == (5, 7, 4), "{:?}", counted(&cluster, 1)?);

    // A restarted node learns the change from the others. Votes of absent nodes cannot be changed.
    cluster.node_mut(3)?.kill()?;
    cluster
        .wait_until("a view without node 3", TIMEOUT, |cluster| Ok(counted(cluster, 1)?.0 == 4))?;
    ensure!(quorate(&cluster, 1)?, "four of seven votes are not enough\n{}", cluster.log_tails());
    refused(&cluster, 1, &["votes", "-v", "2", "-n", "n3"], &["not a member"])?;
    cluster.node_mut(3)?.start()?;
    cluster.wait_formed(&[1, 2, 3], TIMEOUT)?;
    ensure!(counted(&cluster, 3)? == (5, 7, 4), "{:?}", counted(&cluster, 3)?);

    // The changes survive a restart of all nodes.
    cluster.kill_together(&[1, 2, 3])?;
    cluster.start_all()?;
    cluster.wait_formed(&[1, 2, 3], TIMEOUT)?;
    ensure!(counted(&cluster, 2)? == (5, 7, 4), "{:?}", counted(&cluster, 2)?);
    expect_words(&cluster.node(1)?.log(), &["n1 has 3 votes from now on", "7 votes are expected"])
}

#[test]
fn administrator_lowers_the_expected_votes() -> Result<()> {
    let mut cluster = binaries::cluster(&Conf::new(3).token(TOKEN_MS))?;
    cluster.start_all()?;
    cluster.wait_formed(&[1, 2, 3], TIMEOUT)?;
    cluster.kill_together(&[2, 3])?;
    cluster.wait_until("node 1 alone", TIMEOUT, |cluster| Ok(counted(cluster, 1)?.0 == 1))?;
    ensure!(!quorate(&cluster, 1)?, "one of three is quorate");

    // A node without quorum cannot give itself more votes, but it can lower the expected ones.
    refused(&cluster, 1, &["votes", "-v", "3"], &["without quorum"])?;
    cluster.node(1)?.tool_prints(&["expected", "-e", "1"])?;
    cluster.wait_until("quorum as requested", TIMEOUT, |cluster| quorate(cluster, 1))?;
    ensure!(counted(&cluster, 1)? == (1, 1, 1), "{:?}", counted(&cluster, 1)?);
    Ok(())
}

/// Sends a request to the socket for administrators, and returns the answer.
fn request(cluster: &Cluster, number: usize, request: ClassicRequest) -> Result<Reply, Error> {
    let node = cluster.node(number).map_err(|_| Error::Unexpected)?;
    let connection = RequestConnection::open(&node.run_dir(), Socket::Admin, "test")?;
    connection.request(Request::Classic(request))
}

fn refusal_code<T: Debug>(answer: Result<T, Error>) -> Result<ErrorCode> {
    match answer {
        Err(Error::Refused(refusal)) => Ok(refusal.code),
        other => bail!("no refusal: {other:?}"),
    }
}

/// Tells node 1 whether the device votes for it.
fn poll(cluster: &Cluster, available: bool) -> Result<()> {
    request(cluster, 1, ClassicRequest::DevicePoll { available }).context("a poll")?;
    Ok(())
}

#[test]
fn device_keeps_one_of_two_nodes_quorate_while_polled() -> Result<()> {
    let mut conf = Conf::new(2).token(TOKEN_MS);
    "expected_votes=\"3\" quorum_dev_poll=\"1000\"".clone_into(&mut conf.cman);
    let mut cluster = binaries::cluster(&conf)?;
    cluster.start_all()?;
    cluster.wait_formed(&[1, 2], TIMEOUT)?;

    // A node can have one device, whose name must not be that of a node.
    let register =
        |name: &str| ClassicRequest::DeviceRegister { name: name.to_owned().into(), votes: 1 };
    ensure!(
        refusal_code(request(&cluster, 1, ClassicRequest::DeviceGet))? == ErrorCode::NotFound,
        "none yet"
    );
    ensure!(
        refusal_code(request(&cluster, 1, register("n2")))? == ErrorCode::Already,
        "the name of a node"
    );
    request(&cluster, 1, register("disk"))?;
    ensure!(
        refusal_code(request(&cluster, 1, register("other")))? == ErrorCode::Exists,
        "one a node"
    );

    // The device has no vote until it is polled, and cannot be unregistered while it has one.
    ensure!(counted(&cluster, 1)? == (2, 3, 2), "dead until polled: {:?}", counted(&cluster, 1)?);
    cluster.wait_until("the votes of the device", TIMEOUT, |cluster| {
        poll(cluster, true)?;
        Ok(counted(cluster, 1)? == (3, 3, 2))
    })?;
    let unregister = ClassicRequest::DeviceUnregister;
    ensure!(refusal_code(request(&cluster, 1, unregister))? == ErrorCode::Busy, "it lives");

    // Node 1 keeps quorum without node 2, for as long as the polls go on, here for four intervals.
    cluster.node_mut(2)?.kill()?;
    for _ in 0..16 {
        poll(&cluster, true)?;
        sleep(POLL / 4);
    }
    ensure!(quorate(&cluster, 1)?, "lost with a device\n{}", cluster.log_tails());
    ensure!(counted(&cluster, 1)? == (2, 3, 2), "{:?}", counted(&cluster, 1)?);
    let why = cluster.node(1)?.status()?.raw["quorum"]["why"].to_string();
    ensure!(why.contains("(n1, quorum device)"), "{why}");

    // The polls stop for more than two intervals, as if the program had died.
    sleep(POLL * 2 + POLL / 2);
    ensure!(!quorate(&cluster, 1)?, "quorate by a dead device\n{}", cluster.log_tails());
    expect_words(
        &cluster.node(1)?.log(),
        &["disk votes for this node", "disk is unavailable", "not polled in time"],
    )?;
    request(&cluster, 1, ClassicRequest::DeviceUnregister)?;
    ensure!(
        refusal_code(request(&cluster, 1, ClassicRequest::DeviceGet))? == ErrorCode::NotFound,
        "gone"
    );
    Ok(())
}

/// A program can report when the device last confirmed its vote. The vote then expires by that
/// date, and not by the time of the report. Node 1 runs alone, so it has quorum only with
/// the device.
#[test]
fn a_dated_vote_ends_although_its_program_repeats_it() -> Result<()> {
    let mut conf = Conf::new(2).token(TOKEN_MS);
    "expected_votes=\"3\" quorum_dev_poll=\"1000\"".clone_into(&mut conf.cman);
    let mut cluster = binaries::cluster(&conf)?;
    cluster.node_mut(1)?.start()?;
    let run_dir = cluster.node(1)?.run_dir();
    let register = ClassicRequest::DeviceRegister { name: "witness".into(), votes: 1 };
    cluster.wait_until("a device", TIMEOUT, |cluster| {
        Ok(request(cluster, 1, register.clone())? == Reply::Done)
    })?;

    // A vote is valid for one *ring*, which identifies the current membership.
    let rings = RequestConnection::open(&run_dir, Socket::Public, "test")?;
    let ring = || match rings.request(Request::Corosync(CorosyncRequest::RingGet))? {
        Reply::Ring(ring) => Ok(ring),
        other => bail!("no ring: {other:?}"),
    };
    let mut program = Connection::open(&run_dir, Socket::Admin, "test")?;
    let mut confirmed_at = boot_time();
    cluster.wait_until("quorum with the device", TIMEOUT, |cluster| {
        confirmed_at = boot_time();
        program.confirm_device_vote(&ring()?, confirmed_at)?;
        quorate(cluster, 1)
    })?;

    // Only an administrator may report a vote.
    let ring = ring()?;
    let mut reader = Connection::open(&run_dir, Socket::Public, "test")?;
    ensure!(
        refusal_code(reader.confirm_device_vote(&ring, boot_time()))? == ErrorCode::NotPermitted
    );

    // Repeating the same date does not extend the vote.
    cluster.wait_until("the end of the vote", TIMEOUT, |_| {
        Ok(refusal_code(program.confirm_device_vote(&ring, confirmed_at))? == ErrorCode::TimedOut)
    })?;
    ensure!(boot_time() >= confirmed_at + POLL * 2, "the vote ended early");
    ensure!(!quorate(&cluster, 1)?, "quorate by an old vote\n{}", cluster.log_tails());

    // A date in the future does not make the vote last forever.
    let is_alive = |daemon: &mut Connection| -> Result<bool> {
        Ok(daemon.quorum_device()?.context("no device")?.alive)
    };
    program.confirm_device_vote(&ring, Instant::from_nanos(u64::MAX))?;
    cluster.wait_until("the end of a vote from the future", TIMEOUT, |_| {
        Ok(!is_alive(&mut reader)?)
    })?;

    // A date from before a withdrawal does not bring the vote back.
    let before = boot_time();
    program.withdraw_device_vote(&ring)?;
    ensure!(refusal_code(program.confirm_device_vote(&ring, before))? == ErrorCode::TimedOut);
    ensure!(!is_alive(&mut reader)?, "a withdrawn vote returned");

    // The vote ends with the connection, like a withdrawal.
    let mut second = Connection::open(&run_dir, Socket::Admin, "test")?;
    second.confirm_device_vote(&ring, boot_time())?;
    drop(second);
    let reported = "as its program reported";
    cluster.wait_until("the withdrawal", TIMEOUT, |cluster| {
        Ok(cluster.node(1)?.log().contains(reported))
    })?;
    Ok(())
}

/// The configured `expected_votes` leaves out the four votes of the disk. If the daemon took that
/// number as it is, both sides of a split would have a majority: three nodes alone, and two with
/// the disk. It must expect nine votes instead.
#[test]
fn only_the_part_with_the_quorum_disk_is_quorate() -> Result<()> {
    let mut conf = Conf::new(5).token(TOKEN_MS);
    "expected_votes=\"5\"".clone_into(&mut conf.cman);
    "  <quorumd votes=\"4\"/>\n".clone_into(&mut conf.more);
    let mut cluster = binaries::cluster(&conf)?;
    cluster.start_all()?;
    cluster.wait_formed(&[1, 2, 3, 4, 5], TIMEOUT)?;

    let disk = ClassicRequest::DeviceRegister { name: "disk".to_owned().into(), votes: 4 };
    for number in [1, 2] {
        request(&cluster, number, disk.clone())?;
        request(&cluster, number, ClassicRequest::DevicePoll { available: true })?;
    }

    cluster.lab_mut().partition(&[&[1, 2], &[3, 4, 5]])?;
    cluster.wait_until("quorum with the disk", TIMEOUT, |cluster| {
        for number in [1, 2] {
            request(cluster, number, ClassicRequest::DevicePoll { available: true })?;
        }
        // Nodes 1 and 2 count two votes and the four of the disk, and the other side counts three.
        let divided = counted(cluster, 1)?.0 == 6 && counted(cluster, 3)?.0 == 3;
        Ok(divided && quorate(cluster, 1)? && quorate(cluster, 2)?)
    })?;

    // Wait until the quorum from before the split has certainly expired.
    sleep(Duration::from_millis(4 * TOKEN_MS));
    for number in [3, 4, 5] {
        let votes = counted(&cluster, number)?;
        ensure!(!quorate(&cluster, number)? && votes == (3, 9, 5), "node {number}: {votes:?}");
    }
    Ok(())
}
