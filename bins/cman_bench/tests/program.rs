//! Exit codes and messages of the program.

use cman_client::{
    fake_daemon::FakeDaemon,
    ipc::{ErrorCode, ErrorReply, Message, Reply},
};
use std::{io, path::Path, process::Command};

/// The exit code, standard output and standard error.
fn run(run_dir: &Path, options: &str) -> io::Result<(Option<i32>, String, String)> {
    let mut command = Command::new(env!("CARGO_BIN_EXE_cman_bench"));
    command.arg("--run-dir").arg(run_dir).args(options.split_whitespace());
    let output = command.output()?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    Ok((output.status.code(), text(&output.stdout), text(&output.stderr)))
}

#[test]
fn wrong_usage_is_1_and_help_is_0() {
    let nowhere = Path::new("/nonexistent");
    for options in ["", "dance", "send --group g", "receive --group g --seconds 1e19"] {
        let (code, out, err) = run(nowhere, options).unwrap();
        assert_eq!((code, out.as_str()), (Some(1), ""), "{options}: {err}");
        assert!(err.contains("--help"), "{options}: {err}");
    }
    for options in ["--help", "--version", "send --help"] {
        let (code, out, err) = run(nowhere, options).unwrap();
        assert_eq!((code, err.as_str()), (Some(0), ""), "{options}");
        assert!(out.contains("cman_bench"), "{options}: {out}");
    }
}

#[test]
fn advice_for_a_refusal_has_its_own_line() {
    let dir = tempfile::tempdir().unwrap();
    let text = "it is in the group already".to_owned();
    let advice = "leave it first".to_owned();
    let refusal = Reply::Error(ErrorReply { code: ErrorCode::Exists, text, advice });
    let answer = move |_| vec![Message::Reply(refusal.clone())];
    let _daemon = FakeDaemon::start(dir.path(), answer).unwrap();

    let (code, out, err) = run(dir.path(), "receive --group g --count 1").unwrap();
    assert_eq!((code, out.as_str()), (Some(1), ""));
    assert_eq!(err, "cman_bench: it is in the group already\nleave it first\n");
}
