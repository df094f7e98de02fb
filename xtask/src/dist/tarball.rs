//! Makes the tarball, for distributions that use neither Debian packages nor RPMs. It contains the
//! directory tree of the package's files, and a script that installs them.

use super::{Format, Job, files, layout::Layout, source, text_of, write};
use anyhow::Result;
use cman_e2e::command::run as run_command;
use std::path::PathBuf;

pub(super) fn make(job: &Job<'_>) -> Result<PathBuf> {
    let architecture = job.programs.toolchain.architecture();
    let name = format!("cmand-{}-{architecture}", job.version);
    let top = job.work.join(&name);
    // The loader of every distribution searches `/usr/lib`.
    let layout = Layout { format: Format::Tar, lib: "lib".to_owned() };
    files::fill(&top.join("files"), &layout, job.programs)?;
    write(&top.join("install"), source("packaging/tarball/install")?, 0o755)?;

    let package = job.output.join(format!("{name}.tar.gz"));
    let gzip = format!("--use-compress-program=gzip --no-name -{}", job.compression);
    let time = format!("--mtime=@{}", job.time);
    let reproducible = ["--owner=0", "--group=0", "--numeric-owner", "--sort=name", &time];
    let paths = ["--file", text_of(&package)?, "--directory", text_of(&job.work)?, &name];
    run_command(
        "tar",
        &[&["--create", "--format=gnu", &gzip][..], &reproducible, &paths].concat(),
    )?;
    Ok(package)
}
