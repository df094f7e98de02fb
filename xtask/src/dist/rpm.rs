//! Makes the RPM. The package's files are first put into a directory tree, which `rpmbuild` then
//! packs as `packaging/rpm/cmand.spec` says.

use super::{Format, Job, files, layout::Layout, source, text_of, version, write};
use anyhow::Result;
use cman_e2e::command::run as run_command;
use std::{fs, path::PathBuf};

pub(super) fn make(job: &Job<'_>) -> Result<PathBuf> {
    let tree = job.work.join("tree");
    let spec = job.work.join("cmand.spec");
    let architecture = job.programs.toolchain.architecture();
    let layout = Layout { format: Format::Rpm, lib: "lib64".to_owned() };
    files::fill(&tree, &layout, job.programs)?;
    write(&spec, source("packaging/rpm/cmand.spec")?, 0o644)?;

    let definitions = [
        format!("_topdir {}", text_of(&job.work)?),
        format!("_binary_payload w{}.gzdio", job.compression),
        format!("cman_tree {}", text_of(&tree)?),
        format!("cman_version {}", job.version),
        format!("cman_date {}", version::date("%a %b %d %Y")?),
        format!("cman_maintainer {}", version::maintainer()?),
        format!("cman_license {}", job.programs.linked.licence()),
    ];
    let target = format!("{architecture}-linux");
    let time = format!("SOURCE_DATE_EPOCH={}", job.time);
    let mut arguments = vec![&time, "rpmbuild", "-bb", "--quiet", "--nodeps"];
    arguments.extend(["--target", &target, text_of(&spec)?]);
    arguments.extend(definitions.iter().flat_map(|definition| ["--define", definition]));
    run_command("env", &arguments)?;

    let name = format!("cmand-{}-1.{architecture}.rpm", job.version);
    let package = job.output.join(&name);
    fs::rename(job.work.join("RPMS").join(architecture).join(name), &package)?;
    Ok(package)
}
