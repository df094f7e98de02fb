//! Checks that the programs and libraries of a release are hardened, and that they do not name the
//! home directory of their builder.

use super::{flags, make_empty, text_of};
use crate::repository;
use anyhow::{Result, ensure};
use cman_e2e::command::run as run_command;
use std::{fs, path::Path};

/// The programs that contain the C code of AWS-LC. Rust code has no use for a stack protector or
/// for fortified functions, so the others show neither.
const WITH_C_CODE: [&str; 2] = ["cmand", "cman-witness"];

const ELF_MAGIC: &[u8] = b"\x7fELF";

/// Checks every program and library in a Debian package.
pub(super) fn check(deb: &Path) -> Result<()> {
    let tree = repository::target().join("dist-unpacked");
    make_empty(&tree)?;
    run_command("dpkg-deb", &["--extract", text_of(deb)?, text_of(&tree)?])?;
    let cargo_home = flags::cargo_home()?;
    let private_paths = [text_of(&cargo_home)?, "/.rustup/"];

    let mut checked = 0;
    let mut faults = Vec::new();
    for file in run_command("find", &[text_of(&tree)?, "-type", "f"])?.lines() {
        let content = fs::read(file)?;
        if !content.starts_with(ELF_MAGIC) {
            continue;
        }
        checked += 1;

        let name = file.rsplit('/').next().unwrap_or(file);
        let options = ["--wide", "--program-headers", "--dynamic", "--dyn-syms", file];
        let shown = run_command("readelf", &options)?;
        for protection in missing_protections(&shown, WITH_C_CODE.contains(&name)) {
            faults.push(format!("{name} lacks {protection}"));
        }
        let text = String::from_utf8_lossy(&content);
        for path in private_paths.iter().filter(|&path| text.contains(path)) {
            faults.push(format!("{name} contains the path {path}"));
        }
    }
    fs::remove_dir_all(&tree)?;

    ensure!(checked > 0, "{} contains no programs", deb.display());
    ensure!(faults.is_empty(), "in {}:\n{}", deb.display(), faults.join("\n"));
    println!("all {checked} programs and libraries in {} are hardened", deb.display());
    Ok(())
}

/// The protections that a file lacks, judged by what `readelf` has shown of it.
fn missing_protections(shown: &str, has_c_code: bool) -> Vec<&'static str> {
    let stack = shown.lines().find(|line| line.contains("GNU_STACK"));
    let mut protections = vec![
        ("position-independent code", shown.contains("file type is DYN")),
        ("read-only relocations", shown.contains("GNU_RELRO")),
        ("immediate binding", shown.contains("BIND_NOW")),
        ("a stack that is not executable", stack.is_some_and(|line| !line.contains("RWE"))),
    ];
    if has_c_code {
        protections.push(("a stack protector", shown.contains("__stack_chk_fail")));
        // A fortified call of `memcpy`, for example, imports `__memcpy_chk`.
        protections.push(("fortified functions", shown.contains("_chk@")));
    }
    protections.into_iter().filter(|(_, is_present)| !is_present).map(|(name, _)| name).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const RUST_PROGRAM: &str = "\
        Elf file type is DYN (Position-Independent Executable file)\n\
        GNU_RELRO 0x1d0 0x1d0 0x1d0 0x030 0x030 R 0x1\n\
        GNU_STACK 0x000 0x000 0x000 0x000 0x000 RW 0\n\
        0x1e (FLAGS) BIND_NOW\n";

    #[test]
    fn only_c_code_needs_a_stack_protector_and_fortified_functions() {
        assert_eq!(missing_protections(RUST_PROGRAM, false), [""; 0]);
        let missing = missing_protections(RUST_PROGRAM, true);
        assert_eq!(missing, ["a stack protector", "fortified functions"]);

        let protected = format!("{RUST_PROGRAM}UND __stack_chk_fail@GLIBC_2.4\n");
        assert_eq!(missing_protections(&protected, true), ["fortified functions"]);
        let fortified = format!("{protected}UND __memcpy_chk@GLIBC_2.3.4\n");
        assert_eq!(missing_protections(&fortified, true), [""; 0]);
    }

    #[test]
    fn each_missing_protection_of_the_linker_is_named() {
        for (present, instead, missing) in [
            ("is DYN", "is EXEC", "position-independent code"),
            ("GNU_RELRO", "LOAD", "read-only relocations"),
            ("BIND_NOW", "", "immediate binding"),
            ("RW 0", "RWE 0", "a stack that is not executable"),
        ] {
            let shown = RUST_PROGRAM.replace(present, instead);
            assert_eq!(missing_protections(&shown, false), [missing]);
        }
    }
}
