//! Tests of handles: invalid ones, those whose daemon has ended, and what public and admin handles
//! may do.

use super::*;
use cman_client::ipc::ClassicRequest;
use std::{
    mem::MaybeUninit,
    sync::mpsc::channel,
    time::{Duration, Instant},
};

/// Calls every function that takes a handle, with `cman_finish` last, and returns the results.
pub(super) fn call_all(handle: *mut c_void) -> Vec<c_int> {
    let mut number = 0;
    let mut private = ptr::null_mut();
    let mut node = MaybeUninit::<Node>::zeroed();
    let mut address = MaybeUninit::<NodeAddress>::zeroed();
    let mut extra = MaybeUninit::<NodeExtra>::zeroed();
    let mut version = Version { major: 6, minor: 2, patch: 0, config: 1 };
    let mut cluster = MaybeUninit::zeroed();
    let mut info = MaybeUninit::<ExtraInfo>::zeroed();
    let mut device = MaybeUninit::<DeviceInfo>::zeroed();
    let mut time = 0;
    let name = c"name".as_ptr();

    let mut returned = vec![
        cman_setprivdata(handle, ptr::null_mut()),
        cman_start_notification(handle, Some(record_event)),
        cman_stop_notification(handle),
        cman_start_confchg(handle, Some(record_confchg)),
        cman_stop_confchg(handle),
        cman_replyto_shutdown(handle, 1),
        cman_get_fd(handle),
        cman_dispatch(handle, 0),
        cman_get_node_count(handle),
        cman_get_subsys_count(handle),
        cman_is_active(handle),
        cman_is_listening(handle, 1, 1),
        cman_is_quorate(handle),
        cman_leave_cluster(handle, 0),
        cman_set_votes(handle, 1, 1),
        cman_set_expected_votes(handle, 1),
        cman_kill_node(handle, 1),
        cman_shutdown(handle, 0),
        cman_start_recv_data(handle, Some(record_data), 1),
        cman_end_recv_data(handle),
        cman_unregister_quorum_device(handle),
        cman_poll_quorum_device(handle, 1),
        cman_set_dirty(handle),
        cman_set_debuglog(handle, 0),
    ];
    // SAFETY: each pointer is to a live value of the declared type.
    returned.extend(unsafe {
        [
            cman_getprivdata(handle, &raw mut private),
            cman_get_nodes(handle, 1, &raw mut number, node.as_mut_ptr()),
            cman_get_disallowed_nodes(handle, 1, &raw mut number, node.as_mut_ptr()),
            cman_get_node(handle, 0, node.as_mut_ptr()),
            cman_get_node_addrs(handle, 1, 1, &raw mut number, address.as_mut_ptr()),
            cman_get_node_extra(handle, 1, extra.as_mut_ptr()),
            cman_get_version(handle, &raw mut version),
            cman_get_cluster(handle, cluster.as_mut_ptr()),
            cman_get_fenceinfo(handle, 1, &raw mut time, &raw mut number, ptr::null_mut()),
            cman_get_extra_info(handle, info.as_mut_ptr(), 68),
            cman_set_version(handle, &raw const version),
            cman_node_fenced(handle, 1, 0, name),
            cman_send_data(handle, name.cast(), 4, 0, 1, 0),
            cman_barrier_register(handle, name, 0, 0),
            cman_barrier_change(handle, name, 1, 1),
            cman_barrier_wait(handle, name),
            cman_barrier_delete(handle, name),
            cman_register_quorum_device(handle, name, 1),
            cman_update_quorum_device(handle, name, 1),
            cman_get_quorum_device(handle, device.as_mut_ptr()),
        ]
    });
    returned.push(cman_finish(handle));
    returned
}

#[test]
fn all_functions_refuse_an_invalid_handle() {
    let mut something = 7_u64;
    let mine = ptr::from_mut(&mut something).cast::<c_void>();
    let wild = ptr::without_provenance_mut::<c_void>(usize::MAX);
    let finished = Client::new().handle;
    for handle in [ptr::null_mut(), mine, wild, finished] {
        let returned = call_all(handle);
        assert_eq!((returned.len(), errno()), (45, libc::EINVAL));
        assert!(returned.iter().all(|returned| *returned == -1), "{returned:?}");
    }
    assert_eq!(something, 7);
}

