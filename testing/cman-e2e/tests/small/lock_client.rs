//! Tests cluster-wide locks through the Rust client, with real daemons.
//!
//! Each grant has a fencing *token*, a number that grows from holder to holder. A holder either
//! *loses* its lock, which ends it at once, or the lock is *revoked*, which asks the holder to
//! release it.

use anyhow::{Context, Result, ensure};
use cman_client::{
    Connection, Lock, LockSession, Socket,
    ipc::ErrorCode,
    locks::{
        Hindrance, LockChange, LockEnd, LockKind, LockName, LockScope, LockTerms, LockWatch,
        MoveTarget, tokio::Lock as AsyncLock,
    },
    types::lock::{NOTE_BYTES_MAX, PAYLOAD_BYTES_MAX, REQUESTS_MAX},
};
use cman_e2e::{binaries, cases::Scale, cluster::Cluster, timeout::TIMEOUT};
use std::time::Duration;

/// Starts three nodes.
fn formed() -> Result<Cluster> {
    let mut cluster = binaries::cluster(&Scale::short().conf(3))?;
    cluster.start_all()?;
    cluster.wait_formed(&[1, 2, 3], TIMEOUT)?;
    Ok(cluster)
}

fn acquire(cluster: &Cluster, node: usize, name: &LockName) -> Result<Lock> {
    Lock::acquire_within(&cluster.node(node)?.run_dir(), name, TIMEOUT)?.context("no grant")
}

/// The lock passes on when its holder releases it, when the holder's daemon hangs, and when that
/// daemon leaves (LK-01, LK-02, LK-03, LK-09).
#[test]
fn a_lock_has_one_holder_and_passes_on() -> Result<()> {
    let mut cluster = formed()?;
    let name = LockName::new("größe 1")?;

    let first = acquire(&cluster, 1, &name)?;
    let busy = Lock::try_acquire(&cluster.node(2)?.run_dir(), &name)?.err();
    ensure!(matches!(busy, Some(Hindrance::Held(node)) if node.get() == 1), "{busy:?}");
    let token = first.token();
    first.release()?;
    let mut second = Lock::try_acquire(&cluster.node(2)?.run_dir(), &name)?.ok().context("busy")?;
    ensure!(second.token() > token && second.is_held());

    // A daemon that hangs cannot tell its client, which must notice the loss by itself. The lock
    // stays lost when the daemon returns and has quorum again.
    cluster.node(2)?.pause()?;
    ensure!(second.wait_for_end(Some(TIMEOUT)) == Some(LockEnd::Lost));
    let mut third = acquire(&cluster, 3, &name)?;
    cluster.node(2)?.resume()?;
    cluster.wait_formed(&[1, 2, 3], TIMEOUT)?;
    ensure!(third.token() > second.token() && third.is_held() && !second.is_held());

    // A daemon that is asked to leave revokes the lock, and ends after the release.
    cluster.node(3)?.signal(rustix::process::Signal::TERM)?;
    ensure!(third.wait_for_end(Some(TIMEOUT)) == Some(LockEnd::Revoked));
    drop(third);
    cluster.node_mut(3)?.wait_exit(TIMEOUT)?;
    acquire(&cluster, 1, &name)?;
    Ok(())
}

/// When an operator moves a lock, the holder keeps it until it releases it (LK-08).
#[tokio::test(flavor = "current_thread")]
async fn an_asynchronous_holder_learns_of_a_move_and_of_a_loss() -> Result<()> {
    let mut cluster = formed()?;
    let name = LockName::new("a")?;
    let one = cluster.node(1)?.run_dir();
    let two = cluster.node(2)?.run_dir();
    let mut first = AsyncLock::acquire(&one, &name).await?;
    ensure!(AsyncLock::try_acquire(&two, &name).await?.is_err());

    // The move fails until the request of node 2 is waiting.
    let mut operator = Connection::open(&one, Socket::Admin, "test")?;
    let hand_over = async {
        while operator.move_lock(&name, MoveTarget::Elsewhere).is_err() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        ensure!(first.wait_for_end().await == LockEnd::Revoked && first.is_held());
        Ok(first.release().await?)
    };
    let (second, released) = tokio::join!(AsyncLock::acquire(&two, &name), hand_over);
    let mut second = second?;
    released?;

    cluster.node_mut(2)?.kill_daemon()?;
    ensure!(second.wait_for_end().await == LockEnd::Lost && !second.is_held());
    Ok(())
}

