//! Tests jobs of `cman run` in control groups.
//!
//! A *job* is a command that runs under a cluster-wide lock. All its processes must have ended
//! before the next holder of the lock starts, whatever happens to the three processes that watch
//! it:
//!
//! - `cman run` itself, which holds the lock;
//! - the *supervisor*, its child, which is the parent of the job;
//! - the *sentinel*, a shell that kills the job's control group when `cman run` has ended.
//!
//! Each test runs in every cgroup hierarchy in which the current user may create a group.

use super::{Background, exclusion::STUBBORN, formed, run, succeeds};
use anyhow::{Context, Result, ensure};
use cman_e2e::{
    attempt::expect_words, cluster::Cluster, command::system_command, timeout::TIMEOUT,
};
use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use std::{
    fs,
    os::unix::process::CommandExt,
    path::{Path, PathBuf},
    process::{self, Command},
};

/// The control group from which a test starts `cman run`. The job gets a group below it.
struct Caller {
    hierarchy: &'static str,
    group: PathBuf,
}

impl Caller {
    /// Creates a group below that of this process. Returns `None` if the hierarchy does not exist,
    /// or does not allow that.
    fn create(hierarchy: &'static str, cluster: &Cluster) -> Option<Self> {
        // In `/proc/self/cgroup`, the path of our own group follows this text.
        let key = if hierarchy.ends_with("systemd") { ":name=systemd:/" } else { "0::/" };
        let listed = fs::read_to_string("/proc/self/cgroup").ok()?;
        let own =
            Path::new(hierarchy).join(listed.lines().find_map(|line| line.split_once(key))?.1);

        let group = own.join(cluster.lab().directory().file_name()?);
        let is_created = own.join("cgroup.procs").exists() && fs::create_dir(&group).is_ok();
        is_created.then(|| Self { hierarchy, group })
    }

    /// Returns a command for `cman run` on node 1 in this group. It sees only this hierarchy,
    /// mounted at `/sys/fs/cgroup`.
    fn run(&self, cluster: &Cluster, script: &str) -> Result<Command> {
        // The arguments are the hierarchy ($0), the group, the `cman` program and the script.
        let enter = r#"echo $$ > "$1/cgroup.procs"; mount --bind "$0" /sys/fs/cgroup
            exec "$2" run job -- sh -c "$3""#;
        let node = cluster.node(1)?;
        let mut command = system_command("unshare");
        command.args(["--mount", "sh", "-ec", enter, self.hierarchy]).arg(&self.group);
        command.arg(node.program("cman")).arg(script).env("CMAN_RUN_DIR", node.run_dir());
        command.current_dir(cluster.lab().directory()).process_group(0);
        Ok(command)
    }

    /// Returns the processes of this group, without those of the job, in two lists. The first has
    /// those that a search for the name `cman` finds, and the second the others, which are
    /// sentinels.
    fn processes(&self) -> Result<(Vec<Pid>, Vec<Pid>)> {
        let is_cman = |pid: &Pid| {
            let directory = Path::new("/proc").join(pid.as_raw_pid().to_string());
            fs::read_to_string(directory.join("cmdline")).is_ok_and(|line| line.contains("cman"))
                || directory.join("exe").read_link().is_ok_and(|path| path.ends_with("cman"))
        };
        let listed = fs::read_to_string(self.group.join("cgroup.procs"))?;
        Ok(listed.lines().filter_map(|pid| Pid::from_raw(pid.parse().ok()?)).partition(is_cman))
    }
}

impl Drop for Caller {
    fn drop(&mut self) {
        let _removed_before = fs::remove_dir(&self.group);
    }
}

/// Runs a test in each hierarchy, and checks that it leaves neither a process nor a group behind.
fn in_each_hierarchy(test: impl Fn(&Cluster, &Caller) -> Result<()>) -> Result<()> {
    let cluster = formed(1)?;
    for hierarchy in ["/sys/fs/cgroup", "/sys/fs/cgroup/unified", "/sys/fs/cgroup/systemd"] {
        let Some(caller) = Caller::create(hierarchy, &cluster) else {
            eprintln!("left out: this user can create no control group in {hierarchy}");
            continue;
        };
        test(&cluster, &caller).context(hierarchy)?;
        let is_empty = |_: &Cluster| Ok(fs::remove_dir(&caller.group).is_ok());
        cluster.wait_until("nothing is left", TIMEOUT, is_empty).context(hierarchy)?;
    }
    Ok(())
}

