//! Compiles C programs, and runs them against the real daemons of a test cluster.
//!
//! The programs are the tests and examples of cman's C libraries. They are built with the libraries
//! and headers that `cargo xtask capi` produces. `CMAN_RUN_DIR` tells a program which daemon to
//! use.

use crate::{
    cluster::Cluster,
    command::run,
    lab::Lab,
    node::Node,
    poll::{self, Interval},
};
use anyhow::{Context, Result, bail, ensure};
use std::{
    env, fs,
    io::{BufRead, BufReader, Read, Write},
    path::{Path, PathBuf},
    process::{Child, Command, ExitStatus, Stdio},
    sync::{Mutex, PoisonError},
    time::Duration,
};

/// Caches the result of [`libraries`].
static FOUND: Mutex<Option<PathBuf>> = Mutex::new(None);

const COMPILER_FLAGS: &[&str] =
    &["-std=c99", "-D_DEFAULT_SOURCE", "-Wall", "-Wextra", "-pedantic", "-Werror", "-g", "-O1"];

/// How a program is checked for memory errors while it runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Watched {
    /// Not at all.
    No,
    /// Compiled with AddressSanitizer and the checks for undefined behaviour.
    Sanitized,
    /// Run by valgrind, which also checks the library.
    Valgrind,
}

/// Returns the directory with the libraries and headers. It is `CMAN_CAPI_DIR` if that is set.
/// Otherwise they are built from the workspace first.
pub fn libraries() -> Result<PathBuf> {
    let mut found = FOUND.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(libraries) = &*found {
        return Ok(libraries.clone());
    }

    let libraries = match env::var_os("CMAN_CAPI_DIR") {
        Some(directory) => PathBuf::from(directory),
        None => build()?,
    };
    ensure!(
        libraries.join("lib/libcman.so").is_file(),
        "there are no C libraries in {}: make them with `cargo xtask capi`",
        libraries.display()
    );
    *found = Some(libraries.clone());
    Ok(libraries)
}

/// Runs `cargo xtask capi`, whose last line of output names the directory.
fn build() -> Result<PathBuf> {
    let output = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()))
        .args(["xtask", "capi"])
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .output()
        .context("cannot run cargo; CMAN_CAPI_DIR names C libraries that exist")?;
    let printed = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "cannot make the C libraries: {printed}");
    let printed = String::from_utf8_lossy(&output.stdout);
    Ok(PathBuf::from(printed.lines().last().unwrap_or_default()))
}

/// A compiled program.
#[derive(Clone, Debug)]
pub struct Program {
    path: PathBuf,
    libraries: PathBuf,
    watched: Watched,
}

impl Program {
    /// Compiles `capi/libcman/SOURCE.c` into the directory of a cluster, and links it to
    /// `libcman.so`.
    pub fn compile(cluster: &Cluster, source: &str, watched: Watched) -> Result<Self> {
        Self::compile_for(cluster, source, watched, "libcman.so")
    }

    /// Like [`Self::compile`], but links to `library`, which is another file name of libcman.
    pub fn compile_for(
        cluster: &Cluster,
        source: &str,
        watched: Watched,
        library: &str,
    ) -> Result<Self> {
        let directory = cluster.lab().directory();
        Self::compile_with(directory, &format!("libcman/{source}"), watched, &[library])
    }

    /// Compiles `capi/libcorosync/SOURCE.c` with the libraries of the corosync interface.
    pub fn compile_corosync(cluster: &Cluster, source: &str, watched: Watched) -> Result<Self> {
        let libraries = ["cpg", "quorum", "votequorum", "cmap", "cfg", "sam", "corosync_common"];
        let libraries = libraries.map(|name| format!("lib{name}.so"));
        let libraries = libraries.each_ref().map(String::as_str);
        let directory = cluster.lab().directory();
        Self::compile_with(directory, &format!("libcorosync/{source}"), watched, &libraries)
    }

    /// Compiles `ticker`, which sends messages all the time and measures the longest gap between
    /// those that it receives. It needs no cman cluster, so it can run against corosync.
    pub fn compile_ticker(lab: &Lab) -> Result<Self> {
        Self::compile_with(lab.directory(), "libcorosync/tests/ticker", Watched::No, &["libcpg.so"])
    }

    /// Compiles the programs of [`crate::overload`].
    pub fn compile_overload(lab: &Lab) -> Result<Self> {
        Self::compile_with(
            lab.directory(),
            "../benches/peer/cpg_overload",
            Watched::No,
            &["libcpg.so"],
        )
    }

    /// Compiles `capi/SOURCE.c` into `directory`, and links it to the libraries in `linked`.
    fn compile_with(
        directory: &Path,
        source: &str,
        watched: Watched,
        linked: &[&str],
    ) -> Result<Self> {
        let libraries = libraries()?;
        let repository = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        let source = repository.join("capi").join(format!("{source}.c"));
        let name = source.file_stem().and_then(|name| name.to_str()).context("no name")?;
        let first = linked.first().context("no library")?;
        let path = directory.join(format!("{name}-{watched:?}-{first}"));
        if path.exists() {
            // This test has compiled it before.
            return Ok(Self { path, libraries, watched });
        }

        let source = source.display().to_string();
        let output = path.display().to_string();
        let include = format!("-I{}", libraries.join("include").display());
        let search = format!("-L{}", libraries.join("lib").display());
        let mut arguments = COMPILER_FLAGS.to_vec();
        if watched == Watched::Sanitized {
            arguments.extend(["-fsanitize=address,undefined", "-fno-sanitize-recover=all"]);
        }
        arguments.extend([&include, &source, "-o", &output, &search, "-pthread"]);
        let linked: Vec<_> = linked.iter().map(|library| format!("-l:{library}")).collect();
        arguments.extend(linked.iter().map(String::as_str));

        run("cc", &arguments).context("a C program does not compile")?;
        Ok(Self { path, libraries, watched })
    }

