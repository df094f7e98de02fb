//! Tests what users other than root may do on a node, and how much of each limit they get.
//!
//! The daemon has several Unix sockets, each with its own permissions. Most are protected by their
//! file mode and group. Anybody can connect to `users.sock`, so there the daemon itself checks the
//! user against the `uidgid.*` entries of its *key map*, a key-value store as in corosync.

mod permissions;
mod reserve;
mod samples;

use anyhow::{Result, bail, ensure};
use cman_client::ipc::{
    Channel, CorosyncRequest, Decoder, ErrorCode, Hello, Message, Reply, Request,
    corosync::KeyValue,
    encode,
    paths::{ADMIN_SOCKET, PUBLIC_SOCKET, STATUS_SOCKET, USERS_SOCKET},
};
use cman_e2e::{attempt::expect_words, binaries, cluster::Cluster, conf::Conf, timeout::TIMEOUT};
use cman_types::NodeId;
use rustix::thread::{Gid, Uid, set_thread_groups, set_thread_res_gid, set_thread_res_uid};
use std::{
    io::{self, Read, Write},
    os::unix::{fs::chown, net::UnixStream},
    path::Path,
    thread,
};

/// The ids of a user and of its only group. No account has to exist for them.
#[derive(Clone, Copy, Debug)]
struct User {
    uid: u32,
    gid: u32,
}

const ROOT: User = User { uid: 0, gid: 0 };
/// A user whose group owns `status.sock`, which is for reading the status.
const MONITOR: User = User { uid: 61_001, gid: 61_001 };
/// A user whose group owns `cman.sock`, the public socket for programs that use the cluster.
const CLIENT: User = User { uid: 61_002, gid: 61_002 };
/// A user whom the key map admits to `users.sock`.
const ADMITTED: User = User { uid: 61_003, gid: 61_003 };
/// A user whose group is that of root, which also admits to `users.sock`.
const IN_GROUP_ROOT: User = User { uid: 61_004, gid: 0 };
/// A user who has been granted nothing.
const STRANGER: User = User { uid: 61_005, gid: 61_005 };

/// A cluster of one node, on which the users above have their rights.
fn lone_node() -> Result<Cluster> {
    let token_timeout_ms = 500;
    let conf = Conf::new(1).token(token_timeout_ms);
    let mut cluster = binaries::cluster(&conf)?;
    start(&mut cluster)?;
    Ok(cluster)
}

/// Starts the daemon, and grants the rights, which last only as long as it runs.
fn start(cluster: &mut Cluster) -> Result<()> {
    cluster.node_mut(1)?.start()?;
    cluster.wait_formed(&[1], TIMEOUT)?;

    let run_dir = cluster.node(1)?.run_dir();
    chown(run_dir.join(STATUS_SOCKET), None, Some(MONITOR.gid))?;
    chown(run_dir.join(PUBLIC_SOCKET), None, Some(CLIENT.gid))?;
    let admit = set_key(&format!("uidgid.uid.{}", ADMITTED.uid));
    let reply = Client::open(cluster, ROOT, ADMIN_SOCKET)?.request(admit)?;
    ensure!(reply == Reply::Done, "{reply:?}");
    Ok(())
}

/// The request that sets a key to 1.
fn set_key(key: &str) -> Request {
    const UINT8: u8 = 2;
    let value = KeyValue { kind: UINT8, bytes: vec![1] };
    Request::Corosync(CorosyncRequest::KeySet { key: key.to_owned(), value })
}

/// A node that the cluster does not have, so that requests about it change nothing.
fn absent_node() -> NodeId {
    const { NodeId::new(9).unwrap() }
}

fn error_code(reply: &Reply) -> Option<ErrorCode> {
    if let Reply::Error(error) = reply { Some(error.code) } else { None }
}

/// Connects as another user. On Linux, each thread has its own credentials.
fn connect_as(user: User, socket: &Path) -> io::Result<UnixStream> {
    let connect = || {
        let gid = Gid::from_raw(user.gid);
        let uid = Uid::from_raw(user.uid);
        set_thread_groups(&[])?;
        set_thread_res_gid(gid, gid, gid)?;
        set_thread_res_uid(uid, uid, uid)?;
        UnixStream::connect(socket)
    };
    let connected = thread::scope(|scope| scope.spawn(connect).join());
    connected.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// A connection that can send any request on any socket, which the client library cannot.
struct Client {
    stream: UnixStream,
    decoder: Decoder,
}

impl Client {
    fn open(cluster: &Cluster, user: User, socket: &str) -> Result<Self> {
        let stream = connect_as(user, &cluster.node(1)?.run_dir().join(socket))?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        let mut client = Self { stream, decoder: Decoder::new() };

        let hello = Hello { channel: Channel::CallsAndEvents, ..Hello::from_program("a test") };
        client.stream.write_all(&encode(&Message::Hello(hello))?)?;
        match client.receive()? {
            Message::Welcome(_) => Ok(client),
            other => bail!("the daemon does not serve {user:?}: {other:?}"),
        }
    }

    fn send(&mut self, request: Request) -> Result<()> {
        Ok(self.stream.write_all(&encode(&Message::Request(request))?)?)
    }

    fn receive(&mut self) -> Result<Message> {
        loop {
            if let Some(message) = self.decoder.next_message()? {
                return Ok(message);
            }
            let mut bytes = [0; 4096];
            let length = self.stream.read(&mut bytes)?;
            ensure!(length > 0, "the daemon has closed the connection");
            self.decoder.feed(&bytes[..length]);
        }
    }

    /// Returns the first reply, and ignores events.
    fn request(&mut self, request: Request) -> Result<Reply> {
        self.send(request)?;
        loop {
            if let Message::Reply(reply) = self.receive()? {
                return Ok(reply);
            }
        }
    }
}

#[test]
fn the_log_names_the_user_of_changes_and_refusals_within_the_rate_limit() -> Result<()> {
    const REPETITIONS: usize = 100;
    let cluster = lone_node()?;
    let mut admitted = Client::open(&cluster, ADMITTED, USERS_SOCKET)?;

    // Repeat a change, a forbidden request and a forbidden connection.
    let kill = CorosyncRequest::KillBecause { node: absent_node(), reason: String::new() };
    for _ in 0..REPETITIONS {
        admitted.request(Request::Corosync(kill.clone()))?;
        admitted.request(Request::Configuration)?;
        ensure!(Client::open(&cluster, STRANGER, USERS_SOCKET).is_err());
    }
    // The log's rate limit has been reached by now, but must not hide a different change.
    admitted.request(Request::Leave { remove: false, force: false })?;

    let node = cluster.node(1)?;
    cluster.wait_until("the log has the last request", TIMEOUT, |_| {
        Ok(node.log().contains("asks to stop this node"))
    })?;

    // Each event is logged with its user, but far less often than it happened.
    let log = node.log();
    for (what, user) in [
        ("asks to remove node 9 from the cluster", ADMITTED),
        ("asks to stop this node", ADMITTED),
        ("may not read the whole configuration", ADMITTED),
        ("refused a connection", STRANGER),
    ] {
        let lines: Vec<_> = log.lines().filter(|line| line.contains(what)).collect();
        ensure!((1..REPETITIONS / 2).contains(&lines.len()), "{what}:\n{log}");
        expect_words(lines[0], &[&format!("user {} (process {})", user.uid, std::process::id())])?;
    }
    Ok(())
}
