//! Tests ports, the messaging interface of the original cman, with real daemons.
//!
//! A client binds a port number on its node, and then receives the messages that are sent to that
//! port. It is also notified when a client on another node binds or releases the same port. The
//! rules PT-nn are in `docs/spec/ports.md`.

use anyhow::{Context, Result, bail, ensure};
use cman_client::{
    Error, Socket,
    ipc::{ClassicRequest, ErrorCode, Message, Notice, Reply, Request},
    split_connection::{EventConnection, RequestConnection},
};
use cman_e2e::{
    binaries,
    cluster::Cluster,
    conf::Conf,
    poll::{self, Interval},
    timeout::TIMEOUT,
};
use cman_types::NodeId;
use std::{
    sync::Arc,
    thread::{sleep, spawn},
    time::Duration,
};

/// How long a test waits to be sure that no notification comes.
const QUIET_TIME: Duration = Duration::from_millis(500);

const PORT: u8 = 11;
const LOSS_PERCENT: f64 = 5.0;

/// How many messages each client sends to all nodes.
const MESSAGES: u32 = 400;

/// A client of a daemon. It has one connection for requests, and one for notifications.
struct Client {
    requests: Arc<RequestConnection>,
    events: EventConnection,
}

impl Client {
    fn open(cluster: &Cluster, number: usize) -> Result<Self> {
        let run_dir = cluster.node(number)?.run_dir();
        let requests = RequestConnection::open(&run_dir, Socket::Public, "ports")?;
        let events = EventConnection::open(&run_dir, Socket::Public, "ports", requests.ticket()?)?;
        Ok(Self { requests: Arc::new(requests), events })
    }

    /// Opens a client, binds the port, and waits for the notification of that binding.
    fn bound(cluster: &Cluster, number: usize) -> Result<Self> {
        let client = Self::open(cluster, number)?;
        let answer = request(&client.requests, ClassicRequest::PortBind { port: PORT })?;
        ensure!(answer == Answer::Done, "{answer:?}");
        client.wait_for(&Notice::PortOpened { node: id(number)? })?;
        Ok(client)
    }

    /// Sends a message to the port on one node, or on all nodes if `to` is `None`.
    fn send(&self, to: Option<NodeId>, text: &str) -> Result<()> {
        let payload = text.as_bytes().to_vec().into();
        let request = ClassicRequest::PortSend { to, port: PORT, payload };
        Ok(self.requests.send(Request::Classic(request))?)
    }

    /// Asks whether the port is bound on the node `number`.
    fn is_bound(&self, number: usize) -> Result<Answer> {
        request(&self.requests, ClassicRequest::PortIsBound { node: Some(id(number)?), port: PORT })
    }

    /// Waits until [`Self::is_bound`] gives the expected answer.
    fn wait_bound(&self, number: usize, expected: &Answer) -> Result<()> {
        let is_expected = || Ok(self.is_bound(number)? == *expected);
        ensure!(
            poll::until(TIMEOUT, Interval::fixed_ms(20), is_expected)?,
            "port of node {number}: {:?}",
            self.is_bound(number)?
        );
        Ok(())
    }

    /// The next notification within this time, if there is one.
    fn next(&self, within: Duration) -> Result<Option<Notice>> {
        poll::until_some(within, Interval::fixed_ms(2), || match self.events.take()? {
            Some(Message::Notice(notice)) => Ok(Some(notice)),
            Some(other) => bail!("{other:?}"),
            None => Ok(None),
        })
    }

    /// Waits for this notice, and returns the ones before it.
    fn wait_for(&self, notice: &Notice) -> Result<Vec<Notice>> {
        let mut before = Vec::new();
        loop {
            let next = self.next(TIMEOUT)?.with_context(|| format!("no {notice:?}: {before:?}"))?;
            if next == *notice {
                return Ok(before);
            }
            before.push(next);
        }
    }
}

