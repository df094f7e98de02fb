//! What the handles of all corosync libraries have in common.
//!
//! `libcpg`, `libquorum` and the others each have the same functions to finalize a handle, get its
//! descriptor, dispatch its events, and keep a pointer of the program. They are implemented here
//! once.

use crate::{
    connection::{Connection, Received},
    error::{Result, run},
    handle_table::Table,
    pointer::Out,
};
use cman_client::ipc::Message;
use std::{
    ffi::{c_int, c_void},
    sync::atomic::{AtomicBool, AtomicPtr, Ordering},
};

/// What differs between the handles of the libraries.
pub(crate) trait Library: Sized + 'static {
    /// The handles of the process.
    fn table() -> &'static Table<Handle<Self>>;

    /// Receives the next event.
    fn receive(&self, connection: &Connection) -> Result<Received> {
        connection.receive()
    }

    /// Passes an event to its callback. `id` is the handle as the program knows it.
    fn deliver(&self, id: u64, message: Message);

    /// Ends what belongs to a handle, before its connections close.
    fn end(_handle: &Handle<Self>, _id: u64) -> Result<()> {
        Ok(())
    }
}

/// An open handle: its connection, and the part `L` that is specific to its library.
#[derive(Debug)]
pub(crate) struct Handle<L> {
    pub(crate) connection: Connection,
    pub(crate) library: L,
    context: AtomicPtr<c_void>,
    is_finalized: AtomicBool,
}

impl<L> Handle<L> {
    pub(crate) const fn new(connection: Connection, library: L, context: *mut c_void) -> Self {
        Self {
            connection,
            library,
            context: AtomicPtr::new(context),
            is_finalized: AtomicBool::new(false),
        }
    }

    /// The private data of the program.
    pub(crate) fn context(&self) -> *mut c_void {
        self.context.load(Ordering::Acquire)
    }

    pub(crate) fn set_context(&self, context: *mut c_void) {
        self.context.store(context, Ordering::Release);
    }

    pub(crate) fn is_finalized(&self) -> bool {
        self.is_finalized.load(Ordering::Acquire)
    }
}

/// Runs a function with the handle of the program. Returns the result for C.
pub(crate) fn with<L: Library>(id: u64, what: impl FnOnce(&Handle<L>) -> Result<()>) -> c_int {
    run(|| what(&*L::table().find(id)?))
}

/// Opens a handle.
pub(crate) fn initialize<L: Library>(
    id: Out<u64>,
    open: impl FnOnce() -> Result<Handle<L>>,
) -> c_int {
    run(|| {
        id.require()?;
        id.put(L::table().add(open()?))
    })
}

/// Finalizes a handle. Calls that are in progress, in this thread or another, end soon.
pub(crate) fn finalize<L: Library>(id: u64) -> c_int {
    with::<L>(id, |handle| {
        let ended = L::end(handle, id);
        L::table().remove(id)?;
        handle.is_finalized.store(true, Ordering::Release);
        handle.connection.close();
        ended
    })
}

/// Exports the functions that are the same in each library, under the names of one library.
macro_rules! export_common_functions {
    (
        $library:ty: $finalize:ident, $fd_get:ident, $dispatch:ident
        $(, $context_get:ident, $context_set:ident)?
    ) => {
        #[unsafe(no_mangle)]
        extern "C" fn $finalize(id: u64) -> c_int {
            handle::finalize::<$library>(id)
        }

        #[unsafe(no_mangle)]
        extern "C" fn $fd_get(id: u64, fd: Out<c_int>) -> c_int {
            handle::with::<$library>(id, |handle| fd.put(handle.connection.fd()))
        }

        #[unsafe(no_mangle)]
        extern "C-unwind" fn $dispatch(id: u64, flags: c_int) -> c_int {
            crate::dispatch::dispatch::<$library>(id, flags)
        }
        $(
            #[unsafe(no_mangle)]
            extern "C" fn $context_get(id: u64, context: Out<*mut c_void>) -> c_int {
                handle::with::<$library>(id, |handle| context.put(handle.context()))
            }

            #[unsafe(no_mangle)]
            extern "C" fn $context_set(id: u64, context: *mut c_void) -> c_int {
                handle::with::<$library>(id, |handle| {
                    handle.set_context(context);
                    Ok(())
                })
            }
        )?
    };
}
pub(crate) use export_common_functions;
