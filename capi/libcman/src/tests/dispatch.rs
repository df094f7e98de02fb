//! Tests of `cman_dispatch`: which callbacks it calls in which order, what it returns, and when the
//! descriptor of the handle is readable.

use super::*;
use crate::constants::dispatch::*;
use cman_classic::constants::reason::*;
use cman_client::ipc::notice::ViewNotice;
use cman_types::NodeId;
use std::{thread, time::Duration};

/// `CMAN_DISPATCH_ONE`
const ONE: c_int = 0;
/// When it handles one message, `cman_dispatch` returns the size that this had in the original
/// library.
const EVENT_SIZE: c_int = 28;
/// The size of a data message without its payload.
const DATA_HEADER_SIZE: c_int = 28;

fn node(id: u32) -> NodeId {
    NodeId::new(id).unwrap()
}

fn data(payload: &'static [u8]) -> Notice {
    Notice::PortMessage { node: node(2), port: 12, payload: payload.into() }
}

fn data_callback(payload: &[u8]) -> Callback {
    Callback::Data { payload: payload.to_vec(), port: 12, node: 2 }
}

fn state(quorate: bool) -> Notice {
    Notice::State { quorate }
}

#[test]
fn every_notice_comes_to_its_callback_in_order() {
    let client = Client::listening();
    client.notify(state(true));
    client.notify(data(b"hello"));
    client.notify(Notice::TryShutdown { anyway: true, remove: true });
    client.notify(Notice::TryShutdown { anyway: false, remove: true });
    client.notify(Notice::Config { version: 7 });
    client.notify(Notice::PortOpened { node: node(3) });
    client.notify(Notice::PortClosed { node: node(4) });
    let view = ViewNotice { members: vec![node(1), node(2)], left: vec![], joined: vec![node(2)] };
    client.notify(Notice::View(view));
    client.notify(data(b""));
    assert_eq!(client.dispatch(ALL), 0);
    let expected = [
        Callback::Event(STATECHANGE, 1),
        data_callback(b"hello"),
        Callback::Event(TRY_SHUTDOWN, 3),
        Callback::Event(TRY_SHUTDOWN, 2),
        Callback::Event(CONFIG_UPDATE, 7),
        Callback::Event(PORTOPENED, 3),
        Callback::Event(PORTCLOSED, 4),
        Callback::Confchg([vec![1, 2], vec![], vec![2]]),
        data_callback(b""),
    ];
    assert_eq!(client.take_callbacks(), expected);
}

#[test]
fn dispatch_one_handles_one_message() {
    let client = Client::listening();
    assert!(!client.is_readable());
    assert_eq!(client.dispatch(ONE), 0);
    client.notify(state(true));
    client.notify(data(b"12345"));
    assert!(client.is_readable());
    assert_eq!(client.dispatch(ONE), EVENT_SIZE);
    assert_eq!(client.take_callbacks(), [Callback::Event(STATECHANGE, 1)]);
    assert!(client.is_readable());
    assert_eq!(client.dispatch(ONE), DATA_HEADER_SIZE + 5);
    assert!(!client.is_readable());
    assert_eq!(client.dispatch(ONE), 0);
}

#[test]
fn message_without_a_callback_counts_as_handled() {
    let client = Client::new();
    client.notify(state(true));
    client.notify(data(b"x"));
    // An event of a newer daemon.
    client.daemon.send_event_bytes(&[0, 0, 0, 0, 0xff, 0x4f, 1, 0]).unwrap();
    for _ in 0..3 {
        assert!(client.is_readable());
        assert!(client.dispatch(ONE) > 0);
    }
    assert!(!client.is_readable());
    assert_eq!(client.take_callbacks(), []);
}

#[test]
fn ignored_messages_keep_the_descriptor_readable() {
    let client = Client::listening();
    let fd = cman_get_fd(client.handle);
    for notice in [data(b"1"), state(true), data(b"2"), state(false)] {
        client.notify(notice);
    }
    assert_eq!(client.dispatch(ALL | IGNORE_DATA), 0);
    assert_eq!(
        client.take_callbacks(),
        [Callback::Event(STATECHANGE, 1), Callback::Event(STATECHANGE, 0)]
    );
    assert!(client.is_readable());
    assert_eq!(client.dispatch(ONE | IGNORE_DATA), 0);
    assert!(client.is_readable());

    // Deferred messages are delivered before newer ones.
    client.notify(state(true));
    assert_eq!(client.dispatch(ONE | IGNORE_EVENT), DATA_HEADER_SIZE + 1);
    assert_eq!(client.dispatch(ALL), 0);
    assert_eq!(
        client.take_callbacks(),
        [data_callback(b"1"), data_callback(b"2"), Callback::Event(STATECHANGE, 1)]
    );
    assert!(!client.is_readable());
    assert_eq!(cman_get_fd(client.handle), fd);

    // The same holds if both kinds are ignored.
    client.notify(data(b"3"));
    assert_eq!(client.dispatch(ONE | IGNORE_DATA | IGNORE_EVENT), 0);
    assert!(client.is_readable());
    assert!(client.dispatch(ONE) > 0);
    assert!(!client.is_readable());
}

