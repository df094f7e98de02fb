//! The flags that only this library uses. A test compares them with those in `include/libcman.h`,
//! as it does for [`cman_classic::constants`].

/// Flags of `cman_dispatch`.
pub(crate) mod dispatch {
    use std::ffi::c_int;

    pub(crate) const ALL: c_int = 1;
    pub(crate) const BLOCKING: c_int = 2;
    pub(crate) const IGNORE_DATA: c_int = 8;
    pub(crate) const IGNORE_EVENT: c_int = 16;
}
