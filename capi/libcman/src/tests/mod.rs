//! Tests that call the functions like a C program, with a fake daemon.
#![expect(
    clippy::multiple_unsafe_ops_per_block,
    reason = "calls as C makes them, one after the other"
)]

mod dispatch;
mod handles;
mod header;
mod hostile;
mod queries;

use crate::{
    entry::*,
    ffi_call,
    handle::Handle,
    layouts::{Cluster, DeviceInfo, ExtraInfo, Node, NodeAddress, NodeExtra, Version},
};
use cman_client::{
    Socket,
    fake_daemon::FakeDaemon,
    ipc::{Message, Notice, Reply, Request},
};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use std::{
    ffi::{c_char, c_int, c_uint, c_void},
    io,
    os::fd::BorrowedFd,
    ptr, slice,
    sync::Mutex,
};

// Rust code cannot create the pointer types of the exported functions. So the functions that take
// pointers are declared here as a C program sees them.
unsafe extern "C-unwind" {
    fn cman_set_version(handle: *mut c_void, version: *const Version) -> c_int;
    fn cman_node_fenced(handle: *mut c_void, id: c_int, time: u64, agent: *const c_char) -> c_int;
    fn cman_barrier_register(
        handle: *mut c_void,
        name: *const c_char,
        flags: c_int,
        nodes: c_int,
    ) -> c_int;
    fn cman_barrier_change(
        handle: *mut c_void,
        name: *const c_char,
        what: c_int,
        argument: c_int,
    ) -> c_int;
    fn cman_barrier_wait(handle: *mut c_void, name: *const c_char) -> c_int;
    fn cman_barrier_delete(handle: *mut c_void, name: *const c_char) -> c_int;
    fn cman_register_quorum_device(handle: *mut c_void, name: *const c_char, votes: c_int)
    -> c_int;
    fn cman_update_quorum_device(handle: *mut c_void, name: *const c_char, votes: c_int) -> c_int;
    fn cman_get_quorum_device(handle: *mut c_void, info: *mut DeviceInfo) -> c_int;
    fn cman_getprivdata(handle: *mut c_void, private: *mut *mut c_void) -> c_int;
    fn cman_send_data(
        handle: *mut c_void,
        message: *const c_void,
        len: c_int,
        flags: c_int,
        port: u8,
        id: c_int,
    ) -> c_int;
    fn cman_get_nodes(handle: *mut c_void, max: c_int, count: *mut c_int, room: *mut Node)
    -> c_int;
    fn cman_get_disallowed_nodes(
        handle: *mut c_void,
        max: c_int,
        count: *mut c_int,
        room: *mut Node,
    ) -> c_int;
    fn cman_get_node(handle: *mut c_void, id: c_int, node: *mut Node) -> c_int;
    fn cman_get_node_extra(handle: *mut c_void, id: c_int, node: *mut NodeExtra) -> c_int;
    fn cman_get_node_addrs(
        handle: *mut c_void,
        id: c_int,
        max: c_int,
        count: *mut c_int,
        room: *mut NodeAddress,
    ) -> c_int;
    fn cman_get_version(handle: *mut c_void, version: *mut Version) -> c_int;
    fn cman_get_cluster(handle: *mut c_void, cluster: *mut Cluster) -> c_int;
    fn cman_get_fenceinfo(
        handle: *mut c_void,
        id: c_int,
        time: *mut u64,
        fenced: *mut c_int,
        agent: *mut c_char,
    ) -> c_int;
    fn cman_get_extra_info(handle: *mut c_void, info: *mut ExtraInfo, len: c_int) -> c_int;
}

/// A handle that is connected to a fake daemon, and that records the calls of its callbacks.
struct Client {
    daemon: FakeDaemon,
    dir: tempfile::TempDir,
    handle: *mut c_void,
    callbacks: Box<Mutex<Vec<Callback>>>,
}

/// One call of a callback, with its arguments.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Callback {
    Event(c_int, c_int),
    Data { payload: Vec<u8>, port: u8, node: c_int },
    Confchg([Vec<c_uint>; 3]),
}

