//! The exported functions of `libcmap`, with which programs read, change, list and watch the
//! daemon's map of keys and values. A *tracker* calls the program when a key changes.
//!
//! The names, arguments and results are those of corosync's `cmap.h`. [`handle::with`] looks up the
//! handle `id`, and turns the result into a `cs_error_t`.

use super::{
    Cmap, Iterator, Map, Tracker,
    keys::{self, KEY_SIZE_MAX, name, name_or_empty},
    layouts::Notify,
};
use crate::{
    connection::Connection,
    error::Error,
    guard::lock,
    handle::{self, Handle, export_common_functions},
    pointer::{In, Out, Text},
};
use cman_client::ipc::{CorosyncRequest, Request};
use std::{
    ffi::{c_int, c_void},
    ptr,
    sync::Mutex,
};

/// `CMAP_MAP_DEFAULT`
const MAP_DEFAULT: c_int = 0;
/// `CMAP_MAP_STATS`
const MAP_STATS: c_int = 1;
/// All `CMAP_TRACK_*` flags together.
const TRACK_ALL: i32 = 15;

#[unsafe(no_mangle)]
extern "C" fn cmap_initialize(id: Out<u64>) -> c_int {
    initialize(id, Map::Default)
}

#[unsafe(no_mangle)]
extern "C" fn cmap_initialize_map(id: Out<u64>, map: c_int) -> c_int {
    let map = match map {
        MAP_DEFAULT => Map::Default,
        MAP_STATS => Map::Statistics,
        _ => return Error::NOT_EXIST.0,
    };
    initialize(id, map)
}

fn initialize(id: Out<u64>, map: Map) -> c_int {
    handle::initialize(id, || {
        let cmap = Cmap { map, numbers: Mutex::default() };
        Ok(Handle::new(Connection::open("libcmap")?, cmap, ptr::null_mut()))
    })
}

export_common_functions!(
    Cmap: cmap_finalize, cmap_fd_get, cmap_dispatch, cmap_context_get, cmap_context_set
);

#[unsafe(no_mangle)]
extern "C" fn cmap_set(id: u64, key: Text, value: In<u8>, len: usize, kind: c_int) -> c_int {
    handle::with::<Cmap>(id, |handle| {
        let key = handle.own_key(name(key)?)?;
        // SAFETY: the header requires that the value has this type and length.
        let value = unsafe { keys::value(value, len, kind) };
        // An invalid value is sent with type 0, which the daemon refuses. It checks the key first,
        // so that error takes precedence.
        let (kind, bytes) = value.unwrap_or_default();
        handle.connection.set_key(key, kind, bytes)
    })
}

#[unsafe(no_mangle)]
extern "C" fn cmap_delete(id: u64, key: Text) -> c_int {
    handle::with::<Cmap>(id, |handle| handle.connection.delete_key(handle.own_key(name(key)?)?))
}

#[unsafe(no_mangle)]
extern "C" fn cmap_get(
    id: u64,
    key: Text,
    value: Out<u8>,
    len: Out<usize>,
    kind: Out<c_int>,
) -> c_int {
    handle::with::<Cmap>(id, |handle| {
        let room = if value.is_null() { None } else { Some(len.read()?) };
        let found = handle.value_of(key)?;
        if let Some(room) = room {
            if room < found.bytes.len() {
                return Err(Error::INVALID_PARAM);
            }
            // SAFETY: the program has stated how much room it has.
            unsafe { value.put_all(room, &found.bytes) }?;
        }
        len.put_if_wanted(found.bytes.len());
        kind.put_if_wanted(found.kind.into());
        Ok(())
    })
}

#[unsafe(no_mangle)]
extern "C" fn cmap_inc(id: u64, key: Text) -> c_int {
    add(id, key, 1)
}

#[unsafe(no_mangle)]
extern "C" fn cmap_dec(id: u64, key: Text) -> c_int {
    add(id, key, -1)
}

