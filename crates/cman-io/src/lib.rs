//! Access to the Linux kernel for the daemon. No decisions are made here.
//!
//! In the daemon only this crate has `unsafe` code; each block states why it is needed and why it
//! is sound. This crate knows neither the protocol nor the meaning of a datagram.
//!
//! | module | content |
//! |---|---|
//! | `udp` | the UDP sockets of a node, for unicast and multicast |
//! | `interface` | network interfaces and their addresses |
//! | [`ethernet`] | sends raw Ethernet frames, for ARP |
//! | `netlink` | requests to the kernel about addresses, routes and sockets |
//! | `resolve` | resolves node names to addresses |
//! | [`clock`] | the boot-time clock as [`cman_types::Instant`], and the wall clock |
//! | [`waker`] | wakes a thread that waits in poll(2) |
//! | [`timer`] | a deadline for such a thread |
//! | [`kill_timer`] | a deadline at which the kernel kills the process |
//! | [`lock`] | a mutex for threads of different priority |
//! | [`sched`] | locked memory and real-time priority |
//! | [`lease_page`] | the quorum lease that clients read without asking the daemon |
//! | [`state_file`] | the state that survives a restart |
//! | [`memory_file`] | what a member remembers about fencing |
//! | [`disk_thread`] | writes the state file in the background |
//! | `direct_disk` | reads and writes a block device past the page cache |
//! | [`lock_file`] | lock files: one daemon for each directory |
//! | [`regular_file`] | reads files whose paths come from users |
//! | [`replace_file`] | replaces a file atomically |
//! | [`trusted_path`] | paths that another user may be able to change |
//! | [`shared_queue`] | a queue of bytes in memory that two processes share |
//! | [`passed_fds`] | passes a file descriptor to another process |
//! | [`peer_process`] | the process at the other end of a Unix socket |
//! | [`inherited_fds`] | file descriptors that the process inherited |
//! | [`signals`] | blocks signals for a moment, or ignores those that end programs |
//! | [`signal_queue`] | signals as a descriptor |
//! | [`systemd`] | notifications to the service manager |
//! | [`terminal`] | whether the process runs in the foreground of a terminal |
//! | [`child`] | runs a program with a time limit, and limits its output |
//! | [`process_stat`] | the name, state, parent and start time of a process |
//! | [`process_tree`] | ends all descendants of a process with it |
//! | [`control_group`] | lists and kills the processes of a control group |
//! | [`mount_namespace`] | unmounts a directory in the namespace of another process |
//! | [`virtual_machine`] | whether this machine is virtual |
//! | [`freeze`] | detects and thaws a frozen file system |
//! | [`watchdog`] | the device that resets the machine |
//! | [`replacement`] | the files that show whether another node has taken work over |
//! | `accounts` | the ids of users and groups |
//! | [`privileges`] | whether the process has more rights than its user |
#![warn(missing_docs)]
#![deny(
    unsafe_op_in_unsafe_fn,
    clippy::multiple_unsafe_ops_per_block,
    clippy::undocumented_unsafe_blocks
)]

#[cfg(feature = "network")]
pub mod accounts;
pub mod child;
pub mod clock;
pub mod control_group;
#[cfg(feature = "direct-disk")]
pub mod direct_disk;
pub mod disk_thread;
pub mod ethernet;
pub mod freeze;
pub mod inherited_fds;
#[cfg(feature = "network")]
pub mod interface;
pub mod kill_timer;
pub mod lease_page;
pub mod lock;
pub mod lock_file;
mod mapping;
pub mod memory_file;
pub mod mount_namespace;
#[cfg(feature = "netlink")]
pub mod netlink;
pub mod passed_fds;
pub mod peer_process;
pub mod privileges;
pub mod process_stat;
pub mod process_tree;
pub mod regular_file;
pub mod replace_file;
pub mod replacement;
#[cfg(feature = "network")]
pub mod resolve;
pub mod sched;
pub mod shared_queue;
pub mod signal_queue;
pub mod signals;
pub mod state_file;
pub mod systemd;
pub mod terminal;
pub mod timer;
pub mod trusted_path;
#[cfg(feature = "network")]
pub mod udp;
pub mod virtual_machine;
pub mod waker;
pub mod watchdog;
