//! The table of cman's measurable requirements, which the program `measure` works through.
//!
//! Each row has a scenario with real daemons, which returns *figures*: measured numbers with their
//! limits. The descriptions are printed, and use these terms:
//!
//! - A *view* is an agreed list of members, and the *coordinator* is the node that proposed it.
//! - A *token* is the token timeout, after which a silent member counts as dead.
//! - A daemon is *stopped* or *asleep* while it is paused with SIGSTOP.
//! - The *repair buffer* keeps messages for members that have not received them yet.

use crate::{
    c_programs,
    cases::{
        Scale, failure, flood, foreign_nodes, formation, hold_back, idle, key_rotation, leave,
        links, lossy, one_bad_path, open_pages, partition, paths, permanent_fault, random_faults,
        restart, slow, soak, stalls,
    },
    corosync,
    figure::Figure,
};
use anyhow::{Result, anyhow};
use std::time::Duration;

/// A row of the table.
#[derive(Clone, Copy, Debug)]
pub struct Requirement {
    /// Its name on the command line.
    pub name: &'static str,
    /// The required behaviour.
    pub promise: &'static str,
    /// Measures it once.
    pub run: fn(&Scale) -> Result<Vec<Figure>>,
    /// Whether the row must have the machine to itself, usually because it measures times. Such
    /// rows run one at a time, and repeatedly. The others mostly count forbidden events, so they
    /// run once, in parallel.
    pub timed: bool,
}