/// Adds a number to the value of a key.
fn add(id: u64, key: Text, number: i8) -> c_int {
    handle::with::<Cmap>(id, |handle| {
        let key = handle.own_key(name(key)?)?;
        handle.connection.execute(Request::Corosync(CorosyncRequest::KeyAdd { key, number }))
    })
}

#[unsafe(no_mangle)]
extern "C" fn cmap_iter_init(id: u64, prefix: Text, iterator: Out<u64>) -> c_int {
    handle::with::<Cmap>(id, |handle| {
        let prefix = handle.library.map.prefix(name_or_empty(prefix)?);
        let mut numbers = lock(&handle.library.numbers);
        let number = numbers.next();
        iterator.put(number)?;
        numbers.iterators.insert(number, Iterator { prefix, last: String::new() });
        Ok(())
    })
}

#[unsafe(no_mangle)]
extern "C" fn cmap_iter_next(
    id: u64,
    iterator: u64,
    key: Out<u8>,
    len: Out<usize>,
    kind: Out<c_int>,
) -> c_int {
    handle::with::<Cmap>(id, |handle| {
        key.require()?;
        let found = lock(&handle.library.numbers).iterators.get(&iterator).cloned();
        let Iterator { prefix, last: after } = found.ok_or(Error::BAD_HANDLE)?;
        let entry = handle.connection.next_key(prefix, after)?;
        let entry = entry.filter(|entry| handle.library.map.contains(&entry.key));
        let entry = entry.ok_or(Error::NO_SECTIONS)?;

        let text: Vec<u8> = entry.key.bytes().take(KEY_SIZE_MAX).chain([0]).collect();
        // SAFETY: the program has room for the longest key.
        unsafe { key.put_all(text.len(), &text) }?;
        len.put_if_wanted(usize::try_from(entry.size).unwrap_or(usize::MAX));
        kind.put_if_wanted(entry.kind.into());
        if let Some(found) = lock(&handle.library.numbers).iterators.get_mut(&iterator) {
            found.last = entry.key;
        }
        Ok(())
    })
}

#[unsafe(no_mangle)]
extern "C" fn cmap_iter_finalize(id: u64, iterator: u64) -> c_int {
    handle::with::<Cmap>(id, |handle| {
        let found = lock(&handle.library.numbers).iterators.remove(&iterator);
        found.map(drop).ok_or(Error::BAD_HANDLE)
    })
}

#[unsafe(no_mangle)]
extern "C" fn cmap_track_add(
    id: u64,
    key: Text,
    changes: i32,
    notify: Option<Notify>,
    context: *mut c_void,
    tracker: Out<u64>,
) -> c_int {
    handle::with::<Cmap>(id, |handle| {
        let notify = notify.ok_or(Error::INVALID_PARAM)?;
        if tracker.is_null() || changes & !TRACK_ALL != 0 {
            return Err(Error::INVALID_PARAM);
        }
        let changes = u8::try_from(changes).map_err(|_| Error::INVALID_PARAM)?;
        let key = name_or_empty(key)?;
        let (key, changes) = handle.library.map.tracked(key, changes)?;

        let track = {
            // Stored first: another thread may receive an event before the reply arrives here.
            let mut numbers = lock(&handle.library.numbers);
            let track = numbers.next();
            numbers.trackers.insert(track, Tracker { notify, context });
            track
        };
        let request = Request::Corosync(CorosyncRequest::KeyTrack { track, key, changes });
        if let Err(error) = handle.connection.execute(request) {
            lock(&handle.library.numbers).trackers.remove(&track);
            return Err(error);
        }
        tracker.put(track)
    })
}

#[unsafe(no_mangle)]
extern "C" fn cmap_track_delete(id: u64, tracker: u64) -> c_int {
    handle::with::<Cmap>(id, |handle| {
        let found = lock(&handle.library.numbers).trackers.remove(&tracker);
        found.ok_or(Error::BAD_HANDLE)?;
        handle.connection.execute(Request::Corosync(CorosyncRequest::KeyUntrack { track: tracker }))
    })
}