impl Client {
    /// A client whose daemon confirms every request.
    fn new() -> Self {
        Self::answering(Socket::Public, |_| vec![Message::Reply(Reply::Done)])
    }

    fn answering(
        socket: Socket,
        answer: impl Fn(Request) -> Vec<Message> + Send + Sync + 'static,
    ) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let daemon = FakeDaemon::start(dir.path(), answer).unwrap();
        let callbacks = Box::<Mutex<Vec<Callback>>>::default();
        let private = ptr::from_ref(&*callbacks).cast_mut().cast();
        let run_dir = dir.path().to_owned();
        let handle = ffi_call::open(|| Handle::open_in(run_dir, socket, private));
        assert!(!handle.is_null(), "{}", io::Error::last_os_error());
        Self { daemon, dir, handle, callbacks }
    }

    /// A client that has registered all three callbacks.
    fn listening() -> Self {
        let client = Self::new();
        assert_eq!(cman_start_notification(client.handle, Some(record_event)), 0);
        assert_eq!(cman_start_recv_data(client.handle, Some(record_data), 11), 0);
        assert_eq!(cman_start_confchg(client.handle, Some(record_confchg)), 0);
        client
    }

    fn notify(&self, notice: Notice) {
        self.daemon.send_event(&Message::Notice(notice)).unwrap();
    }

    fn dispatch(&self, flags: c_int) -> c_int {
        cman_dispatch(self.handle, flags)
    }

    fn take_callbacks(&self) -> Vec<Callback> {
        std::mem::take(&mut *self.callbacks.lock().unwrap())
    }

    fn is_readable(&self) -> bool {
        // SAFETY: the handle and its descriptor are still open.
        let fd = unsafe { BorrowedFd::borrow_raw(cman_get_fd(self.handle)) };
        poll(&mut [PollFd::new(&fd, PollFlags::IN)], Some(&Timespec::default())).unwrap() > 0
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        // A test may have finished the handle.
        cman_finish(self.handle);
    }
}

/// The error number of a failed function.
fn errno() -> c_int {
    io::Error::last_os_error().raw_os_error().unwrap_or(0)
}

/// Checks that the function failed with this number.
fn assert_fails(returned: c_int, number: c_int) {
    assert_eq!((returned, errno()), (-1, number));
}

/// Records a call in the list that is the handle's private data.
fn record(private: *mut c_void, callback: Callback) {
    // SAFETY: the private data of every handle here is such a list, which outlives the handle.
    let callbacks = unsafe { &*private.cast::<Mutex<Vec<Callback>>>() };
    callbacks.lock().unwrap().push(callback);
}

unsafe extern "C-unwind" fn record_event(
    _: *mut c_void,
    private: *mut c_void,
    reason: c_int,
    arg: c_int,
) {
    record(private, Callback::Event(reason, arg));
}

unsafe extern "C-unwind" fn record_data(
    _: *mut c_void,
    private: *mut c_void,
    buffer: *mut c_char,
    len: c_int,
    port: u8,
    node: c_int,
) {
    assert_eq!(buffer.addr() % 8, 0);
    let len = usize::try_from(len).unwrap();
    // SAFETY: the library passes a buffer of this length.
    let payload = unsafe { slice::from_raw_parts(buffer.cast(), len) }.to_vec();
    record(private, Callback::Data { payload, port, node });
}

unsafe extern "C-unwind" fn record_confchg(
    _: *mut c_void,
    private: *mut c_void,
    members: *mut c_uint,
    member_count: c_int,
    left: *mut c_uint,
    left_count: c_int,
    joined: *mut c_uint,
    joined_count: c_int,
) {
    let lists = [(members, member_count), (left, left_count), (joined, joined_count)];
    let lists = lists.map(|(list, count)| {
        let count = usize::try_from(count).unwrap();
        // SAFETY: the library passes a list of this length.
        unsafe { slice::from_raw_parts(list, count) }.to_vec()
    });
    record(private, Callback::Confchg(lists));
}
