//! Runs shell scripts that misbehave as the programs of an operator may.

use super::*;
use crate::{process_stat::ProcessStat, waker::Waker};
use rustix::process::kill_process;
use std::time::Instant;

/// No test should reach this limit.
const LONG: Duration = Duration::from_secs(60);
const SHORT: Duration = Duration::from_millis(100);
const OUTPUT: Capture = Capture::Output(100);

fn shell(script: &str) -> Command {
    let mut shell = Command::new("sh");
    shell.args(["-c", script]).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    shell
}

fn printed_pid(output: &Output) -> Pid {
    Pid::from_raw(String::from_utf8_lossy(&output.bytes).trim().parse().unwrap()).unwrap()
}

fn is_alive(pid: Pid) -> bool {
    ProcessStat::read(pid.as_raw_pid()).is_some_and(|stat| !stat.has_ended())
}

fn wait_until(mut condition: impl FnMut() -> bool) {
    let start = Instant::now();
    while !condition() {
        assert!(start.elapsed() < LONG, "the condition has not come true");
        thread::sleep(Duration::from_millis(10));
    }
}

#[test]
fn the_status_and_the_chosen_streams_are_returned() {
    for (capture, expected) in [
        (Capture::Nothing, ""),
        (Capture::Output(100), "in"),
        (Capture::Errors(100), "error\n"),
        (Capture::Both(100), "inerror\n"),
    ] {
        let mut command = shell("cat; echo error >&2; exit 3");
        command.stdin(input_file("in").unwrap());

        let finished = run(&mut command, Group::Own, capture, LONG).unwrap();

        assert_eq!(finished.status.unwrap().code(), Some(3));
        assert_eq!(finished.output.bytes, expected.as_bytes(), "{capture:?}");
        assert!(!finished.output.is_cut);
    }
}

#[test]
fn a_timeout_kills_the_whole_group() {
    for group in [Group::Own, Group::Tied] {
        let mut command = shell("trap '' TERM; sleep 600 & echo $!; wait");

        // On a busy machine, the script may need more than the short limit to start its child.
        let limits = [SHORT, 20 * SHORT, LONG].into_iter();
        let mut runs = limits.map(|limit| run(&mut command, group, OUTPUT, limit).unwrap());
        let finished = runs.find(|finished| !finished.output.bytes.is_empty()).unwrap();

        assert_eq!(finished.status, None);
        wait_until(|| !is_alive(printed_pid(&finished.output)));
    }
}

#[test]
fn a_timeout_in_the_group_of_the_caller_kills_only_the_program() {
    let start = Instant::now();
    let finished = run(&mut shell("exec sleep 600"), Group::Callers, OUTPUT, SHORT).unwrap();
    assert!(finished.status.is_none() && start.elapsed() < LONG);
}

#[test]
fn output_beyond_the_limit_is_dropped_without_blocking_the_program() {
    for (bytes, is_cut) in [(100, false), (101, true), (1_000_000, true)] {
        let mut command = shell(&format!("head -c {bytes} /dev/zero"));

        let finished = run(&mut command, Group::Own, OUTPUT, LONG).unwrap();

        assert!(finished.status.unwrap().success());
        assert_eq!((finished.output.bytes.len(), finished.output.is_cut), (100, is_cut));
    }
}

#[test]
fn a_program_that_prints_without_end_times_out() {
    let finished = run(&mut shell("yes"), Group::Own, OUTPUT, SHORT).unwrap();
    assert!(finished.status.is_none() && finished.output.bytes.len() <= 100);
}

#[test]
fn a_process_that_keeps_the_pipe_open_is_neither_awaited_nor_killed() {
    for group in [Group::Callers, Group::Own, Group::Tied] {
        let start = Instant::now();

        let finished = run(&mut shell("sleep 600 & echo $!"), group, OUTPUT, LONG).unwrap();

        assert!(finished.status.unwrap().success() && start.elapsed() < LONG);
        let left_behind = printed_pid(&finished.output);
        assert!(is_alive(left_behind), "{group:?}");
        kill_process(left_behind, Signal::KILL).unwrap();
    }
}

#[test]
fn the_pipe_is_handed_out_while_a_process_can_write_to_it() {
    let mut running = Running::start(&mut shell("sleep 600 &"), Group::Own, OUTPUT).unwrap();
    assert_eq!(running.wait(LONG, None).unwrap(), Waited::Exited);
    assert!(running.pipe.is_some());

    running.signal(Signal::KILL);

    wait_until(|| running.wait(Duration::ZERO, None).is_ok() && running.pipe.is_none());
    assert!(running.take_open_pipe().is_none());
}

#[test]
fn a_cancelled_program_runs_on_until_it_is_dropped() {
    let cancel = Waker::new().unwrap();
    let mut running = Running::start(&mut shell("exec sleep 600"), Group::Own, OUTPUT).unwrap();
    let pid = running.pid();

    cancel.wake();
    assert_eq!(running.wait(LONG, Some(cancel.as_fd())).unwrap(), Waited::Cancelled);
    assert!(is_alive(pid));

    drop(running);
    // Not even a zombie remains.
    wait_until(|| ProcessStat::read(pid.as_raw_pid()).is_none());
}

#[test]
fn an_exit_counts_even_if_the_wait_is_cancelled() {
    let cancel = Waker::new().unwrap();
    let mut running = Running::start(&mut shell("exit 0"), Group::Own, OUTPUT).unwrap();
    running.wait(LONG, None).unwrap();

    cancel.wake();

    assert_eq!(running.wait(LONG, Some(cancel.as_fd())).unwrap(), Waited::Exited);
}

#[test]
fn a_tied_group_is_killed_when_the_caller_dies() {
    let mut running = Running::start(&mut shell("exec sleep 600"), Group::Tied, OUTPUT).unwrap();

    // The death of the caller closes this pipe.
    let StartedGroup::Tied { leader } = &mut running.group else { panic!("there is no leader") };
    leader.stdin = None;

    assert_eq!(running.wait(LONG, None).unwrap(), Waited::Exited);
}

#[test]
fn an_output_file_refuses_a_flood() {
    let file = OutputFile::new().unwrap();
    let mut command = shell("yes");
    command.stdout(file.stream().unwrap());

    let finished = run(&mut command, Group::Own, Capture::Nothing, LONG).unwrap();

    assert!(!finished.status.unwrap().success());
    let output = file.read(4).unwrap();
    assert_eq!((output.bytes.as_slice(), output.is_cut), (&b"y\ny\n"[..], true));
}
