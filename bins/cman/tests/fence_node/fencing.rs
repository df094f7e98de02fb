//! Tests how `fence_node` fences and unfences a node.
//!
//! `Machine::new` takes the fence methods of the node n2, and a line `NAME AGENT ATTRIBUTES` for
//! each device. The agents are fakes that log their calls. By default `power` reboots, `fabric`
//! only switches off, and `mute` has no metadata. The attribute `fail=ACTION` makes an action fail,
//! `say` is printed, and `hang` is a time to sleep. The action `usual` means that the agent was
//! given none.
//!
//! If there is a daemon, the program first claims the node there (`FenceStart`), so that nobody
//! else fences it at the same time, and afterwards records the fencing (`FenceSet`).

use crate::support::Machine;
use cman_client::ipc::{
    ClassicRequest, ErrorCode, ErrorReply, Message, Reply, Request, classic::AGENT_NAME_MAX,
    reply::FileChunk,
};
use cman_types::NodeId;
use rustix::fs::{FlockOperation, flock};
use std::{
    fs,
    io::Read,
    os::{
        linux::net::SocketAddrExt,
        unix::net::{SocketAddr, UnixListener},
    },
    sync::{Arc, Mutex, mpsc},
    time::{Duration, Instant},
};

const ONE_METHOD: &str =
    "<fence><method name=\"power\"><device name=\"a\" port=\"2\"/></method></fence>";

#[test]
fn agent_gets_its_options_and_the_fencing_is_recorded() {
    let mut machine = Machine::new(ONE_METHOD, "a power port=\"9\" ipaddr=\"10.0.0.9\"");
    let requests = Arc::new(Mutex::new(Vec::new()));
    let log = Arc::clone(&requests);
    machine.start_daemon(move |request| {
        let mut requests = log.lock().unwrap();
        requests.push(request);
        // At first the daemon is busy, as it is while the membership changes.
        vec![Message::Reply(match requests.len() {
            1 => Reply::Error(ErrorReply {
                code: ErrorCode::Busy,
                text: "busy".into(),
                advice: String::new(),
            }),
            _ => Reply::Done,
        })]
    });

    let ran = machine.run("n2");
    assert_eq!(ran.err, "");
    assert_eq!(ran.done(), "n2 was fenced by power (method power).\n");
    let options = "power 0 usual passwd=hush ipaddr=10.0.0.9 port=2 nodename=n2";
    assert_eq!(machine.agent_calls(), [options]);

    // The claim was repeated after the refusal, and then the fencing was recorded.
    let mut requests = requests.lock().unwrap();
    requests.retain(|request| *request != Request::Status);
    assert_eq!(requests.len(), 3);
    let start = ClassicRequest::FenceStart { node: NodeId::new(2).unwrap(), if_lost: false };
    assert_eq!(requests[..2], [Request::Classic(start.clone()), Request::Classic(start)]);
    let Request::Classic(ClassicRequest::FenceSet { node, at, agent }) = &requests[2] else {
        panic!("{requests:?}")
    };
    assert_eq!((Some(*node), agent.as_ref()), (NodeId::new(2), &b"power"[..]));
    assert!(*at > 1_700_000_000 && agent.len() <= AGENT_NAME_MAX);
}

/// The file on this machine may be out of date, so the daemon's configuration is used unless a file
/// is named.
#[test]
fn the_devices_come_from_the_daemon_by_default() {
    let mut machine = Machine::new(ONE_METHOD, "a power port=\"9\"");
    let bytes = fs::read(machine.dir.path().join("cluster.conf")).unwrap();
    machine.start_daemon(move |request| {
        let chunk = FileChunk { bytes: bytes.clone(), last: true };
        let is_configuration = matches!(request, Request::Configuration);
        vec![Message::Reply(if is_configuration {
            Reply::Configuration(chunk)
        } else {
            Reply::Done
        })]
    });

    let output = machine.command("n2").env_remove("CMAN_CONFIG").output().unwrap();
    assert_eq!(machine.ran(output).done(), "n2 was fenced by power (method power).\n");
}