/// Starts a job that resists being ended, and whose processes share a lock on the file `witness`.
/// Then causes the fault. When the next holder gets the cluster's lock, the job's file lock must be
/// free, which proves that all its processes have ended.
fn expect_job_ends_after(
    fault: impl Fn(&Cluster, &Caller, &Background) -> Result<()>,
) -> Result<()> {
    in_each_hierarchy(|cluster, caller| {
        // The job can see this test's process only if it has not fallen back to a PID namespace.
        let script = format!("kill -0 {} || exit; {STUBBORN}", process::id());
        let holder = Background::start(cluster, caller.run(cluster, &script)?)?;
        holder.wait_for(cluster, "started")?;

        fault(cluster, caller, &holder)?;
        succeeds(&mut run(cluster, 1, "job", "flock --nonblock witness true")?).map(drop)
    })
}

fn signal_all(processes: &[Pid], signal: Signal) -> Result<()> {
    processes.iter().try_for_each(|pid| Ok(kill_process(*pid, signal)?))
}

/// Kills `cman run` and its supervisor, so that neither can react to the end of the other.
fn kill_cman(caller: &Caller, holder: &Background) -> Result<()> {
    let found = caller.processes()?.0;
    ensure!(found.len() == 2, "a search finds {found:?}");
    holder.signal(Signal::STOP)?;
    kill_process(holder.supervisor()?, Signal::KILL)?;
    holder.signal(Signal::KILL)
}

#[test]
fn the_job_runs_below_the_group_of_its_caller_without_a_pid_namespace() -> Result<()> {
    in_each_hierarchy(|cluster, caller| {
        // A group that an earlier job has left behind must be cleaned up too.
        fs::create_dir_all(caller.group.join("cman-job-7-1/inner"))?;

        let script = "readlink /proc/$$/ns/pid; cat /proc/$$/cgroup";
        let below = format!("{}/cman-job-", caller.group.strip_prefix(caller.hierarchy)?.display());
        let namespace = fs::read_link("/proc/self/ns/pid")?.display().to_string();
        expect_words(&succeeds(&mut caller.run(cluster, script)?)?, &[&namespace, &below])
    })
}

#[test]
fn the_job_ends_if_every_process_named_cman_is_killed() -> Result<()> {
    expect_job_ends_after(|_, caller, holder| kill_cman(caller, holder))
}

#[test]
fn the_job_ends_if_all_its_watchers_are_frozen() -> Result<()> {
    expect_job_ends_after(|_, caller, _| {
        let (cman, sentinel) = caller.processes()?;
        signal_all(&[cman, sentinel].concat(), Signal::STOP)
    })
}

#[test]
fn the_job_ends_if_the_process_group_is_killed() -> Result<()> {
    expect_job_ends_after(|_, _, holder| {
        Ok(kill_process_group(Pid::from_child(&holder.child), Signal::KILL)?)
    })
}

#[test]
fn the_job_ends_if_the_supervisor_is_killed() -> Result<()> {
    expect_job_ends_after(|_, _, holder| Ok(kill_process(holder.supervisor()?, Signal::KILL)?))
}

#[test]
fn a_killed_sentinel_is_replaced() -> Result<()> {
    expect_job_ends_after(|cluster, caller, holder| {
        let first = caller.processes()?.1;
        signal_all(&first, Signal::KILL)?;
        let is_replaced = |_: &Cluster| Ok(caller.processes()?.1.iter().any(|pid| first != [*pid]));
        cluster.wait_until("a new sentinel runs", TIMEOUT, is_replaced)?;

        Ok(kill_process_group(Pid::from_child(&holder.child), Signal::KILL)?)
    })
}

#[test]
fn processes_that_have_left_the_group_end_too() -> Result<()> {
    expect_job_ends_after(|_, caller, holder| {
        // Move the processes of the job out of its group, and then kill `cman run`.
        let mut entries = fs::read_dir(&caller.group)?.flatten().map(|entry| entry.path());
        let job = entries.find(|path| path.is_dir()).context("the job has no group")?;
        for pid in fs::read_to_string(job.join("cgroup.procs"))?.lines() {
            fs::write(caller.group.join("cgroup.procs"), pid)?;
        }
        holder.signal(Signal::KILL)
    })
}