/// The daemon's answer to a request, in a form that can be compared.
#[derive(PartialEq, Eq, Debug)]
enum Answer {
    Done,
    Is(bool),
    Refused(ErrorCode),
}

fn request(requests: &RequestConnection, request: ClassicRequest) -> Result<Answer> {
    match requests.request(Request::Classic(request)) {
        Ok(Reply::Done) => Ok(Answer::Done),
        Ok(Reply::Is(is)) => Ok(Answer::Is(is)),
        Ok(reply) => bail!("{reply:?}"),
        Err(Error::Refused(error)) => Ok(Answer::Refused(error.code)),
        Err(error) => Err(error.into()),
    }
}

fn id(number: usize) -> Result<NodeId> {
    NodeId::new(u32::try_from(number)?).context("not a node id")
}

/// Returns the notification for the last message that the client on this node sends.
fn last_of(number: usize) -> Result<Notice> {
    let payload = format!("{number} {MESSAGES}").into_bytes().into();
    Ok(Notice::PortMessage { node: id(number)?, port: PORT, payload })
}

fn formed() -> Result<Cluster> {
    let mut cluster = binaries::cluster(&Conf::new(3))?;
    cluster.start_all()?;
    cluster.wait_formed(&[1, 2, 3], TIMEOUT)?;
    Ok(cluster)
}

/// Collects a client's notifications, until the last messages of nodes 1 and 2 have both arrived.
fn receive_all(client: &Client) -> Result<Vec<Notice>> {
    let lasts = [last_of(1)?, last_of(2)?];
    let mut notices = Vec::new();
    while !lasts.iter().all(|last| notices.contains(last)) {
        notices.push(client.next(TIMEOUT)?.with_context(|| format!("after {:?}", notices.last()))?);
    }
    Ok(notices)
}

/// All nodes that stay members receive the messages to a port in one order (PT-06 to PT-09, PT-12
/// and G-02).
#[test]
fn survivors_receive_the_same_messages_despite_loss_and_a_dead_node() -> Result<()> {
    let mut cluster = formed()?;
    cluster.lab_mut().loss_all(LOSS_PERCENT)?;
    let clients = [1, 2, 3]
        .into_iter()
        .map(|number| Client::bound(&cluster, number))
        .collect::<Result<Vec<_>>>()?;
    for client in &clients {
        for number in 1..=3 {
            client.wait_bound(number, &Answer::Is(true))?;
        }
    }

    // All three clients send, and node 3 dies in the middle of it.
    let writers: Vec<_> =
        (1..).zip(&clients).map(|(number, client)| spawn_sender(number, client)).collect();
    sleep(Duration::from_millis(300));
    cluster.node_mut(3)?.kill()?;
    for (number, writer) in (1..).zip(writers) {
        let wrote = writer.join().map_err(|_| anyhow::anyhow!("it panicked"))?;
        ensure!(number == 3 || wrote.is_ok(), "node {number}: {wrote:?}");
    }

    // The survivors receive the same messages in the same order, including all 400 of each
    // survivor.
    let mut notices = [receive_all(&clients[0])?, receive_all(&clients[1])?];
    // Only the client that bound its port first was notified of the other's binding.
    for received in &mut notices {
        received.retain(|notice| !matches!(notice, Notice::PortOpened { .. }));
    }
    ensure!(
        notices[0] == notices[1],
        "not the same: {:?}",
        first_difference(&notices[0], &notices[1])
    );
    let count_from =
        |number| notices[0].iter().filter(|notice| is_message_from(notice, number)).count();
    ensure!(
        (count_from(1), count_from(2)) == (400, 400),
        "{} and {} messages",
        count_from(1),
        count_from(2)
    );
    ensure!(
        count_from(1) + count_from(2) + count_from(3) == notices[0].len(),
        "something else than messages: {notices:?}"
    );

    // The death of a node is not reported as a closed port.
    clients[0].wait_bound(3, &Answer::Refused(ErrorCode::NotMember))?;
    ensure!(clients[0].next(QUIET_TIME)?.is_none(), "no client is notified of ports of dead nodes");

    // Node 3 returns with its port unbound, and learns the bindings of the others.
    cluster.node_mut(3)?.start()?;
    cluster.wait_formed(&[1, 2, 3], TIMEOUT)?;
    clients[0].wait_bound(3, &Answer::Is(false))?;
    let again = Client::bound(&cluster, 3)?;
    for client in &clients[..2] {
        client.wait_for(&Notice::PortOpened { node: id(3)? })?;
    }
    again.wait_bound(1, &Answer::Is(true))?;

    // A message to one node reaches only that node.
    again.send(Some(id(2)?), "only to you")?;
    let only = b"only to you".to_vec().into();
    clients[1].wait_for(&Notice::PortMessage { node: id(3)?, port: PORT, payload: only })?;
    ensure!(clients[0].next(QUIET_TIME)?.is_none(), "it was not for node 1");
    Ok(())
}