/// `dlm_controld`, the daemon of the kernel's lock manager, runs this program as its fence agent,
/// and blocks all locking until it has exited. So a helper process records the fencing afterwards.
/// The helper also wakes `dlm_controld`, by opening and closing a connection to it.
#[test]
fn as_an_agent_it_exits_before_the_fencing_is_recorded() {
    // Stand in for `dlm_controld`. This fails if a real one runs on this machine.
    let lock_manager = SocketAddr::from_abstract_name("dlmc_sock").unwrap();
    let lock_manager = UnixListener::bind_addr(&lock_manager);

    // The daemon does not answer the record until the test has seen the program exit.
    let mut machine = Machine::new(ONE_METHOD, "a power");
    let (end, has_ended) = mpsc::channel::<()>();
    let (record, recorded) = mpsc::channel();
    let has_ended = Mutex::new(has_ended);
    machine.start_daemon(move |request| {
        if matches!(request, Request::Classic(ClassicRequest::FenceSet { .. })) {
            has_ended.lock().unwrap().recv().unwrap();
            record.send(request).unwrap();
        }
        vec![Message::Reply(Reply::Done)]
    });

    assert!(machine.run_as_agent("node=2\n").done().starts_with("n2 was fenced"));
    if let Ok(lock_manager) = lock_manager {
        let (mut connection, _) = lock_manager.accept().unwrap();
        assert_eq!(connection.read(&mut [0; 1]).unwrap(), 0, "nothing is sent");
    }

    end.send(()).unwrap();
    let request = recorded.recv_timeout(Duration::from_secs(60)).unwrap();
    assert!(matches!(request, Request::Classic(ClassicRequest::FenceSet { .. })), "{request:?}");
}

/// The daemon first answers that another program is fencing the node, and then that the node has
/// been fenced. So this program waits, and runs no agent (FR-07).
#[test]
fn a_node_is_not_fenced_twice() {
    let mut machine = Machine::new(ONE_METHOD, "a power");
    let codes = Mutex::new([ErrorCode::Already, ErrorCode::Exists].into_iter());
    machine.start_daemon(move |_| {
        let code = codes.lock().unwrap().next().unwrap();
        let error = ErrorReply { code, text: String::new(), advice: String::new() };
        vec![Message::Reply(Reply::Error(error))]
    });

    assert_eq!(machine.run_as_agent("node=2\n").done(), "n2 is fenced already.\n");
    assert!(machine.agent_calls().is_empty());
}

#[test]
fn without_a_daemon_the_node_is_fenced_all_the_same() {
    let machine = Machine::new(ONE_METHOD, "a power");
    let ran = machine.run("n2");
    assert!(ran.err.contains("not recorded. The cluster daemon is not running"), "{}", ran.err);
    assert!(ran.done().starts_with("n2 was fenced"));

    let json = machine.run("n2 --json").json();
    assert_eq!((&json["done"], &json["recorded"]), (&true.into(), &false.into()));
    assert_eq!((&json["node_id"], &json["method"]), (&2.into(), &"power".into()));
    assert_eq!(json["steps"][0]["done"], true);
    assert!(json["warnings"][0].as_str().unwrap().contains("not recorded"));
}

#[test]
fn the_next_method_is_tried_and_the_problem_is_named() {
    let node = "<fence><method name=\"first\"><device name=\"a\"/></method><method name=\"gone\">\
                <device name=\"missing\"/></method><method><device name=\"b\"/></method></fence>";
    let devices = "a power fail=\"usual\" say=\"login with hush refused\"\nb fabric";
    let machine = Machine::new(node, devices);

    let ran = machine.run("n2");
    let wanted = "DIR/power (device a) failed after ";
    assert!(ran.err.contains(wanted), "{}", ran.err);
    let wanted = ": exit status 1. It printed:\n    login with *** refused\n";
    assert!(ran.err.contains(wanted), "{}", ran.err);
    let wanted = "Method gone of n2 cannot be used: there is no fence device \"missing\".";
    assert!(ran.err.contains(wanted), "{}", ran.err);
    assert_eq!(ran.done(), "n2 was fenced by fabric (method 3).\n");
    assert_eq!(machine.actions(), ["power usual", "fabric usual"]);
}

#[test]
fn a_node_that_no_method_stops_is_not_fenced() {
    let machine = Machine::new(ONE_METHOD, "a power fail=\"usual\"");
    let error = machine.run("n2").failed();
    assert!(error.contains("n2 is not fenced: no method succeeded."), "{error}");
    assert!(error.contains("`fence_node --status n2`"), "{error}");

    let json = machine.run("--json n2").json();
    assert_eq!(json["error"], "n2 is not fenced: no method succeeded.");
    assert_eq!(json["steps"][0]["problem"], "exit status 1");
}

