//! Runs the code of the example programs against a fake daemon, and checks what they print.

use cman_client::{
    Groups,
    fake_daemon::{FakeDaemon, single_node},
    groups::{self, GroupName, Process},
    ipc::{
        ErrorCode, ErrorReply, Event, EventMessage, Message, Reply, Request, event::ShutdownEvent,
    },
};
use cman_types::NodeId;

#[expect(dead_code, reason = "what reads the arguments is not called")]
#[path = "../examples/group_chat.rs"]
mod group_chat;
#[expect(dead_code, reason = "what reads the arguments is not called")]
#[path = "../examples/quorum_watch.rs"]
mod quorum_watch;

#[tokio::test(flavor = "current_thread")]
async fn lines_of_a_chat_come_back() {
    let dir = tempfile::tempdir().unwrap();
    let _daemon = FakeDaemon::start(dir.path(), single_node(std::process::id())).unwrap();
    let groups = groups::tokio::Groups::open(dir.path(), "test").await.unwrap();
    let sender = Process { node: NodeId::new(1).unwrap(), pid: std::process::id() };
    let (lines, input) = tokio::sync::mpsc::channel(2);
    for line in ["hello", "again"] {
        lines.send(line.to_owned()).await.unwrap();
    }
    drop(lines);

    let mut printed = Vec::new();
    let name = GroupName::new(b"lounge").unwrap();
    group_chat::chat(groups, &name, input, &mut printed).await.unwrap();

    let printed = String::from_utf8(printed).unwrap();
    let expected = [
        format!("* in chat: {sender}"),
        format!("* in votes: {sender}"),
        format!("* {sender} is here (Join)"),
        format!("{sender}: hello"),
        format!("{sender}: again"),
    ];
    assert_eq!(printed.lines().collect::<Vec<_>>(), expected);
}

#[test]
fn watcher_receives_the_reason_of_the_end() {
    let dir = tempfile::tempdir().unwrap();
    let answers = |request| match request {
        Request::Subscribe => {
            let event = Event::Shutdown(ShutdownEvent { text: "told to".to_owned() });
            let event = EventMessage { at: 1, monotonic_ns: 2, event };
            let reason = ErrorReply {
                code: ErrorCode::Failed,
                text: "too slow".to_owned(),
                advice: String::new(),
            };
            vec![
                Message::Reply(Reply::Done),
                Message::Event(event),
                Message::Reply(Reply::Error(reason)),
            ]
        }
        _ => Vec::new(),
    };
    let _daemon = FakeDaemon::start(dir.path(), answers).unwrap();
    let mut cluster = Groups::open(dir.path(), "test").unwrap();

    let mut printed = Vec::new();
    quorum_watch::watch(&mut cluster, dir.path(), &mut printed).unwrap();

    let printed = String::from_utf8(printed).unwrap();
    let [end, reason, may_act] = printed.lines().collect::<Vec<_>>()[..] else {
        panic!("{printed}")
    };
    assert_eq!(end, "the daemon ends: told to");
    assert!(reason.contains("too slow"), "{reason}");
    assert_eq!(may_act, "may this node act? false", "there is no lease here");
}
