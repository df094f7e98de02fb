//! Tests that a reserve is kept for root: all other users together get only half of each limit of
//! the node, such as the number of barriers, which are named points at which programs on several
//! nodes wait for each other.

use super::{CLIENT, Client, ROOT, User, error_code, lone_node, samples};
use anyhow::{Result, ensure};
use cman_client::ipc::{
    ClassicRequest, Message, Request,
    locks::{KeeperEvent, KeeperRequest, LockChange},
    paths::PUBLIC_SOCKET,
};
use cman_types::{
    BarrierName,
    lock::{LockName, LockTerms, REQUESTS_MAX},
};

const OTHER_CLIENT: User = User { uid: 61_010, ..CLIENT };

/// The daemon's limits for memberships in process groups, and for barriers.
const MEMBERSHIPS_MAX: usize = 16_384;
const BARRIERS_MAX: usize = 1024;

/// Lets two users take items in turn until one is refused. Checks that they got half of `limit`,
/// and that root can still take an item.
///
/// `take` asks for the item with this number, and returns whether it was granted.
fn users_get_half_of(
    limit: usize,
    take: impl Fn(&mut Client, usize) -> Result<bool>,
) -> Result<()> {
    let cluster = lone_node()?;
    let open = |user| Client::open(&cluster, user, PUBLIC_SOCKET);
    let mut users = [open(CLIENT)?, open(OTHER_CLIENT)?];

    let mut taken = 0;
    while take(&mut users[taken % 2], taken)? {
        taken += 1;
    }
    ensure!(taken == limit / 2, "the users got {taken} of {limit}");
    ensure!(take(&mut open(ROOT)?, taken)?, "root is refused");
    Ok(())
}

#[test]
fn users_get_half_of_the_group_memberships() -> Result<()> {
    users_get_half_of(MEMBERSHIPS_MAX, |client, number| {
        Ok(error_code(&client.request(samples::join(&number.to_string())?)?).is_none())
    })
}

#[test]
fn users_get_half_of_the_barriers() -> Result<()> {
    users_get_half_of(BARRIERS_MAX, |client, number| {
        let name = BarrierName::new(number.to_string().as_bytes())?;
        // A barrier for two nodes never completes here, so it keeps counting against the limit.
        let register = ClassicRequest::BarrierRegister { name, flags: 0, nodes: 2 };
        Ok(error_code(&client.request(Request::Classic(register))?).is_none())
    })
}

#[test]
fn users_get_half_of_the_lock_requests() -> Result<()> {
    users_get_half_of(REQUESTS_MAX, |client, number| {
        let terms = LockTerms::new(LockName::new(number.to_string())?);
        client.send(Request::Keeper(KeeperRequest::Acquire { id: number.try_into()?, terms }))?;
        let answer = client.receive()?;
        Ok(matches!(
            answer,
            Message::Keeper(KeeperEvent::Changed { change: LockChange::Granted(_), .. })
        ))
    })
}

/// A barrier for one node with these flags completes and is deleted at once, without a request from
/// its client. It must stop counting against the limit, although the client stays connected.
#[test]
fn completed_barriers_do_not_use_up_the_share_of_users() -> Result<()> {
    use cman_client::ipc::classic::barrier::{AUTODELETE, ENABLED};

    let cluster = lone_node()?;
    let mut client = Client::open(&cluster, CLIENT, PUBLIC_SOCKET)?;
    for number in 0..BARRIERS_MAX {
        let name = BarrierName::new(number.to_string().as_bytes())?;
        let register =
            ClassicRequest::BarrierRegister { name, flags: AUTODELETE | ENABLED, nodes: 1 };
        let reply = client.request(Request::Classic(register))?;
        ensure!(error_code(&reply).is_none(), "barrier {number}: {reply:?}");
    }
    Ok(())
}
