//! Implements `cman_dispatch`, which takes the daemon's waiting messages and passes each to the
//! callback that the program has registered for it.
//!
//! The functions are `async` only so that the calling thread can run a callback with nothing of
//! Rust on its stack: see [`crate::ffi_call`].

use crate::{
    callbacks::{ConfchgCallback, DataCallback},
    constants::dispatch,
    handle::Handle,
    inbox::{Ignore, Taken},
    pointer::aligned,
    thread_step::{CallbackContext, Ids, ThreadStep},
};
use cman_classic::{
    frame::{CONFCHG_HEAD, DATA_HEAD, EVENT_LEN},
    nodes::number,
    notice::event,
};
use cman_client::ipc::{Notice, notice::ViewNotice};
use cman_types::NodeId;
use rustix::io::Errno;
use std::ffi::{c_char, c_int, c_uint, c_void};

/// `cman_dispatch`. `known_as` is the handle as the program knows it; callbacks receive it.
pub(crate) async fn dispatch(
    handle: &Handle,
    known_as: *mut c_void,
    flags: c_int,
) -> Result<c_int, Errno> {
    let all = flags & dispatch::ALL != 0;
    let ignore = Ignore {
        data: flags & dispatch::IGNORE_DATA != 0,
        events: flags & dispatch::IGNORE_EVENT != 0,
    };
    loop {
        match handle.take(ignore).await? {
            Some(taken) => {
                let size = deliver(handle, known_as, taken).await;
                if !all {
                    return Ok(size);
                }
                // The callback may have called `cman_finish`.
                if handle.is_finished() {
                    return Ok(0);
                }
            }
            None if flags & dispatch::BLOCKING == 0 => return Ok(0),
            None => {
                let was_interrupted = !handle.wait().await;
                if was_interrupted {
                    return Ok(0);
                }
            }
        }
    }
}

/// Calls the callback of a message. Returns the size that the message had in the original
/// library, because `cman_dispatch` returned that. It is never 0.
async fn deliver(handle: &Handle, known_as: *mut c_void, taken: Taken) -> c_int {
    // A copy, because the lock must not be held during the callback.
    let callbacks = *handle.callbacks();
    let to = CallbackContext { known_as, private: handle.private() };
    let size = match taken {
        Taken::Notice(Notice::PortMessage { node, port, payload }) => {
            deliver_data(to, callbacks.data, node, port, &payload).await;
            DATA_HEAD.saturating_add(payload.len())
        }
        Taken::Notice(Notice::View(view)) => {
            let ids = view.members.len() + view.left.len() + view.joined.len();
            deliver_confchg(to, callbacks.confchg, &view).await;
            CONFCHG_HEAD.saturating_add(ids.saturating_mul(size_of::<c_uint>()))
        }
        Taken::Notice(notice) => {
            if let (Some(callback), Some((reason, argument))) = (callbacks.event, event(&notice)) {
                ThreadStep::Event { to, callback, reason, argument }.run_on_caller().await;
            }
            EVENT_LEN
        }
        Taken::Unknown => EVENT_LEN,
    };
    c_int::try_from(size).unwrap_or(c_int::MAX)
}

async fn deliver_data(
    to: CallbackContext,
    callback: Option<DataCallback>,
    node: NodeId,
    port: u8,
    payload: &[u8],
) {
    let Some(callback) = callback else { return };
    let mut words = aligned(payload);
    let buffer = words.as_mut_ptr().cast::<c_char>();
    let len = c_int::try_from(payload.len()).unwrap_or(c_int::MAX);
    ThreadStep::Data { to, callback, buffer, len, port, node: number(node) }.run_on_caller().await;
}

async fn deliver_confchg(
    to: CallbackContext,
    callback: Option<ConfchgCallback>,
    view: &ViewNotice,
) {
    let Some(callback) = callback else { return };
    let lists = [&view.members, &view.left, &view.joined];
    let mut lists = lists.map(|ids| ids.iter().map(|id| id.get()).collect::<Vec<c_uint>>());
    let [members, left, joined] = lists.each_mut().map(|ids| Ids::of(ids));
    ThreadStep::Confchg { to, callback, members, left, joined }.run_on_caller().await;
}