#[test]
fn power_supplies_are_all_off_before_one_is_on() {
    let node = "<fence><method name=\"1\"><device name=\"a\"/><device name=\"b\"/><device \
                name=\"c\"/></method></fence>";
    let machine = Machine::new(node, "a power fail=\"on\"\nb fabric\nc power");
    let ran = machine.run("n2");
    assert!(ran.err.contains("n2 is fenced, but stays off: switch it on at a."), "{}", ran.err);
    assert_eq!(ran.done(), "n2 was fenced by power, fabric (method 1).\n");
    assert_eq!(machine.actions(), ["power off", "fabric off", "power off", "power on", "power on"]);
}

#[test]
fn one_supply_that_stays_on_fails_the_method() {
    let node = "<fence><method name=\"1\"><device name=\"a\" action=\"reboot\"/><device \
                name=\"b\" action=\"reboot\"/></method></fence>";
    let machine = Machine::new(node, "a power\nb power fail=\"off\"");
    machine.run("n2").failed();
    assert_eq!(machine.actions(), ["power off", "power off"]);
}

#[test]
fn methods_are_tried_in_order_until_all_devices_of_one_stop_the_node() {
    let node = "<fence><method><device name=\"a\"/><device name=\"b\"/></method><method><device \
                name=\"c\"/></method><method><device name=\"d\"/></method></fence>";
    // The first three columns are the actions at which the devices a, b and c fail.
    for (a, b, c, method, actions) in [
        ("no", "no", "no", "1", &["power off", "fabric off", "power on"][..]),
        ("on", "no", "no", "1", &["power off", "fabric off", "power on"]),
        ("off", "no", "no", "2", &["power off", "mute usual"]),
        ("no", "off", "no", "2", &["power off", "fabric off", "mute usual"]),
        ("off", "no", "usual", "3", &["power off", "mute usual", "power usual"]),
    ] {
        let devices =
            format!("a power fail=\"{a}\"\nb fabric fail=\"{b}\"\nc mute fail=\"{c}\"\nd power");
        let machine = Machine::new(node, &devices);
        assert_eq!(machine.run("--json n2").json()["method"], method);
        assert_eq!(machine.actions(), actions);
    }
}

#[test]
fn an_agent_that_hangs_is_ended() {
    let node = "<fence><method name=\"1\"><device name=\"a\"/></method><method name=\"2\"><device \
                name=\"b\" delay=\"1\"/></method></fence>";
    let machine = Machine::new(node, "a power hang=\"600\"\nb power");

    let start = Instant::now();
    let ran = machine.run("--timeout 1 n2");
    assert!(ran.err.contains("no result within 1 s"), "{}", ran.err);
    assert_eq!(ran.done(), "n2 was fenced by power (method 2).\n");
    // The time limit of the first agent, and the delay before the second.
    assert!(start.elapsed() >= Duration::from_secs(2));
}

#[test]
fn a_signal_ends_the_agent_as_well() {
    let machine = Machine::new(ONE_METHOD, "a power hang=\"600\"");
    let child = machine.command("n2").spawn().unwrap();
    let end = Instant::now() + Duration::from_secs(60);
    while machine.agent_calls().is_empty() {
        assert!(Instant::now() < end, "the agent does not start");
        std::thread::sleep(Duration::from_millis(10));
    }

    let pid = rustix::process::Pid::from_child(&child);
    rustix::process::kill_process(pid, rustix::process::Signal::TERM).unwrap();
    let error = machine.ran(child.wait_with_output().unwrap()).failed();
    assert!(error.contains("Interrupted: it is not known whether n2 is fenced."), "{error}");
}