#[test]
fn all_queries_report_an_ended_daemon() {
    let client = Client::answering(Socket::Admin, |_| Vec::new());
    client.daemon.disconnect_all();
    assert_fails(cman_is_quorate(client.handle), libc::EHOSTDOWN);
    assert_fails(cman_is_active(client.handle), libc::EHOSTDOWN);
    assert_fails(cman_get_node_count(client.handle), libc::EHOSTDOWN);
    assert_fails(cman_set_votes(client.handle, 1, 1), libc::EHOSTDOWN);
    assert_fails(cman_shutdown(client.handle, 0), libc::EHOSTDOWN);
    assert_fails(cman_replyto_shutdown(client.handle, 1), libc::EHOSTDOWN);
    assert!(cman_get_fd(client.handle) >= 0);
    assert_eq!(cman_finish(client.handle), 0);
}

#[test]
fn only_admin_handles_change_the_cluster_and_only_public_ones_receive() {
    let done = |_| vec![Message::Reply(Reply::Done)];
    // This client is dropped at once, which closes its handle.
    let finished = Client::answering(Socket::Public, done).handle;
    let admin = Client::answering(Socket::Admin, done);
    let privileged: &[fn(*mut c_void) -> c_int] = &[
        |handle| cman_set_votes(handle, 1, 1),
        |handle| cman_set_expected_votes(handle, 1),
        |handle| cman_kill_node(handle, 1),
        |handle| cman_leave_cluster(handle, 0),
        |handle| cman_shutdown(handle, 0),
        |handle| cman_set_dirty(handle),
        |handle| cman_set_debuglog(handle, 0),
        |handle| cman_poll_quorum_device(handle, 1),
        |handle| cman_unregister_quorum_device(handle),
        // SAFETY: the name is a C string.
        |handle| unsafe { cman_register_quorum_device(handle, c"d".as_ptr(), 1) },
        // SAFETY: as above.
        |handle| unsafe { cman_update_quorum_device(handle, c"d".as_ptr(), 1) },
        // SAFETY: as above.
        |handle| unsafe { cman_node_fenced(handle, 1, 0, c"a".as_ptr()) },
    ];
    let public = Client::answering(Socket::Public, done);
    for call in privileged {
        assert_fails(call(public.handle), libc::EPERM);
        assert_eq!(call(admin.handle), 0);
        assert_fails(call(finished), libc::EINVAL);
    }

    assert_fails(cman_start_notification(admin.handle, Some(record_event)), libc::EINVAL);
    assert_fails(cman_start_confchg(admin.handle, Some(record_confchg)), libc::EINVAL);
    assert_fails(cman_start_recv_data(admin.handle, Some(record_data), 1), libc::EINVAL);
    // SAFETY: as many bytes are there.
    let sent = unsafe { cman_send_data(admin.handle, c"abc".as_ptr().cast(), 3, 0, 1, 0) };
    assert_fails(sent, libc::EINVAL);
}

#[test]
fn without_a_daemon_there_is_no_handle() {
    let dir = tempfile::tempdir().unwrap();
    let open = |path: std::path::PathBuf| {
        let handle = ffi_call::open(|| Handle::open_in(path, Socket::Public, ptr::null_mut()));
        assert!(handle.is_null());
        errno()
    };
    assert_eq!(open(dir.path().into()), libc::ENOENT);
    assert_eq!(open(dir.path().join("x".repeat(200))), libc::ENAMETOOLONG);
    drop(std::os::unix::net::UnixListener::bind(dir.path().join("cman.sock")).unwrap());
    assert_eq!(open(dir.path().into()), libc::ECONNREFUSED);
    let other = Client::new();
    assert_eq!(open(other.dir.path().join("cman.sock")), libc::ENOTDIR);
}

