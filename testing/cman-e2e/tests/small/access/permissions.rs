//! Compares the answers of a real daemon with the table of requests in SECURITY.md.
//!
//! The daemon has several Unix sockets, each with its own permissions. The table has a column for
//! each socket, which says which requests are permitted there. `samples` has an example of each
//! request.

use super::{
    ADMITTED, CLIENT, Client, IN_GROUP_ROOT, MONITOR, ROOT, STRANGER, User, error_code, lone_node,
    samples, start,
};
use anyhow::{Context, Result, bail, ensure};
use cman_client::ipc::{
    ClassicRequest, Decoder, ErrorCode, Message, Request, encode, kind,
    paths::{
        ADMIN_SOCKET, OLD_ADMIN_SOCKET, OLD_CLIENT_SOCKET, PUBLIC_SOCKET, STATUS_SOCKET,
        USERS_SOCKET,
    },
};
use cman_e2e::{cluster::Cluster, timeout::TIMEOUT};
use std::{
    collections::{BTreeMap, BTreeSet},
    io::ErrorKind,
};

const SECURITY_MD: &str = include_str!("../../../../../SECURITY.md");
const TABLE_HEADING: &str = "## All requests";

/// Each kind of user, the socket that it uses, and the column of the table that applies to it.
const KINDS_OF_USERS: [(User, &str, &str); 6] = [
    (MONITOR, STATUS_SOCKET, STATUS_SOCKET),
    (CLIENT, PUBLIC_SOCKET, PUBLIC_SOCKET),
    (ADMITTED, USERS_SOCKET, USERS_SOCKET),
    (IN_GROUP_ROOT, USERS_SOCKET, USERS_SOCKET),
    // Root has all its rights on `users.sock` too.
    (ROOT, USERS_SOCKET, ADMIN_SOCKET),
    (ROOT, ADMIN_SOCKET, ADMIN_SOCKET),
];

/// For each request of the table, the headings of the columns that say "yes".
fn documented() -> Result<BTreeMap<&'static str, BTreeSet<&'static str>>> {
    let (_, section) = SECURITY_MD.split_once(TABLE_HEADING).context("the table is missing")?;
    let lines = section.lines().skip_while(|line| !line.starts_with('|'));
    let mut rows = lines.take_while(|line| line.starts_with('|')).map(cells);
    let headings = rows.next().context("the table is empty")?;

    let mut table = BTreeMap::new();
    // The line below the headings has only dashes.
    for row in rows.skip(1) {
        let row: BTreeMap<_, _> =
            headings.iter().map(|heading| heading.trim_matches('`')).zip(row).collect();
        let permitted = row.iter().filter(|(_, cell)| **cell == "yes");
        let columns: BTreeSet<_> = permitted.map(|(heading, _)| *heading).collect();
        let requests = row.get("requests").context("the column of requests is missing")?;
        // The names of the requests are between backticks.
        for request in requests.split('`').skip(1).step_by(2) {
            ensure!(table.insert(request, columns.clone()).is_none(), "{request} is listed twice");
        }
    }
    Ok(table)
}

fn cells(row: &str) -> Vec<&str> {
    row.trim_matches('|').split('|').map(str::trim).collect()
}

/// Whether the protocol has a request with this number.
fn is_request(number: u16) -> Result<bool> {
    const KIND_OFFSET: usize = 4;
    // Give this number to a frame without a body. If the request needs a body, the decoder returns
    // an error, which also shows that it knows the number.
    let mut frame = encode(&Message::Request(Request::Status))?;
    frame[KIND_OFFSET..][..2].copy_from_slice(&number.to_le_bytes());
    let mut decoder = Decoder::new();
    decoder.feed(&frame);
    Ok(!matches!(decoder.next_message(), Ok(Some(Message::Unknown { .. }))))
}

