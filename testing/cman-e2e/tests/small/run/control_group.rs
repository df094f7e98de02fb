//! Jobs in control groups, in each hierarchy in which this user may create one.

use super::{Background, exclusion::STUBBORN, run, succeeds, with_locks};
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

/// The group in which a test calls `cman run`.
struct Caller {
    hierarchy: &'static str,
    group: PathBuf,
}

impl Caller {
    fn create(hierarchy: &'static str, cluster: &Cluster) -> Option<Self> {
        let key = if hierarchy.ends_with("systemd") { ":name=systemd:/" } else { "0::/" };
        let listed = fs::read_to_string("/proc/self/cgroup").ok()?;
        let own = Path::new(hierarchy).join(listed.lines().find_map(|it| it.split_once(key))?.1);
        let group = own.join(cluster.lab().directory().file_name()?);
        let is_created = own.join("cgroup.procs").exists() && fs::create_dir(&group).is_ok();
        is_created.then(|| Self { hierarchy, group })
    }

    /// `cman run` on node 1, as on a machine that has only this hierarchy.
    fn run(&self, cluster: &Cluster, script: &str) -> Result<Command> {
        let enter = r#"echo $$ > "$1/cgroup.procs"; mount --bind "$0" /sys/fs/cgroup
            exec "$2" run job -- sh -c "$3""#;
        let (node, mut command) = (cluster.node(1)?, system_command("unshare"));
        command.args(["--mount", "sh", "-ec", enter, self.hierarchy]).arg(&self.group);
        command.arg(node.program("cman")).arg(script).env("CMAN_RUN_DIR", node.run_dir());
        command.current_dir(cluster.lab().directory()).process_group(0);
        Ok(command)
    }

    /// Its processes outside of the job: those that a search for `cman` finds, and the others.
    fn processes(&self) -> Result<(Vec<Pid>, Vec<Pid>)> {
        let is_cman = |pid: &Pid| {
            let directory = Path::new("/proc").join(pid.as_raw_pid().to_string());
            fs::read_to_string(directory.join("cmdline")).is_ok_and(|it| it.contains("cman"))
                || directory.join("exe").read_link().is_ok_and(|it| it.ends_with("cman"))
        };
        let listed = fs::read_to_string(self.group.join("cgroup.procs"))?;
        Ok(listed.lines().filter_map(|it| Pid::from_raw(it.parse().ok()?)).partition(is_cman))
    }
}

impl Drop for Caller {
    fn drop(&mut self) {
        let _removed_before = fs::remove_dir(&self.group);
    }
}

/// Runs a test, and checks that it leaves neither a process nor a group.
fn in_each_hierarchy(test: impl Fn(&Cluster, &Caller) -> Result<()>) -> Result<()> {
    let cluster = with_locks(1)?;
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

/// After the fault, all processes of the job have ended before the next holder starts.
fn ends_in_time(fault: impl Fn(&Cluster, &Caller, &Background) -> Result<()>) -> Result<()> {
    in_each_hierarchy(|cluster, caller| {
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

/// Kills both processes so that neither can react to the end of the other one.
fn kill_cman(caller: &Caller, holder: &Background) -> Result<()> {
    let found = caller.processes()?.0;
    ensure!(found.len() == 2, "a search finds {found:?}");
    holder.signal(Signal::STOP)?;
    kill_process(holder.supervisor()?, Signal::KILL)?;
    holder.signal(Signal::KILL)
}

#[test]
fn the_job_sees_the_machine_from_below_the_group_of_its_caller() -> Result<()> {
    in_each_hierarchy(|cluster, caller| {
        // An earlier job has left this.
        fs::create_dir_all(caller.group.join("cman-job-7-1/inner"))?;
        let script = "readlink /proc/$$/ns/pid; cat /proc/$$/cgroup";
        let below = format!("{}/cman-job-", caller.group.strip_prefix(caller.hierarchy)?.display());
        let namespace = fs::read_link("/proc/self/ns/pid")?.display().to_string();
        expect_words(&succeeds(&mut caller.run(cluster, script)?)?, &[&namespace, &below])
    })
}

#[test]
fn all_that_is_named_cman_is_killed() -> Result<()> {
    ends_in_time(|_, caller, holder| kill_cman(caller, holder))
}

#[test]
fn all_but_the_job_is_frozen() -> Result<()> {
    ends_in_time(|_, caller, _| {
        let (cman, sentinel) = caller.processes()?;
        signal_all(&[cman, sentinel].concat(), Signal::STOP)
    })
}

#[test]
fn the_process_group_is_killed() -> Result<()> {
    ends_in_time(|_, _, it| Ok(kill_process_group(Pid::from_child(&it.child), Signal::KILL)?))
}

#[test]
fn the_supervisor_is_killed() -> Result<()> {
    ends_in_time(|_, _, holder| Ok(kill_process(holder.supervisor()?, Signal::KILL)?))
}

#[test]
fn a_killed_sentinel_is_replaced() -> Result<()> {
    ends_in_time(|cluster, caller, holder| {
        let first = caller.processes()?.1;
        signal_all(&first, Signal::KILL)?;
        let is_replaced = |_: &Cluster| Ok(caller.processes()?.1.iter().any(|it| first != [*it]));
        cluster.wait_until("a new sentinel runs", TIMEOUT, is_replaced)?;
        Ok(kill_process_group(Pid::from_child(&holder.child), Signal::KILL)?)
    })
}

#[test]
fn processes_that_have_left_the_group_end_too() -> Result<()> {
    ends_in_time(|_, caller, holder| {
        let mut entries = fs::read_dir(&caller.group)?.flatten().map(|it| it.path());
        let job = entries.find(|it| it.is_dir()).context("the job has no group")?;
        for pid in fs::read_to_string(job.join("cgroup.procs"))?.lines() {
            fs::write(caller.group.join("cgroup.procs"), pid)?;
        }
        holder.signal(Signal::KILL)
    })
}
