//! Looks up the ids of users and groups in the name service of the system.

use std::{
    ffi::{CString, c_char, c_int},
    mem::MaybeUninit,
    ptr,
};

/// The buffer for one entry. It is large, because the entry of a group names all its members.
const ENTRY_BYTES_MAX: usize = 1 << 20;

/// `getpwnam_r` or `getgrnam_r`.
type LookUp<T> =
    unsafe extern "C" fn(*const c_char, *mut T, *mut c_char, usize, *mut *mut T) -> c_int;

/// The id of the user with this name, if the system finds one. This may wait for the network.
#[must_use]
pub fn user_id(name: &str) -> Option<u32> {
    find(name, libc::getpwnam_r, |user| user.pw_uid)
}

/// The id of the group with this name, if the system finds one. This may wait for the network.
#[must_use]
pub fn group_id(name: &str) -> Option<u32> {
    find(name, libc::getgrnam_r, |group| group.gr_gid)
}

fn find<T>(name: &str, look_up: LookUp<T>, id: fn(&T) -> u32) -> Option<u32> {
    let name = CString::new(name).ok()?;
    let mut texts: Vec<c_char> = vec![0; ENTRY_BYTES_MAX];
    let mut entry = MaybeUninit::uninit();
    let mut found = ptr::null_mut();

    // SAFETY: only the C library can ask the name service. The name ends with a zero, and the
    // function writes only to `entry`, to `found`, and within the given length of `texts`.
    let status = unsafe {
        look_up(name.as_ptr(), entry.as_mut_ptr(), texts.as_mut_ptr(), texts.len(), &raw mut found)
    };
    if status != 0 || found.is_null() {
        return None;
    }
    // SAFETY: the function has filled `entry`, because it has reported a result.
    Some(id(unsafe { entry.assume_init_ref() }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_existing_names_have_ids() {
        assert_eq!((user_id("root"), group_id("root")), (Some(0), Some(0)));
        for name in ["no such name", "", "root\0"] {
            assert_eq!((user_id(name), group_id(name)), (None, None), "{name:?}");
        }
    }
}
