//! `libcorosync_common`: the texts of corosync's error numbers, and the conversion of other errors
//! to them.

use crate::error::{Error, OK};
use rustix::io::Errno;
use std::ffi::{CStr, c_char, c_int};

/// The texts of the error numbers.
const TEXTS: &[(c_int, &CStr)] = &[
    (1, c"success"),
    (2, c"CS_ERR_LIBRARY"),
    (3, c"CS_ERR_VERSION"),
    (4, c"CS_ERR_INIT"),
    (5, c"CS_ERR_TIMEOUT"),
    (6, c"CS_ERR_TRY_AGAIN"),
    (7, c"CS_ERR_INVALID_PARAM"),
    (8, c"CS_ERR_NO_MEMORY"),
    (9, c"CS_ERR_BAD_HANDLE"),
    (10, c"CS_ERR_BUSY"),
    (11, c"CS_ERR_ACCESS"),
    (12, c"CS_ERR_NOT_EXIST"),
    (13, c"CS_ERR_NAME_TOO_LONG"),
    (14, c"CS_ERR_EXIST"),
    (15, c"CS_ERR_NO_SPACE"),
    (16, c"CS_ERR_INTERRUPT"),
    (17, c"CS_ERR_NAME_NOT_FOUND"),
    (18, c"CS_ERR_NO_RESOURCES"),
    (19, c"CS_ERR_NOT_SUPPORTED"),
    (20, c"CS_ERR_BAD_OPERATION"),
    (21, c"CS_ERR_FAILED_OPERATION"),
    (22, c"CS_ERR_MESSAGE_ERROR"),
    (23, c"CS_ERR_QUEUE_FULL"),
    (24, c"CS_ERR_QUEUE_NOT_AVAILABLE"),
    (25, c"CS_ERR_BAD_FLAGS"),
    (26, c"CS_ERR_TOO_BIG"),
    (27, c"CS_ERR_NO_SECTIONS"),
    (28, c"CS_ERR_CONTEXT_NOT_FOUND"),
    (30, c"CS_ERR_TOO_MANY_GROUPS"),
    (100, c"CS_ERR_SECURITY"),
];

/// The text of an error number. It is valid as long as the library is loaded.
#[unsafe(no_mangle)]
pub(crate) extern "C" fn cs_strerror(error: c_int) -> *const c_char {
    let known = TEXTS.iter().find(|(number, _)| *number == error);
    known.map_or(c"unknown error", |(_, text)| text).as_ptr()
}

/// The error number for the result of a function of libqb.
#[unsafe(no_mangle)]
pub(crate) extern "C" fn qb_to_cs_error(result: c_int) -> c_int {
    if result >= 0 {
        return OK;
    }
    let error = match Errno::from_raw_os_error(result.saturating_neg()) {
        Errno::BADF => Error::BAD_HANDLE,
        Errno::NOMEM => Error::NO_MEMORY,
        Errno::NOMSG | Errno::NOBUFS | Errno::TIMEDOUT | Errno::AGAIN => Error::TRY_AGAIN,
        Errno::BADE => Error::FAILED_OPERATION,
        Errno::TIME => Error::TIMEOUT,
        Errno::INVAL => Error::INVALID_PARAM,
        Errno::BUSY => Error::BUSY,
        Errno::ACCESS => Error::ACCESS,
        Errno::OVERFLOW => Error::NAME_TOO_LONG,
        Errno::EXIST => Error::EXIST,
        Errno::NOSPC => Error::NO_SPACE,
        Errno::INTR => Error::INTERRUPT,
        Errno::NOENT | Errno::NODEV => Error::NOT_EXIST,
        Errno::NOSYS | Errno::NOTSUP => Error::NOT_SUPPORTED,
        Errno::BADMSG => Error::MESSAGE_ERROR,
        Errno::MSGSIZE | Errno::TOOBIG => Error::TOO_BIG,
        _ => Error::LIBRARY,
    };
    error.0
}

/// The error number for the result of a function of corosync's table of handles.
#[unsafe(no_mangle)]
pub(crate) extern "C" fn hdb_error_to_cs(result: c_int) -> c_int {
    if result == 0 {
        return OK;
    }
    let error = match Errno::from_raw_os_error(result.saturating_neg()) {
        Errno::BADF => Error::BAD_HANDLE,
        Errno::NOMEM => Error::NO_MEMORY,
        Errno::MFILE => Error::NO_RESOURCES,
        Errno::ACCESS => Error::ACCESS,
        _ => Error::LIBRARY,
    };
    error.0
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(error: c_int) -> &'static str {
        // SAFETY: the function returns texts that live as long as the library.
        unsafe { CStr::from_ptr(cs_strerror(error)) }.to_str().unwrap()
    }

    #[test]
    fn each_error_has_its_text() {
        assert_eq!(
            (text(1), text(6), text(100)),
            ("success", "CS_ERR_TRY_AGAIN", "CS_ERR_SECURITY")
        );
        for unknown in [0, 29, 31, -1, c_int::MAX] {
            assert_eq!(text(unknown), "unknown error");
        }
    }

    #[test]
    fn errors_of_the_system_are_converted() {
        let qb = |error: Errno| qb_to_cs_error(-error.raw_os_error());
        assert_eq!((qb_to_cs_error(0), qb_to_cs_error(7), qb_to_cs_error(c_int::MIN)), (1, 1, 2));
        assert_eq!((qb(Errno::AGAIN), qb(Errno::NOTSUP), qb(Errno::CONNREFUSED)), (6, 19, 2));
        let hdb = |error: Errno| hdb_error_to_cs(-error.raw_os_error());
        assert_eq!((hdb_error_to_cs(0), hdb(Errno::BADF), hdb(Errno::MFILE)), (1, 9, 18));
    }
}