#[test]
fn the_descriptor_reports_the_end_like_a_socket() {
    let client = Client::listening();
    let poll_events = || {
        let mut fd =
            libc::pollfd { fd: cman_get_fd(client.handle), events: libc::POLLIN, revents: 0 };
        // SAFETY: one valid structure.
        let ready = unsafe { libc::poll(&raw mut fd, 1, 0) };
        (ready, fd.revents)
    };
    assert_eq!(poll_events(), (0, 0));

    // The daemon ends while a message is deferred.
    client.notify(data(b"1"));
    assert_eq!(client.dispatch(ALL | IGNORE_DATA), 0);
    client.daemon.disconnect_all();
    assert_eq!(poll_events(), (1, libc::POLLIN | libc::POLLHUP));
}

#[test]
fn blocking_with_ignored_messages_waits_for_others() {
    let client = Client::listening();
    client.notify(data(b"1"));
    assert_eq!(client.dispatch(ONE | IGNORE_DATA), 0);
    thread::scope(|scope| {
        scope.spawn(|| {
            for notice in [data(b"2"), state(true)] {
                thread::sleep(Duration::from_millis(30));
                client.daemon.send_event(&Message::Notice(notice)).unwrap();
            }
        });
        let before = thread_cpu_time();
        assert_eq!(client.dispatch(BLOCKING | IGNORE_DATA), EVENT_SIZE);
        assert!(thread_cpu_time() - before < Duration::from_millis(20), "it did not sleep");
    });
    assert!(client.is_readable());
    assert_eq!(client.dispatch(ALL), 0);
    assert_eq!(
        client.take_callbacks(),
        [Callback::Event(STATECHANGE, 1), data_callback(b"1"), data_callback(b"2")]
    );
    assert!(!client.is_readable());
}

fn thread_cpu_time() -> Duration {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime);
    Duration::new(time.tv_sec.unsigned_abs(), time.tv_nsec.try_into().unwrap())
}

#[test]
fn blocking_waits_for_one_or_for_the_end() {
    let client = Client::listening();
    thread::scope(|scope| {
        scope.spawn(|| {
            thread::sleep(Duration::from_millis(30));
            client.daemon.send_event(&Message::Notice(state(true))).unwrap();
        });
        assert_eq!(client.dispatch(BLOCKING), EVENT_SIZE);
    });
    thread::scope(|scope| {
        scope.spawn(|| {
            thread::sleep(Duration::from_millis(30));
            client.daemon.send_event(&Message::Notice(state(false))).unwrap();
            client.daemon.disconnect_all();
        });
        assert_fails(client.dispatch(BLOCKING | ALL), libc::EHOSTDOWN);
    });
    assert_eq!(
        client.take_callbacks(),
        [Callback::Event(STATECHANGE, 1), Callback::Event(STATECHANGE, 0)]
    );
}

// SAFETY: the handle looks like a pointer, but is a number that any thread may use.
unsafe impl Sync for Client {}

#[test]
fn messages_before_the_end_are_handled_first() {
    let client = Client::listening();
    client.notify(state(true));
    client.daemon.disconnect_all();
    assert_eq!(client.dispatch(ONE), EVENT_SIZE);
    assert!(client.is_readable());
    for flags in [ONE, ALL, BLOCKING, BLOCKING | ALL] {
        assert_fails(client.dispatch(flags), libc::EHOSTDOWN);
        assert!(client.is_readable());
    }
}

/// A callback that calls the library, and dispatches the remaining messages itself.
unsafe extern "C-unwind" fn nested(
    handle: *mut c_void,
    private: *mut c_void,
    reason: c_int,
    arg: c_int,
) {
    record(private, Callback::Event(reason, arg));
    assert_eq!(cman_replyto_shutdown(handle, 1), 0);
    assert_eq!(cman_stop_confchg(handle), 0);
    assert_eq!(cman_dispatch(handle, ALL), 0);
}

#[test]
fn callbacks_may_call_and_dispatch() {
    let client = Client::listening();
    assert_eq!(cman_start_notification(client.handle, Some(nested)), 0);
    client.notify(state(true));
    client.notify(data(b"in"));
    client.notify(state(false));
    assert!(client.dispatch(ONE) > 0);
    let expected =
        [Callback::Event(STATECHANGE, 1), data_callback(b"in"), Callback::Event(STATECHANGE, 0)];
    assert_eq!(client.take_callbacks(), expected);
    assert_eq!(client.dispatch(ONE), 0);
}

/// A callback that closes its own handle.
unsafe extern "C-unwind" fn finishing(
    handle: *mut c_void,
    private: *mut c_void,
    reason: c_int,
    _: c_int,
) {
    record(private, Callback::Event(reason, 0));
    assert_eq!(cman_finish(handle), 0);
    assert_fails(cman_is_quorate(handle), libc::EINVAL);
}

#[test]
fn a_callback_may_finish_the_handle() {
    for (flags, returned) in [(ONE, EVENT_SIZE), (ALL, 0), (ALL | BLOCKING, 0)] {
        let client = Client::listening();
        assert_eq!(cman_start_notification(client.handle, Some(finishing)), 0);
        client.notify(state(true));
        client.notify(state(true));
        assert_eq!(client.dispatch(flags), returned);
        assert_eq!(client.take_callbacks(), [Callback::Event(STATECHANGE, 0)]);
        assert_fails(client.dispatch(flags), libc::EINVAL);
    }
}

#[test]
fn finish_wakes_a_dispatching_thread() {
    let client = Client::listening();
    thread::scope(|scope| {
        let waiting = scope.spawn(|| client.dispatch(ALL | BLOCKING));
        thread::sleep(Duration::from_millis(30));
        assert_eq!(cman_finish(client.handle), 0);
        assert_eq!(waiting.join().unwrap(), -1);
    });
}
