//! Ports, through real daemons: `docs/spec/ports.md`.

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

/// Nothing may happen for this time.
const A_WHILE: Duration = Duration::from_millis(500);

const PORT: u8 = 11;
const LOSS_PERCENT: f64 = 5.0;

/// Messages that each client sends to all.
const MESSAGES: u32 = 400;

/// A client of a node, with both connections.
struct Client {
    calls: Arc<RequestConnection>,
    line: EventConnection,
}

impl Client {
    fn open(cluster: &Cluster, number: usize) -> Result<Self> {
        let run_dir = cluster.node(number)?.run_dir();
        let calls = RequestConnection::open(&run_dir, Socket::Public, "ports")?;
        let line = EventConnection::open(&run_dir, Socket::Public, "ports", calls.ticket()?)?;
        Ok(Self { calls: Arc::new(calls), line })
    }

    /// A client that has bound the port and received the event of that.
    fn bound(cluster: &Cluster, number: usize) -> Result<Self> {
        let client = Self::open(cluster, number)?;
        let printed = request(&client.calls, ClassicRequest::PortBind { port: PORT })?;
        ensure!(printed == Answer::Done, "{printed:?}");
        client.wait_for(&Notice::PortOpened { node: id(number)? })?;
        Ok(client)
    }

    fn send(&self, to: Option<NodeId>, text: &str) -> Result<()> {
        let payload = text.as_bytes().to_vec().into();
        let request = ClassicRequest::PortSend { to, port: PORT, payload };
        Ok(self.calls.send(Request::Classic(request))?)
    }

    fn is_bound(&self, number: usize) -> Result<Answer> {
        request(&self.calls, ClassicRequest::PortIsBound { node: Some(id(number)?), port: PORT })
    }

