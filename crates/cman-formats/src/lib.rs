//! Parsers for the files, and the output of other programs, that cman's tools have to read.
//!
//! They are in a library, and open no file themselves, so that the fuzzer can call them.
//!
//! | module | input |
//! |---|---|
//! | [`backup`] | the file that `cman backup` writes |
//! | [`credentials`] | the access keys of a storage bucket, as cloud providers hand them out |
//! | [`fence_options`] | the `options_file` of a fence device |
//! | [`reservations`] | what `sg_persist` and `mpathpersist` print about a disk |

#![forbid(unsafe_code)]

pub mod backup;
pub mod credentials;
pub mod fence_options;
pub mod reservations;
