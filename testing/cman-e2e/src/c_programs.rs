//! C programs with real daemons: the tests and examples of the C libraries.
//!
//! They are compiled with the libraries and headers of `cargo xtask capi`, and find the daemon of a
//! node by its run directory.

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

/// Where the libraries are, once found.
static FOUND: Mutex<Option<PathBuf>> = Mutex::new(None);

/// How every program is compiled: strictly, in the C of its time.
const STRICT: &[&str] =
    &["-std=c99", "-D_DEFAULT_SOURCE", "-Wall", "-Wextra", "-pedantic", "-Werror", "-g", "-O1"];

/// How a program is watched while it runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Watched {
    /// Not at all.
    No,
    /// Compiled with AddressSanitizer and the checks for undefined behaviour.
    Sanitized,
    /// Run by valgrind, which also checks the library.
    Valgrind,
}

/// The libraries and headers: from the directory `CMAN_CAPI_DIR`, or from the workspace, which is
/// built first.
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
    /// Compiles `capi/libcman/SOURCE.c` into the directory of a cluster.
    pub fn compile(cluster: &Cluster, source: &str, watched: Watched) -> Result<Self> {
        Self::compile_for(cluster, source, watched, "libcman.so")
    }

    /// The same for another one of the library's names.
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

    /// Compiles a program that sends and receives messages all the time, in the lab of others.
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
        let (source, to) = (source.display().to_string(), path.display().to_string());
        let include = format!("-I{}", libraries.join("include").display());
        let search = format!("-L{}", libraries.join("lib").display());
        let mut arguments = STRICT.to_vec();
        if watched == Watched::Sanitized {
            arguments.extend(["-fsanitize=address,undefined", "-fno-sanitize-recover=all"]);
        }
        arguments.extend([&include, &source, "-o", &to, &search, "-pthread"]);
        let linked: Vec<_> = linked.iter().map(|library| format!("-l:{library}")).collect();
        arguments.extend(linked.iter().map(String::as_str));
        run("cc", &arguments).context("a C program does not compile")?;
        Ok(Self { path, libraries, watched })
    }

    /// The compiled file, for daemons of others.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// A command that runs it at the daemon of a node.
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

    /// Runs it with the daemon of a node. It must succeed. Returns its output.
    pub fn succeeds(&self, node: &Node, arguments: &[&str], bound: Duration) -> Result<String> {
        self.start(node, arguments)?.finish(bound)
    }

    /// Starts it at the daemon of a node.
    pub fn start(&self, node: &Node, arguments: &[&str]) -> Result<Running> {
        let mut command = self.command(node);
        command.args(arguments);
        self.start_command(command, node.number())
    }

    /// Starts it with a command that contains its path, at any daemon of a node.
    pub fn start_command(&self, mut command: Command, node: usize) -> Result<Running> {
        let name = self.path.file_name().unwrap_or_default().to_string_lossy();
        let arguments = command.get_args().map(|argument| argument.to_string_lossy());
        let arguments = arguments.collect::<Vec<_>>().join(" ");
        let what = format!("`{name} {arguments}` at node {node}");
        let errors = self.path.with_extension(format!("{node}.{}", unique()));
        let child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(fs::File::create(&errors)?)
            .spawn()
            .with_context(|| format!("cannot run {what}"))?;
        Ok(Running { what, child, errors })
    }
}

/// A number that no other call in this process gets.
fn unique() -> usize {
    static NEXT: std::sync::atomic::AtomicUsize = std::sync::atomic::AtomicUsize::new(0);
    NEXT.fetch_add(1, std::sync::atomic::Ordering::Relaxed)
}

/// A program that runs; killed when this is dropped.
#[derive(Debug)]
pub struct Running {
    what: String,
    child: Child,
    errors: PathBuf,
}

impl Running {
    /// Its process id.
    #[must_use]
    pub fn pid(&self) -> Option<rustix::process::Pid> {
        rustix::process::Pid::from_raw(self.child.id().cast_signed())
    }

    /// Types something.
    pub fn type_in(&mut self, text: &str) -> Result<()> {
        let stdin = self.child.stdin.as_mut().context("nothing can be typed any more")?;
        stdin.write_all(text.as_bytes()).with_context(|| format!("{} does not read", self.what))
    }

    /// Waits for a line that begins with these words. The test runner ends a program that never
    /// prints it.
    pub fn wait_for(&mut self, beginning: &str) -> Result<String> {
        let mut lines = self.lines_up_to(|line| line.starts_with(beginning));
        lines.as_mut().map(|lines| lines.pop().unwrap_or_default()).map_err(|error| {
            anyhow::anyhow!("{} never printed {beginning:?}: {error:#}", self.what)
        })
    }

    /// Waits for a line and returns all lines up to it.
    pub fn lines_up_to(&mut self, last: impl Fn(&str) -> bool) -> Result<Vec<String>> {
        let stdout = self.child.stdout.as_mut().context("nothing more is printed")?;
        // No line is read ahead of the one that is waited for.
        let mut unread = BufReader::with_capacity(1, stdout);
        let mut lines = Vec::new();
        loop {
            let mut line = String::new();
            if unread.read_line(&mut line)? == 0 {
                bail!("{} ended after {lines:?}: {}", self.what, self.complaint());
            }
            lines.push(line);
            if lines.last().is_some_and(|line| last(line)) {
                return Ok(lines);
            }
        }
    }

    /// Waits until it has ended, well or not.
    fn wait(&mut self, bound: Duration) -> Result<ExitStatus> {
        drop(self.child.stdin.take());
        let exit =
            poll::until_some(bound, Interval::fixed_ms(10), || Ok(self.child.try_wait()?))?;
        exit.with_context(|| format!("{} does not end: {}", self.what, self.complaint()))
    }

    /// Waits until it has succeeded, and returns the rest of its output.
    pub fn finish(mut self, bound: Duration) -> Result<String> {
        let status = self.wait(bound)?;
        ensure!(status.success(), "{} failed, {status}: {}", self.what, self.complaint());
        let mut printed = String::new();
        if let Some(stdout) = &mut self.child.stdout {
            stdout.read_to_string(&mut printed)?;
        }
        let complaint = self.complaint();
        ensure!(complaint.is_empty(), "{} complains: {complaint}", self.what);
        Ok(printed)
    }

    fn complaint(&self) -> String {
        fs::read_to_string(&self.errors).unwrap_or_default()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // It may have ended already.
        let _ended = self.child.kill();
        let _ended = self.child.wait();
    }
}