    /// Waits until that is the answer.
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
        poll::until_some(within, Interval::fixed_ms(2), || match self.line.take()? {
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

/// An answer.
#[derive(PartialEq, Eq, Debug)]
enum Answer {
    Done,
    Is(bool),
    No(ErrorCode),
}

fn request(calls: &RequestConnection, request: ClassicRequest) -> Result<Answer> {
    match calls.request(Request::Classic(request)) {
        Ok(Reply::Done) => Ok(Answer::Done),
        Ok(Reply::Is(is)) => Ok(Answer::Is(is)),
        Ok(reply) => bail!("{reply:?}"),
        Err(Error::Refused(error)) => Ok(Answer::No(error.code)),
        Err(error) => Err(error.into()),
    }
}

fn id(number: usize) -> Result<NodeId> {
    NodeId::new(u32::try_from(number)?).context("not a node id")
}

/// The message to all that a client sends as its last one.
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

/// All events of a client until both running nodes have sent their last message.
fn receive_all(client: &Client) -> Result<Vec<Notice>> {
    let lasts = [last_of(1)?, last_of(2)?];
    let mut notices = Vec::new();
    while !lasts.iter().all(|last| notices.contains(last)) {
        notices.push(client.next(TIMEOUT)?.with_context(|| format!("after {:?}", notices.last()))?);
    }
    Ok(notices)
}

/// PT-06 to PT-09, PT-12, G-02: 5 % of the datagrams are lost. A node dies while all nodes write,
/// and returns.
#[test]
fn ports_under_loss_and_death() -> Result<()> {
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
    let writers: Vec<_> =
        (1..).zip(&clients).map(|(number, client)| write(number, client)).collect();
    sleep(Duration::from_millis(300));
    cluster.node_mut(3)?.kill()?;
    for (number, writer) in (1..).zip(writers) {
        let wrote = writer.join().map_err(|_| anyhow::anyhow!("it panicked"))?;
        ensure!(number == 3 || wrote.is_ok(), "node {number}: {wrote:?}");
    }
    let mut notices = [receive_all(&clients[0])?, receive_all(&clients[1])?];
    // The node that bound its port first received the event of the other.
    notices
        .iter_mut()
        .for_each(|notices| notices.retain(|it| !matches!(it, Notice::PortOpened { .. })));
    ensure!(
        notices[0] == notices[1],
        "not the same: {:?}",
        first_difference(&notices[0], &notices[1])
    );
    let of = |number| notices[0].iter().filter(|notice| is_of(notice, number)).count();
    ensure!((of(1), of(2)) == (400, 400), "{} and {} messages", of(1), of(2));
    ensure!(of(1) + of(2) + of(3) == notices[0].len(), "something else than messages: {notices:?}");

    clients[0].wait_bound(3, &Answer::No(ErrorCode::NotMember))?;
    ensure!(clients[0].next(A_WHILE)?.is_none(), "no client is notified of ports of dead nodes");
    cluster.node_mut(3)?.start()?;
    cluster.wait_formed(&[1, 2, 3], TIMEOUT)?;
    clients[0].wait_bound(3, &Answer::Is(false))?;
    let again = Client::bound(&cluster, 3)?;
    for client in &clients[..2] {
        client.wait_for(&Notice::PortOpened { node: id(3)? })?;
    }
    again.wait_bound(1, &Answer::Is(true))?;
    again.send(Some(id(2)?), "only to you")?;
    let only = b"only to you".to_vec().into();
    clients[1].wait_for(&Notice::PortMessage { node: id(3)?, port: PORT, payload: only })?;
    ensure!(clients[0].next(A_WHILE)?.is_none(), "it was not for node 1");
    Ok(())
}

/// A thread that sends all messages of a client, slowly enough to be interrupted.
fn write(number: usize, client: &Client) -> std::thread::JoinHandle<Result<()>> {
    let calls = client.calls.clone();
    spawn(move || {
        for message in 1..=MESSAGES {
            let payload = format!("{number} {message}").into_bytes().into();
            let request = ClassicRequest::PortSend { to: None, port: PORT, payload };
            calls.send(Request::Classic(request))?;
            sleep(Duration::from_millis(2));
        }
        Ok(())
    })
}

fn is_of(notice: &Notice, number: u32) -> bool {
    matches!(notice, Notice::PortMessage { node, .. } if node.get() == number)
}

fn first_difference<'a>(a: &'a [Notice], b: &'a [Notice]) -> Option<(&'a Notice, &'a Notice)> {
    a.iter().zip(b).find(|(one, other)| one != other)
}

/// PT-03, G-18, PT-06: bindings are reported as events, and shown in the status.
#[test]
fn a_port_comes_and_goes_with_its_client() -> Result<()> {
    let cluster = formed()?;
    let watcher = Client::bound(&cluster, 1)?;
    let client = Client::bound(&cluster, 2)?;
    watcher.wait_for(&Notice::PortOpened { node: id(2)? })?;
    let another = Client::open(&cluster, 2)?;
    let taken = request(&another.calls, ClassicRequest::PortBind { port: PORT })?;
    ensure!(taken == Answer::No(ErrorCode::Exists), "{taken:?}");
    let unknown = watcher.is_bound(9)?;
    ensure!(unknown == Answer::No(ErrorCode::NotFound), "{unknown:?}");
    let Reply::Status(status) = another.calls.request(Request::Status)? else { bail!("no status") };
    ensure!(status.ports_bound == [0, PORT], "{:?}", status.ports_bound);
    ensure!(status.active_subsystems == 2, "{} clients", status.active_subsystems);
    drop(client);
    watcher.wait_for(&Notice::PortClosed { node: id(2)? })?;
    let bound = request(&another.calls, ClassicRequest::PortBind { port: PORT })?;
    ensure!(bound == Answer::Done, "{bound:?}");
    watcher.wait_for(&Notice::PortOpened { node: id(2)? })?;
    another.send(None, "to all")?;
    let payload = b"to all".to_vec().into();
    let message = Notice::PortMessage { node: id(2)?, port: PORT, payload };
    ensure!(watcher.wait_for(&message)?.is_empty(), "something came before");
    another.wait_for(&message)?;
    Ok(())
}
