//! Tests the web server against a fake daemon. The names and reasons that this daemon reports
//! contain HTML markup, which must never be interpreted.

use crate::{
    access::Access,
    server::{CONNECTIONS_MAX, respond, serve},
    snapshot::Reader,
};
use cman_client::{
    fake_daemon::{self, FakeDaemon},
    ipc::{
        Message, NodeStatus, Reply, Request as DaemonRequest, StatusReply, nodes::NodeState,
        status::QuorumStatus,
    },
};
use cman_types::NodeId;
use hyper::{Request, Response};
use serde_json::Value;
use std::{
    io::{Read, Write},
    net::TcpStream,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};
use tokio::{net::TcpListener, task::spawn_blocking};

const MARKUP: &str = "<script>alert(1)</script>";

fn id() -> NodeId {
    NodeId::new(1).unwrap()
}

fn status() -> StatusReply {
    let healthy = fake_daemon::member_status(id());
    let why = MARKUP.into();
    StatusReply {
        cluster: MARKUP.into(),
        node_name: MARKUP.into(),
        quorum: QuorumStatus { quorate: false, why, ..healthy.quorum.clone() },
        alarms: vec![MARKUP.into()],
        ..healthy
    }
}

fn node() -> NodeStatus {
    let left_reason = Some(MARKUP.into());
    NodeStatus { state: NodeState::Dead, left_reason, ..fake_daemon::member_node(id(), MARKUP) }
}

/// The parts of a web server, connected to a fake daemon.
struct WebServer {
    access: Access,
    reader: Reader,
    status_requests: Arc<AtomicUsize>,
    _daemon: FakeDaemon,
    _run_dir: tempfile::TempDir,
}

impl WebServer {
    fn new() -> Self {
        let run_dir = tempfile::tempdir().unwrap();
        let status_requests = Arc::<AtomicUsize>::default();
        let counted = Arc::clone(&status_requests);
        let daemon = FakeDaemon::start(run_dir.path(), move |request| {
            if !matches!(request, DaemonRequest::ClusterState { .. }) {
                return vec![Message::Reply(Reply::Done)];
            }
            counted.fetch_add(1, Ordering::Relaxed);
            fake_daemon::state_reply(&fake_daemon::cluster_state(status(), vec![node()]))
        });
        Self {
            access: Access::new("127.0.0.1:0".parse().unwrap(), None).unwrap(),
            reader: Reader::new(run_dir.path().to_owned()),
            status_requests,
            _daemon: daemon.unwrap(),
            _run_dir: run_dir,
        }
    }

    async fn answer(&self, method: &str, path: &str) -> Response<String> {
        let request = Request::builder().method(method).uri(path).header("host", "localhost");
        respond(&request.body(()).unwrap(), &self.access, &self.reader).await
    }
}

#[tokio::test]
async fn the_page_can_only_be_read() {
    let server = WebServer::new();
    for (method, path, status) in [
        ("GET", "/", 200),
        ("HEAD", "/page.js", 200),
        ("GET", "/page.css?x", 200),
        ("POST", "/", 405),
        ("DELETE", "/now", 405),
        ("GET", "/../../etc/passwd", 404),
        ("GET", "/page.js/", 404),
    ] {
        let answer = server.answer(method, path).await;
        assert_eq!(answer.status(), status, "{method} {path}");
        let policy = answer.headers()["content-security-policy"].to_str().unwrap();
        assert!(policy.starts_with("default-src 'none';") && !policy.contains("unsafe"));
    }

    // A request for a foreign host name may be a DNS rebinding attack.
    let foreign = Request::get("/now").header("host", "example.com").body(()).unwrap();
    assert_eq!(respond(&foreign, &server.access, &server.reader).await.status(), 421);
}

#[tokio::test]
async fn markup_in_names_and_reasons_stays_text() {
    let answer = WebServer::new().answer("GET", "/now").await;
    assert_eq!(answer.headers()["content-type"], "application/json");
    assert_eq!(answer.headers()["x-content-type-options"], "nosniff");

    let now: Value = serde_json::from_str(answer.body()).unwrap();
    let overview = &now["overview"];
    assert_eq!(overview["nodes"][0]["name"], MARKUP);
    assert_eq!(overview["nodes"][0]["reason"], MARKUP);
    assert_eq!(overview["troubles"][0], format!("{MARKUP}. This needs your attention"));
    assert_eq!((&now["verdict"], &now["details"]["1"]["votes"]), (&"NO QUORUM".into(), &1.into()));

    // The script uses nothing that would interpret a string as markup or code.
    let script = include_str!("page/page.js");
    for interpreter in ["HTML", "document.write", "eval(", "Function("] {
        assert!(!script.contains(interpreter), "{interpreter} may interpret what programs chose");
    }
}

#[tokio::test]
async fn many_pages_cost_the_daemon_as_much_as_one() {
    let server = WebServer::new();
    let pages = tokio::join!(
        server.answer("GET", "/now"),
        server.answer("GET", "/now"),
        server.answer("GET", "/past"),
    );
    assert_eq!(pages.0.body(), pages.1.body());
    assert_eq!(pages.2.body(), "[]");
    assert_eq!(server.status_requests.load(Ordering::Relaxed), 1);
}

#[tokio::test]
async fn idle_connections_block_no_page() {
    let server = WebServer::new();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(serve(listener, Arc::new(server.access), Arc::new(server.reader)));
    let clients = spawn_blocking(move || {
        let send = |text: &str| {
            let mut stream = TcpStream::connect(address).unwrap();
            stream.write_all(text.as_bytes()).unwrap();
            stream
        };

        // Fill the server with clients that send nothing, or only a part of a request.
        let _idle: Vec<_> = (0..CONNECTIONS_MAX).map(|_| [send(""), send("GET /")]).collect();

        // Complete requests are answered all the same, even more of them than fit at once.
        let request = || send("GET / HTTP/1.1\r\nHost: localhost\r\n\r\n");
        let burst: Vec<_> = (0..2 * CONNECTIONS_MAX).map(|_| request()).collect();
        for mut stream in burst {
            // Shorter than the time after which idle connections end by themselves.
            stream.set_read_timeout(Some(Duration::from_secs(15))).unwrap();
            let mut answer = String::new();
            stream.read_to_string(&mut answer).unwrap();
            assert!(answer.starts_with("HTTP/1.1 200 "), "{answer}");
        }
    });
    clients.await.unwrap();
}