    /// Returns the executable, so that it can be run against corosync.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns a command that runs the program as a client of the daemon of `node`.
    #[must_use]
    pub fn command(&self, node: &Node) -> Command {
        let mut command = match self.watched {
            Watched::No | Watched::Sanitized => Command::new(&self.path),
            Watched::Valgrind => {
                let mut command = Command::new("valgrind");
                command.args(["--quiet", "--error-exitcode=99", "--leak-check=full"]);
                command.arg(concat!(
                    "--suppressions=",
                    env!("CARGO_MANIFEST_DIR"),
                    "/valgrind.supp"
                ));
                command.args(["--track-fds=no", "--fair-sched=yes"]).arg(&self.path);
                command
            }
        };
        command.env("CMAN_RUN_DIR", node.run_dir());
        command.env("LD_LIBRARY_PATH", self.libraries.join("lib"));
        command
    }

    /// Runs the program as a client of `node`, expects it to succeed, and returns its output.
    pub fn succeeds(&self, node: &Node, arguments: &[&str], bound: Duration) -> Result<String> {
        self.start(node, arguments)?.finish(bound)
    }

    /// Starts the program as a client of `node`.
    pub fn start(&self, node: &Node, arguments: &[&str]) -> Result<Running> {
        let mut command = self.command(node);
        command.args(arguments);
        self.start_command(command, node.number())
    }

    /// Starts the program through a `command` that the caller has prepared. `node` only appears in
    /// messages and file names.
    pub fn start_command(&self, mut command: Command, node: usize) -> Result<Running> {
        let name = self.path.file_name().unwrap_or_default().to_string_lossy();
        let arguments = command.get_args().map(|argument| argument.to_string_lossy());
        let arguments = arguments.collect::<Vec<_>>().join(" ");
        let description = format!("`{name} {arguments}` at node {node}");

        let stderr_file = self.path.with_extension(format!("{node}.{}", unique_number()));
        let child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(fs::File::create(&stderr_file)?)
            .spawn()
            .with_context(|| format!("cannot run {description}"))?;
        Ok(Running { description, child, stderr_file })
    }
}

/// Returns a number that no other call in this process gets.
fn unique_number() -> usize {
    static NEXT: std::sync::atomic::AtomicUsize = std::sync::atomic::AtomicUsize::new(0);
    NEXT.fetch_add(1, std::sync::atomic::Ordering::Relaxed)
}

/// A running program. It is killed when this is dropped.
#[derive(Debug)]
pub struct Running {
    description: String,
    child: Child,
    stderr_file: PathBuf,
}

impl Running {
    /// Returns its process id.
    #[must_use]
    pub fn pid(&self) -> Option<rustix::process::Pid> {
        rustix::process::Pid::from_raw(self.child.id().cast_signed())
    }

    /// Writes `text` to its stdin.
    pub fn type_in(&mut self, text: &str) -> Result<()> {
        let stdin = self.child.stdin.as_mut().context("nothing can be typed any more")?;
        stdin
            .write_all(text.as_bytes())
            .with_context(|| format!("{} does not read", self.description))
    }

    /// Waits for a line that starts with `beginning`, and returns it. There is no timeout here,
    /// apart from that of the test runner.
    pub fn wait_for(&mut self, beginning: &str) -> Result<String> {
        match self.lines_up_to(|line| line.starts_with(beginning)) {
            Ok(mut lines) => Ok(lines.pop().unwrap_or_default()),
            Err(error) => bail!("{} never printed {beginning:?}: {error:#}", self.description),
        }
    }

    /// Reads lines until `is_last` accepts one, and returns them all, including that one.
    pub fn lines_up_to(&mut self, is_last: impl Fn(&str) -> bool) -> Result<Vec<String>> {
        let stdout = self.child.stdout.as_mut().context("nothing more is printed")?;
        // A larger buffer would read ahead, and later calls would miss those lines.
        let mut reader = BufReader::with_capacity(1, stdout);
        let mut lines = Vec::new();
        loop {
            let mut line = String::new();
            if reader.read_line(&mut line)? == 0 {
                bail!("{} ended after {lines:?}: {}", self.description, self.stderr());
            }
            lines.push(line);
            if lines.last().is_some_and(|line| is_last(line)) {
                return Ok(lines);
            }
        }
    }

    /// Closes its stdin, and waits until it has exited.
    fn wait(&mut self, bound: Duration) -> Result<ExitStatus> {
        drop(self.child.stdin.take());
        let exit =
            poll::until_some(bound, Interval::fixed_ms(10), || Ok(self.child.try_wait()?))?;
        exit.with_context(|| format!("{} does not end: {}", self.description, self.stderr()))
    }

    /// Closes its stdin, and expects it to succeed without any output on stderr. Returns the rest
    /// of its stdout.
    pub fn finish(mut self, bound: Duration) -> Result<String> {
        let status = self.wait(bound)?;
        ensure!(status.success(), "{} failed, {status}: {}", self.description, self.stderr());

        let mut printed = String::new();
        if let Some(stdout) = &mut self.child.stdout {
            stdout.read_to_string(&mut printed)?;
        }

        let stderr = self.stderr();
        ensure!(stderr.is_empty(), "{} complains: {stderr}", self.description);
        Ok(printed)
    }

    fn stderr(&self) -> String {
        fs::read_to_string(&self.stderr_file).unwrap_or_default()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // It may have ended already.
        let _ended = self.child.kill();
        let _ended = self.child.wait();
    }
}