/// The kernel still accepts connections for a daemon that is stopped. Programs that wait for a
/// daemon try every second, so the call must not hang.
#[test]
fn silent_daemon_is_a_timeout() {
    let dir = tempfile::tempdir().unwrap();
    let _silent = std::os::unix::net::UnixListener::bind(dir.path().join("cman.sock")).unwrap();
    let start = Instant::now();
    let open = || Handle::open_in(dir.path().into(), Socket::Public, ptr::null_mut());
    assert!(ffi_call::open(open).is_null());
    assert_eq!(errno(), libc::ETIMEDOUT);
    assert!(start.elapsed() < Duration::from_secs(5), "{:?}", start.elapsed());
}

#[test]
fn private_data_come_back() {
    let client = Client::new();
    let mut found = ptr::null_mut();
    let mut other = 1_u8;
    assert_eq!(cman_setprivdata(client.handle, ptr::from_mut(&mut other).cast()), 0);
    // SAFETY: there is room for it.
    assert_eq!(unsafe { cman_getprivdata(client.handle, &raw mut found) }, 0);
    assert_eq!(found, ptr::from_mut(&mut other).cast());
    // SAFETY: NULL is refused.
    assert_fails(unsafe { cman_getprivdata(client.handle, ptr::null_mut()) }, libc::EINVAL);
}

#[test]
fn ports_are_bound_once_and_sent_to() {
    let (sender, requests) = channel();
    let client = Client::answering(Socket::Public, move |request| {
        sender.send(request).unwrap();
        vec![Message::Reply(Reply::Done)]
    });
    let handle = client.handle;
    let send = |payload: &[u8], port, node| {
        let len = c_int::try_from(payload.len()).unwrap();
        // SAFETY: as many bytes are there.
        unsafe { cman_send_data(handle, payload.as_ptr().cast(), len, 0, port, node) }
    };

    // Port 0 means the bound port, and none is bound yet.
    assert_fails(send(b"x", 0, 0), libc::EINVAL);

    // A handle can bind one port other than 0, and keeps it.
    assert_fails(cman_start_recv_data(handle, Some(record_data), 0), libc::EINVAL);
    assert_fails(cman_start_recv_data(handle, None, 11), libc::EINVAL);
    assert_eq!(cman_start_recv_data(handle, Some(record_data), 11), 0);
    assert_eq!(cman_end_recv_data(handle), 0);
    assert_eq!(cman_start_recv_data(handle, Some(record_data), 11), 0);
    assert_fails(cman_start_recv_data(handle, Some(record_data), 12), libc::EINVAL);

    // The result is the length plus a header of 28 bytes. The longest message has 1492 bytes.
    assert_eq!(send(b"x", 0, 0), 29);
    assert_eq!(send(&[7; 1492], 5, 3), 1520);
    assert_eq!(send(b"", 5, 0), 28);
    assert_fails(send(&[7; 1493], 5, 0), libc::EINVAL);
    assert_fails(send(b"x", 5, -1), libc::EINVAL);
    // SAFETY: NULL and lengths below zero are refused.
    assert_fails(unsafe { cman_send_data(handle, ptr::null(), 1, 0, 5, 0) }, libc::EINVAL);
    // SAFETY: as above.
    let sent = unsafe { cman_send_data(handle, ptr::from_ref(&handle).cast(), -1, 0, 5, 0) };
    assert_fails(sent, libc::EINVAL);

    // The daemon has received the three valid messages.
    let node = cman_types::NodeId::new(3);
    for (to, port, payload) in [(None, 11, vec![b'x']), (node, 5, vec![7; 1492]), (None, 5, vec![])]
    {
        let expected = ClassicRequest::PortSend { to, port, payload: payload.into() };
        let received =
            std::iter::repeat_with(|| requests.recv_timeout(Duration::from_secs(20)).unwrap())
                .find(|request| {
                    !matches!(request, Request::Classic(ClassicRequest::PortBind { .. }))
                });
        assert_eq!(received, Some(Request::Classic(expected)));
    }
}
