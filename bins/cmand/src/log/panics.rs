//! Makes a panic in any thread abort the whole process, even in a build that unwinds. The other
//! nodes and systemd notice a dead daemon, but they would not notice a daemon that has lost a
//! thread.

use std::{panic, process, sync::OnceLock};

type PanicAction = dyn Fn() + Send + Sync;

static PANIC_ACTION: OnceLock<Box<PanicAction>> = OnceLock::new();

/// Makes a panic abort the process, after its message is printed and the action of [`on_panic`] has
/// run.
pub(crate) fn install_hook() {
    let default_hook = panic::take_hook();
    panic::set_hook(Box::new(move |info| {
        default_hook(info);
        if let Some(action) = PANIC_ACTION.get() {
            action();
        }
        process::abort();
    }));
}

/// Sets the action that the panicking thread runs before the process ends. Only the first call has
/// an effect.
pub(crate) fn on_panic(action: impl Fn() + Send + Sync + 'static) {
    let _not_the_first = PANIC_ACTION.set(Box::new(action));
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{env, fs, os::unix::process::ExitStatusExt, process::Command, thread};

    /// The test runs itself as a child process, which panics. This variable is set only in the
    /// child, and names the file that the panic action writes.
    const OUTPUT_FILE: &str = "CMAN_TEST_PANIC_MARK";

    #[test]
    fn panic_in_any_thread_ends_the_process_after_its_action() {
        if let Some(file) = env::var_os(OUTPUT_FILE) {
            let action = |text| {
                let file = file.clone();
                move || fs::write(&file, text).unwrap()
            };
            on_panic(action("first action"));
            on_panic(action("second action"));
            install_hook();
            let panics = thread::spawn(|| panic!("a bug"));
            let _never = panics.join();
            return;
        }

        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("mark");
        let name = "log::panics::tests::panic_in_any_thread_ends_the_process_after_its_action";
        let output = Command::new(env::current_exe().unwrap())
            .args(["--exact", name, "--nocapture"])
            .env(OUTPUT_FILE, &file)
            .output()
            .unwrap();

        let stderr = String::from_utf8_lossy(&output.stderr);
        assert_eq!(
            output.status.signal(),
            Some(rustix::process::Signal::ABORT.as_raw()),
            "{:?}: {stderr}",
            output.status
        );
        assert!(stderr.contains("a bug"), "{stderr}");
        assert_eq!(fs::read(&file).unwrap(), b"first action");
    }
}
