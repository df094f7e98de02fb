//! Makes the Debian package. The package's files are first put into a directory tree. The programs
//! of debhelper then add the metadata and the scripts from `packaging/debian`, and pack that tree.

use super::{Format, Job, files, install, layout::Layout, version, write};
use crate::{
    repository,
    runner::in_terminal,
    toolchain::{GLIBC, Toolchain},
};
use anyhow::Result;
use cman_e2e::command::system_command;
use std::path::PathBuf;

/// The files of `packaging/debian` that debhelper reads.
const CONTROL: &[&str] =
    &["control", "lintian-overrides", "preinst", "postinst", "prerm", "postrm"];

pub(super) fn make(job: &Job<'_>) -> Result<PathBuf> {
    let debian = job.work.join("debian");
    let toolchain = job.programs.toolchain;
    let (architecture, triplet) = toolchain.debian_architecture()?;
    let layout = Layout { format: Format::Deb, lib: format!("lib/{triplet}") };
    files::fill(&debian.join("cmand"), &layout, job.programs)?;
    for name in CONTROL {
        install(
            &repository::root().join("packaging/debian").join(name),
            &debian.join(name),
            0o644,
        )?;
    }
    write(&debian.join("changelog"), changelog(job.version)?, 0o644)?;

    let run = |helper: &str, arguments: &[&str]| {
        let mut command = system_command(helper);
        command.args(arguments).current_dir(&job.work);
        command.env("SOURCE_DATE_EPOCH", job.time);
        in_terminal(command.envs([("DH_QUIET", "1"), ("DEB_RULES_REQUIRES_ROOT", "no")]))
    };
    // The helper would rename the changelog, to which the other documents link.
    run("dh_installchangelogs", &["--exclude=CHANGELOG.md"])?;
    run("dh_lintian", &[])?;
    run("dh_compress", &["--exclude=.md"])?;
    // Other packages must not take cman for the provider of corosync's libraries.
    run("dh_makeshlibs", &["-VNone", "--exclude=usr/lib/cman"])?;

    // `dh_shlibdeps` would derive the dependencies from this machine's libraries, against which a
    // portable build is not linked.
    if toolchain == Toolchain::Host {
        run("dh_shlibdeps", &[])?;
    } else {
        let depends = format!("shlibs:Depends=libc6 (>= {GLIBC}), libgcc-s1 | libgcc1\n");
        write(&debian.join("cmand.substvars"), depends, 0o644)?;
    }

    run("dh_installdeb", &[])?;
    run("dh_gencontrol", &["--", &format!("-DArchitecture={architecture}")])?;
    run("dh_md5sums", &[])?;

    let destination = format!("--destdir={}", job.output.display());
    // Only the package for tests has level 1. It is installed on some 200 machines, and zstd
    // unpacks fastest.
    let kind = if job.compression == 1 { "-Zzstd" } else { "-Zxz" };
    run("dh_builddeb", &[&destination, "--", kind, &format!("-z{}", job.compression)])?;
    Ok(job.output.join(format!("cmand_{}_{architecture}.deb", job.version)))
}

/// Returns a minimal changelog, because debhelper takes the package's version from there.
fn changelog(version: &str) -> Result<String> {
    let maintainer = version::maintainer()?;
    let date = version::date("%a, %d %b %Y %T +0000")?;
    Ok(format!(
        "cmand ({version}) unstable; urgency=medium\n\n  * Built from the sources of cman.\n\n \
         -- {maintainer}  {date}\n"
    ))
}