#[test]
fn the_table_lists_every_kind_of_request() -> Result<()> {
    let samples = samples::all()?;
    let sampled: BTreeSet<_> =
        samples.iter().map(|(_, request)| Message::Request(request.clone()).kind()).collect();
    // The numbers of all requests lie between these two.
    for number in kind::HELLO + 1..kind::EVENTS {
        ensure!(is_request(number)? == sampled.contains(&number), "{number:#06x} has no sample");
    }

    let labels: BTreeSet<_> = samples.iter().map(|(label, _)| label.as_str()).collect();
    let listed: BTreeSet<_> = documented()?.into_keys().collect();
    let different: Vec<_> = labels.symmetric_difference(&listed).collect();
    ensure!(different.is_empty(), "only the samples or only SECURITY.md have {different:?}");
    Ok(())
}

/// Sends a request on a new connection, and returns whether the daemon has permitted it.
fn is_permitted(cluster: &mut Cluster, user: User, socket: &str, request: Request) -> Result<bool> {
    let has_reply = match &request {
        Request::Classic(request) => request.is_answered(),
        Request::Keeper(_) => false,
        _ => true,
    };
    let stops_daemon = matches!(
        request,
        Request::Leave { .. } | Request::Classic(ClassicRequest::Shutdown { .. })
    );

    let mut client = Client::open(cluster, user, socket)?;
    let reply = if has_reply {
        client.request(request)?
    } else {
        // This request is answered only if it is refused. So ask for the status too: a refusal
        // would arrive before that reply.
        client.send(request)?;
        client.request(Request::Status)?
    };
    let is_permitted = error_code(&reply) != Some(ErrorCode::NotPermitted);

    if stops_daemon && error_code(&reply).is_none() {
        cluster.node_mut(1)?.wait_exit(TIMEOUT)?;
        start(cluster)?;
    }
    Ok(is_permitted)
}

#[test]
fn every_kind_of_user_may_send_exactly_what_the_table_says() -> Result<()> {
    let table = documented()?;
    let mut cluster = lone_node()?;
    let mut differences = Vec::new();
    for (user, socket, column) in KINDS_OF_USERS {
        for (label, request) in samples::all()? {
            let case = format!("{label} by {user:?} on {socket}");
            let columns = table.get(label.as_str()).with_context(|| case.clone())?;
            let is_permitted =
                is_permitted(&mut cluster, user, socket, request).with_context(|| case.clone())?;
            if is_permitted != columns.contains(column) {
                differences.push(format!("{case}: permitted is {is_permitted}"));
            }
        }
    }
    ensure!(differences.is_empty(), "SECURITY.md is wrong about\n{}", differences.join("\n"));
    Ok(())
}

/// Process groups whose names begin with `cman-fence-` are reserved for root. cman's fence service
/// runs as root, but joins its group on `cman.sock`.
#[test]
fn root_may_join_its_own_groups_on_the_public_socket() -> Result<()> {
    let mut cluster = lone_node()?;
    let join = samples::join("cman-fence-roll-call")?;
    ensure!(is_permitted(&mut cluster, ROOT, PUBLIC_SOCKET, join)?);
    Ok(())
}

#[test]
fn users_can_use_only_the_socket_that_they_were_granted() -> Result<()> {
    let cluster = lone_node()?;
    let run_dir = cluster.node(1)?.run_dir();
    let protected_by_mode =
        [STATUS_SOCKET, PUBLIC_SOCKET, ADMIN_SOCKET, OLD_CLIENT_SOCKET, OLD_ADMIN_SOCKET];
    for (user, granted) in [
        (STRANGER, None),
        (MONITOR, Some(STATUS_SOCKET)),
        (CLIENT, Some(PUBLIC_SOCKET)),
        (ADMITTED, Some(USERS_SOCKET)),
    ] {
        for socket in protected_by_mode.into_iter().filter(|socket| Some(*socket) != granted) {
            match super::connect_as(user, &run_dir.join(socket)) {
                Err(error) if error.kind() == ErrorKind::PermissionDenied => {}
                other => bail!("{user:?} on {socket}: {other:?}"),
            }
        }
        let is_served = Client::open(&cluster, user, USERS_SOCKET).is_ok();
        ensure!(is_served == (granted == Some(USERS_SOCKET)), "{user:?} on {USERS_SOCKET}");
    }
    Ok(())
}
