//! Finds the descendants of a process, and makes sure that they end when it does.
//!
//! The reliable method is a PID namespace: when its first process ends, the kernel kills all
//! others. Without the permission for that, the descendants are found through `/proc`.

use crate::{process_stat::ProcessStat, signal_queue, signals};
use rustix::process::{Pid, Signal, getpid, kill_process, set_parent_process_death_signal, setsid};
use std::{ffi::CStr, fs, io, os::unix::process::CommandExt, process::Command, ptr};

/// Makes the next child of this thread the first process of a new PID namespace. When that child
/// ends, the kernel kills all its descendants. This thread can start no thread from now on.
///
/// # Errors
/// The process lacks `CAP_SYS_ADMIN`.
pub fn enclose_next_child() -> io::Result<()> {
    unshare(libc::CLONE_NEWPID)
}

/// Gives this process a `/proc` that shows its own PID namespace. Other mounts still pass in both
/// directions where they are shared, which they are under systemd.
///
/// # Errors
/// The process may not mount.
pub fn mount_own_proc() -> io::Result<()> {
    unshare(libc::CLONE_NEWNS)?;
    // Otherwise the new mount would also hide the `/proc` of the machine.
    mount_on_proc(c"none", libc::MS_REC | libc::MS_SLAVE)?;
    mount_on_proc(c"proc", libc::MS_NOSUID | libc::MS_NODEV | libc::MS_NOEXEC)
}

fn unshare(flags: libc::c_int) -> io::Result<()> {
    // SAFETY: needed because no safe wrapper exists. These flags do not affect memory.
    checked(unsafe { libc::unshare(flags) })
}

fn mount_on_proc(kind: &CStr, flags: libc::c_ulong) -> io::Result<()> {
    let (kind, target) = (kind.as_ptr(), c"/proc".as_ptr());
    // SAFETY: needed because no safe wrapper is compiled in. The strings outlive the call.
    checked(unsafe { libc::mount(kind, target, kind, flags, ptr::null()) })
}

fn checked(result: libc::c_int) -> io::Result<()> {
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// Resets `SIGCHLD` to its default. If the parent left it ignored, the kernel would discard the
/// exit statuses of this process's children.
pub fn keep_exit_statuses() {
    // SAFETY: needed because no safe wrapper exists. No handler is installed.
    unsafe { libc::signal(libc::SIGCHLD, libc::SIG_DFL) };
}

/// Prepares a command so that it starts without blocked signals, ignores Ctrl-Z, and is killed when
/// this thread ends.
pub fn supervise(command: &mut Command) -> &mut Command {
    let prepare = || {
        // SAFETY: needed because no safe wrapper exists. No handler is installed.
        unsafe { libc::signal(libc::SIGTSTP, libc::SIG_IGN) };
        signal_queue::unblock_all();
        Ok(set_parent_process_death_signal(Some(Signal::KILL))?)
    };
    // SAFETY: needed to act between fork and exec. The closure only makes system calls.
    unsafe { command.pre_exec(prepare) }
}

/// Prepares a command so that it outlives this thread. It gets a session of its own, and ignores
/// requests to end. It receives `SIGCONT` when this thread ends, in case it has been stopped.
pub fn detach(command: &mut Command) -> &mut Command {
    let prepare = || {
        setsid()?;
        signals::ignore_requests_to_end();
        Ok(set_parent_process_death_signal(Some(Signal::CONT))?)
    };
    // SAFETY: needed to act between fork and exec. The closure only makes system calls.
    unsafe { command.pre_exec(prepare) }
}

/// Sends a signal to all descendants. In process 1 of a namespace, one system call reaches all
/// other processes. Elsewhere they are listed first, which misses those that start in the meantime.
pub fn signal_descendants(signal: Signal) {
    if getpid().is_init() {
        // SAFETY: needed because no safe wrapper takes -1. It only fails if no process is left.
        unsafe { libc::kill(-1, signal.as_raw()) };
        return;
    }
    // All are listed first, because the children of a process that ends get another parent.
    for process in descendants(getpid()) {
        let _ended_or_of_another_user = kill_process(process, signal);
    }
}

/// The descendants of a process, parents first.
#[must_use]
pub fn descendants(ancestor: Pid) -> Vec<Pid> {
    let mut found = children_of(ancestor);
    let mut examined = 0;
    while let Some(&parent) = found.get(examined) {
        found.extend(children_of(parent));
        examined += 1;
    }
    found
}

/// The name of a process, without its arguments; `None` if it has ended.
#[must_use]
pub fn name_of(process: Pid) -> Option<String> {
    let stat = ProcessStat::read(process.as_raw_pid())?;
    (!stat.is_zombie).then_some(stat.name)
}

/// Checks that [`signal_descendants`] can find the descendants.
///
/// # Errors
/// This is not process 1, and the kernel does not list children.
pub fn require_descendants_visible() -> io::Result<()> {
    let is_visible = getpid().is_init() || fs::exists("/proc/thread-self/children")?;
    if is_visible { Ok(()) } else { Err(io::Error::other("the kernel lacks PROC_CHILDREN")) }
}

fn children_of(parent: Pid) -> Vec<Pid> {
    let threads = fs::read_dir(format!("/proc/{}/task", parent.as_raw_pid()));
    let threads = threads.into_iter().flatten().flatten();
    let lists =
        threads.filter_map(|thread| fs::read_to_string(thread.path().join("children")).ok());
    let numbers = lists.collect::<Vec<_>>().join(" ");
    numbers.split_whitespace().filter_map(|number| Pid::from_raw(number.parse().ok()?)).collect()
}