/// Starts a thread that sends all messages of a client, slowly enough that a node can die
/// meanwhile.
fn spawn_sender(number: usize, client: &Client) -> std::thread::JoinHandle<Result<()>> {
    let requests = client.requests.clone();
    spawn(move || {
        for message in 1..=MESSAGES {
            let payload = format!("{number} {message}").into_bytes().into();
            let request = ClassicRequest::PortSend { to: None, port: PORT, payload };
            requests.send(Request::Classic(request))?;
            sleep(Duration::from_millis(2));
        }
        Ok(())
    })
}

fn is_message_from(notice: &Notice, number: u32) -> bool {
    matches!(notice, Notice::PortMessage { node, .. } if node.get() == number)
}

fn first_difference<'a>(a: &'a [Notice], b: &'a [Notice]) -> Option<(&'a Notice, &'a Notice)> {
    a.iter().zip(b).find(|(one, other)| one != other)
}

/// A port belongs to one client of a node, until that client disconnects (PT-03, PT-06 and G-18).
#[test]
fn a_port_comes_and_goes_with_its_client() -> Result<()> {
    let cluster = formed()?;
    let watcher = Client::bound(&cluster, 1)?;
    let client = Client::bound(&cluster, 2)?;
    watcher.wait_for(&Notice::PortOpened { node: id(2)? })?;

    // Only one client of a node can have the port.
    let another = Client::open(&cluster, 2)?;
    let taken = request(&another.requests, ClassicRequest::PortBind { port: PORT })?;
    ensure!(taken == Answer::Refused(ErrorCode::Exists), "{taken:?}");

    // There is no node 9.
    let unknown = watcher.is_bound(9)?;
    ensure!(unknown == Answer::Refused(ErrorCode::NotFound), "{unknown:?}");

    // The status lists the port, besides port 0, which is always bound.
    let Reply::Status(status) = another.requests.request(Request::Status)? else {
        bail!("no status")
    };
    ensure!(status.ports_bound == [0, PORT], "{:?}", status.ports_bound);
    // Node 2 has two clients, `client` and `another`.
    ensure!(status.active_subsystems == 2, "{} clients", status.active_subsystems);

    // When its client disconnects, the port is free for another.
    drop(client);
    watcher.wait_for(&Notice::PortClosed { node: id(2)? })?;
    let bound = request(&another.requests, ClassicRequest::PortBind { port: PORT })?;
    ensure!(bound == Answer::Done, "{bound:?}");
    watcher.wait_for(&Notice::PortOpened { node: id(2)? })?;

    another.send(None, "to all")?;
    let payload = b"to all".to_vec().into();
    let message = Notice::PortMessage { node: id(2)?, port: PORT, payload };
    ensure!(watcher.wait_for(&message)?.is_empty(), "something came before");
    another.wait_for(&message)?;
    Ok(())
}
