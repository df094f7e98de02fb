//! Runs the C programs in `capi/libcman/tests`, which call each function of `libcman` with success
//! and with each documented error. The programs contain the assertions.
//!
//! There are three scenarios. `Watched` selects whether a scenario runs plainly, with sanitizers,
//! or under valgrind. `at_first` compiles a program, runs it on node 1 with the given arguments,
//! and expects it to succeed.

use super::*;

/// Runs the programs that need only one node.
fn alone(watched: Watched) -> Result<()> {
    let cluster = formed(1)?;
    for program in ["handles", "data", "device", "barriers", "threads"] {
        at_first(&cluster, watched, program, &[])?;
    }
    at_first(&cluster, watched, "locks", &[])
}

/// Runs the programs that need three nodes, one of which is killed halfway.
fn with_others(watched: Watched) -> Result<()> {
    let mut cluster = formed(3)?;
    // `queries` is told how many nodes are up, and the version of the configuration if it is not 1.
    at_first(&cluster, watched, "queries", &["3"])?;
    at_first(&cluster, watched, "events", &[])?;

    // The program makes the daemons load a new version of the configuration.
    let next = Conf { version: 2, ..Conf::new(3) };
    for node in cluster.nodes() {
        node.configure(&next)?;
    }
    at_first(&cluster, watched, "administration", &["reload"])?;

    cluster.kill_together(&[3])?;
    cluster.wait_formed(&[1, 2], Duration::from_secs(20))?;
    at_first(&cluster, watched, "queries", &["2", "2"])?;
    for topic in ["votes", "version", "fencing", "debugging", "killing", "dirt"] {
        at_first(&cluster, watched, "administration", &[topic])?;
    }
    Ok(())
}

/// Runs the programs that see their daemon end: at their own request, and finally by a crash.
fn endings(watched: Watched) -> Result<()> {
    let mut cluster = formed(1)?;
    // Each of these programs makes the daemon end, so it has to be started again.
    let cases: [(&str, &[&str]); 4] =
        [("shutdown", &[]), ("ending", &[]), ("ended", &["leave"]), ("ended", &["kill", "1"])];
    for (program, arguments) in cases {
        at_first(&cluster, watched, program, arguments)?;
        cluster.node_mut(1)?.wait_exit(Duration::from_secs(10))?;
        cluster.node_mut(1)?.start()?;
        cluster.wait_formed(&[1], Duration::from_secs(20))?;
    }

    let program = Program::compile(&cluster, "tests/ended", watched)?;
    let mut running = program.start(cluster.node(1)?, &["wait"])?;
    running.wait_for("ready")?;
    cluster.kill_together(&[1])?;
    running.finish(BOUND)?;
    Ok(())
}

#[test]
fn each_function_works_on_one_node() -> Result<()> {
    alone(Watched::No)
}

#[test]
fn each_function_works_with_other_nodes() -> Result<()> {
    with_others(Watched::No)
}

#[test]
fn each_function_knows_when_the_daemon_has_ended() -> Result<()> {
    endings(Watched::No)
}

#[test]
fn the_sanitizer_finds_nothing_alone() -> Result<()> {
    alone(Watched::Sanitized)
}

#[test]
fn the_sanitizer_finds_nothing_with_others() -> Result<()> {
    with_others(Watched::Sanitized)
}

#[test]
fn the_sanitizer_finds_nothing_at_the_end() -> Result<()> {
    endings(Watched::Sanitized)
}

#[test]
fn calls_in_any_order_return_a_documented_result() -> Result<()> {
    let cluster = formed(1)?;
    let program = Program::compile(&cluster, "tests/sequences", Watched::Sanitized)?;
    // The arguments are the first random seed and the number of seeds.
    program.succeeds(cluster.node(1)?, &["1", "100"], BOUND)?;
    Ok(())
}

#[test]
fn programs_run_with_both_versions_of_the_library() -> Result<()> {
    let cluster = formed(3)?;
    for library in ["libcman.so.2", "libcman.so.3"] {
        let program = Program::compile_for(&cluster, "tests/queries", Watched::No, library)?;
        program.succeeds(cluster.node(1)?, &["3"], BOUND)?;
    }
    Ok(())
}

/// Valgrind is slow, so `cargo xtask test --long` runs these. CI has the sanitizers.
mod long {
    use super::*;

    #[test]
    fn valgrind_finds_nothing_alone() -> Result<()> {
        alone(Watched::Valgrind)
    }

    #[test]
    fn valgrind_finds_nothing_with_others() -> Result<()> {
        with_others(Watched::Valgrind)
    }

    #[test]
    fn valgrind_finds_nothing_at_the_end() -> Result<()> {
        endings(Watched::Valgrind)
    }
}
