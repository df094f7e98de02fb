//! Programs that use the former names of the public interface still compile and run.
#![expect(deprecated, reason = "these names are what is tested")]

use cman_client::{
    Calls, Connection, Error, EventLine, Groups, Socket,
    calls::{self, Progress, Wait},
    connection::PATIENCE,
    fake_daemon::{FakeDaemon, alone},
    groups::{GroupName, Incoming, Process},
    ipc::{ClassicRequest, GroupEvent, Message, Notice, Reply, Request, hello::Ticket},
};
use cman_types::NodeId;
use std::time::Duration;

fn answer(request: Request) -> Vec<Message> {
    match request {
        Request::Classic(ClassicRequest::PortSend { .. }) => Vec::new(),
        _ => vec![Message::Reply(Reply::Done)],
    }
}

/// Continues a request in steps, as a library does that waits in its own way.
fn complete(mut asking: calls::Asking<'_>) -> Result<Reply, Error> {
    loop {
        match asking.step()? {
            Progress::Done(reply) => return Ok(reply),
            Progress::Waits(Wait::Arrival | Wait::Room | Wait::Turn) => {
                std::thread::sleep(calls::AGAIN_AFTER);
            }
        }
    }
}

#[test]
fn requests_and_events_on_two_connections() {
    let dir = tempfile::tempdir().unwrap();
    let daemon = FakeDaemon::start(dir.path(), answer).unwrap();
    let calls: Calls = Calls::open_within(dir.path(), Socket::Public, "test", PATIENCE).unwrap();
    let ticket: Ticket = calls.ticket().unwrap();
    let line: EventLine = EventLine::open(dir.path(), Socket::Public, "test", ticket).unwrap();

    assert_eq!(calls.ask(Request::Nodes).unwrap(), Reply::Done);
    assert_eq!(complete(calls.asking(Request::Nodes).unwrap()).unwrap(), Reply::Done);
    let message = ClassicRequest::PortSend { to: None, port: 7, payload: "x".into() };
    let mut sending: calls::Sending<'_> = calls.sending(Request::Classic(message)).unwrap();
    assert_eq!(sending.step().unwrap(), Progress::Done(()));

    let notice = Message::Notice(Notice::State { quorate: true });
    daemon.tell(&notice).unwrap();
    assert_eq!(line.take().unwrap(), Some(notice.clone()));
    daemon.tell_bytes(&cman_client::ipc::encode(&notice).unwrap()).unwrap();
    assert_eq!(line.take().unwrap(), Some(notice));

    daemon.hang_up();
    assert!(matches!(line.take(), Err(Error::Closed)));

    let other: Result<calls::Calls, Error> = calls::Calls::open(dir.path(), Socket::Admin, "test");
    assert!(!other.unwrap().is_closed());
    let unknown = calls::EventLine::open(&dir.path().join("none"), Socket::Public, "test", ticket);
    assert!(unknown.unwrap_err().is_not_running());
}

#[test]
fn set_patience_is_still_accepted() {
    let dir = tempfile::tempdir().unwrap();
    let _daemon = FakeDaemon::start(dir.path(), answer).unwrap();
    let mut connection = Connection::open(dir.path(), Socket::Admin, "test").unwrap();
    connection.set_patience(Duration::from_secs(5));
    connection.set_expected_votes(3).unwrap();
}

#[tokio::test(flavor = "current_thread")]
async fn me_still_returns_the_own_process() {
    let pid = std::process::id();
    let me = Process { node: NodeId::new(1).unwrap(), pid };
    let dir = tempfile::tempdir().unwrap();
    let _daemon = FakeDaemon::start(dir.path(), alone(pid)).unwrap();
    let mut groups = Groups::open(dir.path(), "test").unwrap();
    assert_eq!(groups.me(), me);
    groups.join(&GroupName::new(b"chat").unwrap()).unwrap();
    let Some(Incoming::Group(GroupEvent::Config(config))) = groups.receive(None).unwrap() else {
        panic!("no configuration");
    };
    assert_eq!(config.members, [me]);

    let groups = cman_client::groups::tokio::Groups::open(dir.path(), "test").await.unwrap();
    assert_eq!(groups.me(), me);
}