/// The daemon refuses requests without permission, without the fencing that they need (LK-05), and
/// beyond its limit. Even the largest set of requests can be transferred to a node that joins.
#[test]
fn requests_have_limits() -> Result<()> {
    let mut cluster = formed()?;
    let run_dir = cluster.node(1)?.run_dir();
    // The names and the notes are as long as possible.
    let terms = |number: usize| -> Result<LockTerms> {
        let name = LockName::new(format!("{number:0128}"))?;
        Ok(LockTerms { note: "ä".repeat(200), ..LockTerms::new(name) })
    };

    // Only administrators may request the lock of a service.
    let mut public = LockSession::open(&run_dir, Socket::Public, "test")?;
    public.request(LockTerms::new(LockName::of_service("web")?))?;
    let refused = public.next_event(Some(TIMEOUT)).err().and_then(|error| error.code());
    ensure!(refused == Some(ErrorCode::NotPermitted), "{refused:?}");

    // Two requests are refused: the first because the cluster has no fencing, the last because it
    // is one too many.
    let mut session = LockSession::open(&run_dir, Socket::Admin, "test")?;
    session.request(LockTerms { kind: LockKind::FencedUnit, ..terms(0)? })?;
    for number in 0..=REQUESTS_MAX {
        session.request(terms(number)?)?;
    }
    let mut refusals = Vec::new();
    for _ in 0..REQUESTS_MAX + 2 {
        match session.next_event(Some(TIMEOUT))?.context("no event")?.change {
            LockChange::Refused(error) => refusals.push(error.text),
            change => ensure!(matches!(change, LockChange::Granted(_)), "{change:?}"),
        }
    }
    // 4096 is `REQUESTS_MAX`.
    let is_right =
        |[first, second]: &[String; 2]| first.contains("fencing") && second.contains("4096");
    ensure!(refusals.as_slice().try_into().is_ok_and(is_right), "{refusals:?}");

    // Node 3 restarts, and has to receive all the requests.
    cluster.node_mut(3)?.stop(TIMEOUT)?;
    cluster.node_mut(3)?.start()?;
    cluster.wait_formed(&[1, 2, 3], TIMEOUT)?;
    let mut joined = Connection::open(&cluster.node(3)?.run_dir(), Socket::Public, "test")?;
    cluster.wait_until("the new member knows all", TIMEOUT, |_| {
        Ok(joined.locks()?.len() == REQUESTS_MAX)
    })?;
    Ok(())
}

/// `cman` puts questions to the *keepers*, the programs that run the services, in the form of lock
/// requests below `service/?/`. A question can contain the settings of a service (KP-36).
#[test]
fn only_administrators_see_the_questions_to_keepers() -> Result<()> {
    let cluster = formed()?;
    let run_dir = cluster.node(1)?.run_dir();
    let mut session = LockSession::open(&run_dir, Socket::Admin, "test")?;
    for name in ["service/?/1", "job"] {
        session
            .request(LockTerms { is_candidate: false, ..LockTerms::new(LockName::new(name)?) })?;
    }

    let listed = |socket, prefix| -> Result<usize> {
        Ok(Connection::open(&run_dir, socket, "test")?.locks_below(prefix)?.len())
    };
    cluster.wait_until("both are listed", TIMEOUT, |_| Ok(listed(Socket::Admin, "")? == 2))?;
    // An ordinary client sees only `job`, even if it asks for the questions by their prefix.
    let seen = [listed(Socket::Public, "")?, listed(Socket::Public, "service/?/")?];
    ensure!(seen == [1, 0], "{seen:?}");
    Ok(())
}

/// Node 1 makes the requests, and a program on node 2 waits for them (LK-19, LK-20).
#[test]
fn a_subscriber_learns_of_a_request_and_reads_its_whole_payload() -> Result<()> {
    let cluster = formed()?;
    let run_dir = cluster.node(2)?.run_dir();
    let mut daemon = Connection::open(&run_dir, Socket::Admin, "test")?;
    let mut session = LockSession::open(&cluster.node(1)?.run_dir(), Socket::Admin, "test")?;

    for (scope, name, size) in [
        (LockScope::All, LockName::new("job")?, NOTE_BYTES_MAX),
        (LockScope::Services, LockName::internal("test")?, PAYLOAD_BYTES_MAX),
    ] {
        let mut changes = LockWatch::open(&run_dir, Socket::Admin, "test", scope)?;
        let with_payload = |size| LockTerms {
            is_candidate: false,
            payload: vec![7; size].into(),
            ..LockTerms::new(name.clone())
        };

        session.request(with_payload(size + 1))?;
        let event = session.next_event(Some(TIMEOUT))?.context("there is no refusal")?;
        ensure!(matches!(event.change, LockChange::Refused(_)), "{event:?}");

        session.request(with_payload(size))?;
        session.finish_sending()?;
        let listed = loop {
            ensure!(changes.wait(Some(TIMEOUT))?, "the request for {name} was not announced");
            if let Some(listed) = daemon.locks_below(name.as_str())?.pop() {
                break listed;
            }
        };
        ensure!(listed.terms == with_payload(size), "the payload of {name} has changed");
    }
    Ok(())
}