/// All rows.
pub const REQUIREMENTS: [Requirement; 27] = [
    Requirement {
        name: "formation",
        promise: "3, 16, 32 daemons started together: one quorate view within 2, 4, 8 s, at most \
                  4 views on the way",
        run: formation_row,
        timed: true,
    },
    Requirement {
        name: "failure",
        promise: "dead machines: one new view within token + 300 ms (+ 500 ms for several), no \
                  quorum event where a majority stays; otherwise no quorum within a token; the \
                  same at 3 and 16 nodes",
        run: failure_row,
        timed: true,
    },
    Requirement {
        name: "daemon-killed",
        promise: "kill -9 of one daemon of 3, 8 and 16: one new view within 100 ms, no quorum \
                  event",
        run: daemon_killed_row,
        timed: true,
    },
    Requirement {
        name: "leave",
        promise: "clean leave: new view within 200 ms; expected votes lowered with `remove`",
        run: leave_row,
        timed: true,
    },
    Requirement {
        name: "restart",
        promise: "kill -9 and restart within 200 ms: back within 1 s",
        run: restart_row,
        timed: true,
    },
    Requirement {
        name: "idle",
        promise: "16 idle nodes, ordinary member: 6 datagrams/s, 16 MiB, 0.3 % of one core",
        run: |scale| idle::idle(scale, 16),
        timed: true,
    },
    Requirement {
        name: "open-pages",
        promise: "5 and 64 nodes, up to 1,000 events a second, three open web pages: they cost the \
                  daemon less than 1 % of one core, and show a change within a second",
        run: open_pages_row,
        timed: true,
    },
    Requirement {
        name: "partition",
        promise: "3 to 2 and heal, three times: the minority knows it first, one view within 3 s \
                  of healing",
        run: partition::three_to_two,
        timed: false,
    },
    Requirement {
        name: "cuts",
        promise: "paths cut one way and both ways for 60 s each: nothing changes",
        run: paths::cuts,
        timed: false,
    },
    Requirement {
        name: "loss",
        promise: "30 % loss on each path for 60 s: nothing changes",
        run: paths::loss,
        timed: false,
    },
    Requirement {
        name: "half",
        promise: "one of five cut from half of the others: nothing changes",
        run: paths::half_cut_off,
        timed: false,
    },
    Requirement {
        name: "chain",
        promise: "a chain of five: at most 4 views in the first minute, then 2 a minute",
        run: paths::chain,
        timed: false,
    },
    Requirement {
        name: "stalls",
        promise: "stopped for half a token: nothing; for 10 s: out once, back once, honest first",
        run: stalls_row,
        timed: false,
    },
    Requirement {
        name: "asleep",
        promise: "member or coordinator stopped for half a token while all send: no view change, \
                  messages flow within 100 ms of its waking, nothing lost",
        run: paused_row,
        timed: true,
    },
    Requirement {
        name: "held-back",
        promise: "20 MB/s; a member's daemon stopped for half a token, one for longer than the \
                  repair buffer lasts, one killed, a client stopped: others keep 80 % of their \
                  rate after a second, and their quorum; memory bounded, who falls behind goes \
                  alone and for that reason",
        run: held_back_row,
        timed: true,
    },
    Requirement {
        name: "lossy",
        promise: "one of five says 1 KiB: 60 % of the lossless rate at 1 % loss, 30 % at 5 %, \
                  something at 30 %; 64 B at 100 a second: p50 1.5 times as long at 1 %, p99 \
                  20 ms at 5 %",
        run: lossy::lossy,
        timed: true,
    },
    Requirement {
        name: "bad-path",
        promise: "all send; a path is cut one way for 60 s, between two members and to and from \
                  the coordinator: every message arrives everywhere, p99 at most 50 ms",
        run: one_bad_path::one_bad_path,
        timed: true,
    },
    Requirement {
        name: "links",
        promise: "five nodes with 2 and 3 links, all send; links are cut one after the other, cut \
                  one way, lossy, narrow, without address, down: no view change, no pause above \
                  500 ms; corosync with knet for comparison",
        run: links_row,
        timed: true,
    },
    Requirement {
        name: "key-rotation",
        promise: "five nodes, all send; 20 new keys, one while a member is disconnected, one while \
                  the coordinator dies: no message lost, no other change of the members",
        run: key_rotation::key_rotation,
        timed: false,
    },
    Requirement {
        name: "soak",
        promise: "all send while everything breaks for ten minutes: no message lost, doubled or \
                  invented, one order among those that stayed together",
        run: |scale| soak::soak(scale, 1, soak::LONG),
        timed: false,
    },
    Requirement {
        name: "permanent-fault",
        promise: "one node that keeps falling asleep or losing its network: at most 5 views in \
                  the first minute, then 2 a minute",
        run: permanent_fault_row,
        timed: false,
    },
    Requirement {
        name: "foreign-nodes",
        promise: "another name, another key, no encryption: nothing changes, counted, a log line \
                  in 10 s that says what it is",
        run: foreign_nodes::foreigners,
        timed: false,
    },
    Requirement {
        name: "nonsense",
        promise: "10,000 random datagrams to each node: nothing changes, counted, a log line in \
                  10 s that says what it is",
        run: foreign_nodes::nonsense,
        // It measures no time, but its load would disturb other rows.
        timed: true,
    },
    Requirement {
        name: "flood",
        promise: "100,000 foreign datagrams a second for 30 s at one node: nothing changes, no \
                  more memory, what one costs",
        run: |scale| flood::flood(scale, Duration::from_secs(30)),
        timed: true,
    },
    Requirement {
        name: "refusals",
        promise: "same id, not configured: refused, nothing changes",
        run: foreign_nodes::refusals,
        timed: false,
    },
    Requirement {
        name: "random-faults",
        promise: "faults of every kind at random for a minute, four times: no invariant broken, \
                  one cluster afterwards",
        run: random_faults_row,
        timed: false,
    },
    Requirement {
        name: "corosync",
        promise: "corosync with its defaults, knet aes256/sha256, beside ours",
        run: corosync_row,
        timed: true,
    },
];

fn formation_row(scale: &Scale) -> Result<Vec<Figure>> {
    let mut figures = Vec::new();
    for (nodes, limit_s) in [(3, 2.0), (16, 4.0), (32, 8.0)] {
        figures.extend(formation::together(scale, nodes, limit_s)?);
    }
    Ok(figures)
}

fn open_pages_row(scale: &Scale) -> Result<Vec<Figure>> {
    let mut figures = open_pages::open_pages(scale, 5)?;
    figures.extend(open_pages::open_pages(scale, 64)?);
    Ok(figures)
}