/// A node with two power supplies is rebooted by switching both off, and then both on. A signal
/// during the second or third step must not leave one of them off (FR-10).
#[test]
fn a_signal_leaves_no_power_supply_off() {
    let node = "<fence><method name='1'><device name='a'/><device name='b'/></method></fence>";
    for calls_before in [2, 3] {
        let machine = Machine::new(node, "a power hang=\"1\"\nb power hang=\"1\"");
        let child = machine.command("n2").spawn().unwrap();
        let end = Instant::now() + Duration::from_secs(60);
        while machine.agent_calls().len() < calls_before {
            assert!(Instant::now() < end, "the agent does not start");
            std::thread::sleep(Duration::from_millis(10));
        }

        let pid = rustix::process::Pid::from_child(&child);
        rustix::process::kill_process(pid, rustix::process::Signal::TERM).unwrap();
        let ran = machine.ran(child.wait_with_output().unwrap());
        assert_eq!(machine.actions(), ["power off", "power off", "power on", "power on"]);
        assert!(!ran.err.contains("stays off"), "{}", ran.err);
    }
}

#[test]
fn unfencing_uses_all_devices() {
    let node = format!("{ONE_METHOD}<unfence><device name=\"a\"/><device name=\"b\"/></unfence>");
    let machine = Machine::new(&node, "a fabric fail=\"on\"\nb fabric");
    let error = machine.run("--unfence n2").failed();
    assert!(error.contains("n2 is not unfenced at a."), "{error}");
    assert_eq!(machine.actions(), ["fabric on", "fabric on"]);

    let text = machine.run("-U n1").done();
    assert_eq!(text, "n1 needs no unfencing: the configuration has none for it.\n");
}

#[test]
fn dlm_controld_can_use_it_as_an_agent() {
    let node = format!("{ONE_METHOD}<unfence><device name=\"a\"/></unfence>");
    let machine = Machine::new(&node, "a power");

    // `dlm_controld` passes ids, so `2` means n2, although another node has the name `2`.
    machine.run_as_agent("node=2\nfail_time=1766286000\n").done();
    machine.run_as_agent("node=2\naction=on\n").done();
    assert_eq!(machine.actions(), ["power usual", "power on"]);
    assert!(machine.agent_calls()[0].ends_with("nodename=n2"));

    // The option `config` names another file.
    let config = machine.dir.path().join("cluster.conf");
    let moved = machine.dir.path().join("other.conf");
    fs::rename(config, &moved).unwrap();
    assert!(machine.run_as_agent("node=2\n").failed().contains("Cannot read DIR/cluster.conf"));
    machine.run_as_agent(&format!("config={}\nnode=n2\n", moved.display())).done();
}

/// Pacemaker sets `PCMK_service`, which would make agents drop their time limits, so the variable
/// must not reach them. And if Pacemaker kills this program for taking too long, the agent and its
/// children must end too.
#[test]
fn agents_keep_their_time_limits_and_end_with_this_program() {
    let machine = Machine::new(ONE_METHOD, "a power hang=\"600\"");
    let mut child = machine.command("-o reboot -n n2").env("PCMK_service", "1").spawn().unwrap();

    // The sleeping child of the agent holds a lock on this file for as long as it lives.
    let wait_until_locked = |is_locked: bool| {
        let end = Instant::now() + Duration::from_secs(60);
        let lock = || fs::File::create(machine.dir.path().join("log.lock")).unwrap();
        while flock(lock(), FlockOperation::NonBlockingLockShared).is_err() != is_locked {
            assert!(Instant::now() < end, "the child of the agent is not {is_locked}");
            std::thread::sleep(Duration::from_millis(10));
        }
    };

    wait_until_locked(true);
    child.kill().unwrap();
    child.wait().unwrap();
    wait_until_locked(false);
    assert_eq!(machine.agent_calls(), ["power 0 usual passwd=hush port=2 nodename=n2"]);
}

#[test]
fn the_questions_of_pacemaker_are_answered() {
    let node = format!("{ONE_METHOD}<unfence><device name=\"a\"/></unfence>");
    let machine = Machine::new(&node, "a power answer=\"2\" delay=\"5\"");
    assert_eq!(machine.run_as_agent("action=list\n").done(), "n2,\n");
    assert_eq!(machine.run_as_agent("action=monitor\n").done(), "");
    assert_eq!(machine.run_as_agent("action=status\nport=n2\n").code, Some(2));

    let metadata = machine.run("-o metadata").done();
    roxmltree::Document::parse(&metadata).unwrap();
    assert!(metadata.contains(r#"name="on" on_target="1" automatic="1""#), "{metadata}");
    assert!(machine.run("--pacemaker").done().contains(" pcmk_reboot_timeout=145 "));
    assert_eq!(machine.actions(), ["power status"]);
}