fn failure_row(scale: &Scale) -> Result<Vec<Figure>> {
    let mut figures = failure::kill_each(scale, 3, &failure::OF_THREE)?;
    figures.extend(failure::kill_each(scale, 16, &failure::ALL)?);
    Ok(figures)
}

fn daemon_killed_row(scale: &Scale) -> Result<Vec<Figure>> {
    let mut figures = Vec::new();
    for nodes in [3, 8, 16] {
        figures.extend(failure::kill_daemons(scale, nodes)?);
    }
    Ok(figures)
}

fn leave_row(scale: &Scale) -> Result<Vec<Figure>> {
    let mut figures = Vec::new();
    for remove in [false, true] {
        for coordinator in [false, true] {
            figures.extend(leave::leave(scale, 4, coordinator, remove)?);
        }
    }
    Ok(figures)
}

fn restart_row(scale: &Scale) -> Result<Vec<Figure>> {
    let mut figures = Vec::new();
    for coordinator in [false, true] {
        figures.extend(restart::at_once(scale, 3, coordinator)?);
    }
    Ok(figures)
}

fn stalls_row(scale: &Scale) -> Result<Vec<Figure>> {
    let mut figures = stalls::short(scale)?;
    for coordinator in [false, true] {
        figures.extend(stalls::long(scale, coordinator)?);
    }
    Ok(figures)
}

fn paused_row(scale: &Scale) -> Result<Vec<Figure>> {
    let mut figures = slow::member_stopped(scale)?;
    figures.extend(slow::coordinator_stopped(scale)?);
    Ok(figures)
}

fn held_back_row(scale: &Scale) -> Result<Vec<Figure>> {
    let mut figures = hold_back::member_stopped(scale, hold_back::FAST)?;
    figures.extend(hold_back::member_left_behind(scale, hold_back::FAST)?);
    figures.extend(hold_back::member_killed(scale)?);
    figures.extend(hold_back::client_stopped(scale, hold_back::FAST)?);
    Ok(figures)
}

fn links_row(scale: &Scale) -> Result<Vec<Figure>> {
    if corosync::is_installed() {
        // Build the C libraries now, so that the compiler does not disturb a measurement.
        c_programs::libraries()?;
    }
    let mut figures = Vec::new();
    for (count, passive) in [(2, false), (2, true), (3, true)] {
        figures.extend(links::links(scale, count, passive)?);
    }
    if corosync::is_installed() {
        figures.extend(links::with_corosync(scale)?);
    }
    Ok(figures)
}

fn permanent_fault_row(scale: &Scale) -> Result<Vec<Figure>> {
    const MINUTES: usize = 3;
    let pauses = |coordinator| permanent_fault::sleepy(scale, coordinator, MINUTES);
    let flaps = |coordinator| permanent_fault::flapping(scale, coordinator, MINUTES);

    // Each fault hits an ordinary member in one cluster, and the coordinator in another.
    in_parallel(&[&|| pauses(false), &|| pauses(true), &|| flaps(false), &|| flaps(true)])
}

/// Runs each measurement in a thread of its own, and returns the figures of all.
fn in_parallel(measures: &[&(dyn Fn() -> Result<Vec<Figure>> + Sync)]) -> Result<Vec<Figure>> {
    std::thread::scope(|scope| {
        let started: Vec<_> = measures.iter().map(|measure| scope.spawn(*measure)).collect();
        let mut figures = Vec::new();
        for thread in started {
            let measured = thread.join().unwrap_or_else(|_| Err(anyhow!("a measurement panicked")));
            figures.extend(measured?);
        }
        Ok(figures)
    })
}

/// Runs random faults with four different seeds.
fn random_faults_row(scale: &Scale) -> Result<Vec<Figure>> {
    in_parallel(&[
        &|| random_faults::run(scale, 11, scale.fault),
        &|| random_faults::run(scale, 12, scale.fault),
        &|| random_faults::run(scale, 13, scale.fault),
        &|| random_faults::run(scale, 14, scale.fault),
    ])
}

fn corosync_row(scale: &Scale) -> Result<Vec<Figure>> {
    let mut figures = corosync::measure(3, scale.idle)?;
    figures.extend(corosync::measure(16, scale.idle)?);
    Ok(figures)
}
