//! Checks a C library after it has been linked: which symbols it exports, which other libraries it
//! needs, and whether its headers compile.
//!
//! The symbols that a library should export are listed in its *map*, the version script for the
//! linker.

use super::Library;
use anyhow::{Context, Result, ensure};
use cman_e2e::command::run as run_command;
use std::{collections::BTreeSet, fs, path::Path};

/// The libraries that every machine has: the parts of glibc, and the dynamic loader.
const SYSTEM_LIBRARIES: &[&str] = &[
    "libc.so.6",
    "libdl.so.2",
    "libpthread.so.0",
    "librt.so.1",
    "ld-linux-x86-64.so.2",
    "ld-linux-aarch64.so.1",
];

/// The compiler options for each language standard in which the headers must compile.
const LANGUAGES: &[&[&str]] = &[
    &["-std=c89", "-xc"],
    &["-std=c99", "-xc"],
    &["-std=c17", "-xc"],
    &["-std=c++98", "-xc++"],
    &["-std=c++17", "-xc++"],
];

/// Checks that the library exports exactly the symbols in its map, and needs only glibc.
pub(super) fn library(library: &Library, target: &Path) -> Result<()> {
    let map = fs::read_to_string(library.map()).context("cannot read the map")?;
    let expected = names_in_map(&map);
    for soname in library.sonames() {
        let path = target.join("lib").join(&soname);
        let path = path.to_str().context("the target directory is not UTF-8")?;

        let exported = run_command("nm", &["--dynamic", "--defined-only", "--format=posix", path])?;
        let exported = exported_names(&exported);
        let missing: Vec<_> = expected.difference(&exported).collect();
        ensure!(missing.is_empty(), "{soname} does not export {missing:?}");
        let others: Vec<_> = exported.difference(&expected).collect();
        ensure!(others.is_empty(), "{soname} exports {others:?}, which its map does not name");

        let dynamic = run_command("readelf", &["--dynamic", "--wide", path])?;
        let needed = tagged(&dynamic, "(NEEDED)");
        let own = tagged(&dynamic, "(SONAME)");
        ensure!(own == [soname.as_str()], "{soname} calls itself {own:?}");
        let more: Vec<_> = needed.iter().filter(|name| !SYSTEM_LIBRARIES.contains(name)).collect();
        ensure!(more.is_empty(), "{soname} needs {more:?}");
    }
    Ok(())
}

/// Checks that the crate's `tests/layouts.c`, which includes its headers and tests the layouts of
/// their structs, compiles without a warning in all [`LANGUAGES`].
pub(super) fn headers(library: &Library, target: &Path) -> Result<()> {
    let test = library.directory().join("tests/layouts.c");
    let test = test.to_str().context("the path of the repository is not UTF-8")?;
    let include = format!("-I{}", target.join("include").display());
    for language in LANGUAGES {
        let strict = ["-Wall", "-Wextra", "-pedantic", "-Werror", "-fsyntax-only", &include];
        run_command("cc", &[*language, &strict, &[test]].concat())
            .with_context(|| format!("the header is not good {}", language.join(" ")))?;
    }
    Ok(())
}

/// Parses the output of `nm`, and returns the symbols without their `@VERSION`. Each version is
/// also listed as a symbol of type `A`, and those are left out.
fn exported_names(listed: &str) -> BTreeSet<String> {
    let name = |line: &str| {
        let (name, rest) = line.split_once(' ')?;
        (!rest.starts_with('A')).then(|| name.split('@').next().unwrap_or(name).to_owned())
    };
    listed.lines().filter_map(name).collect()
}

/// The names that a map exports, in all versions.
fn names_in_map(map: &str) -> BTreeSet<String> {
    let lists = map.split("global:").skip(1);
    let lists = lists.map(|rest| rest.split('}').next().unwrap_or_default());
    let lists = lists.map(|list| list.split("local:").next().unwrap_or_default());
    let names = lists.flat_map(|list| list.split(';').map(str::trim));
    names.filter(|name| !name.is_empty()).map(str::to_owned).collect()
}

/// Returns the values in square brackets from those lines of `readelf --dynamic` that have this
/// tag.
fn tagged<'a>(dynamic: &'a str, tag: &str) -> Vec<&'a str> {
    let lines = dynamic.lines().filter(|line| line.contains(tag));
    lines.filter_map(|line| line.split(['[', ']']).nth(1)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_names_of_a_map_are_those_between_global_and_local() {
        let map = "/* c */\n{\n  global:\n    a_b;\n    c;\n  local:\n    *;\n};\n\
                   V_2 {\n  global:\n    d;\n} V_1;\n";
        let names = ["a_b", "c", "d"].map(str::to_owned);
        assert_eq!(names_in_map(map), BTreeSet::from(names));
    }

    #[test]
    fn versions_are_no_part_of_a_name() {
        let listed = "V_1.0 A 0 0\nf@@V_1.0 T 10 0\ng T 20 0\n";
        assert_eq!(exported_names(listed), BTreeSet::from(["f".to_owned(), "g".to_owned()]));
    }

    #[test]
    fn tags_are_read() {
        let text = " 0x1 (NEEDED)  Shared library: [libc.so.6]\n 0xe (SONAME) name: [libx.so.1]\n";
        assert_eq!(tagged(text, "(NEEDED)"), ["libc.so.6"]);
        assert_eq!(tagged(text, "(SONAME)"), ["libx.so.1"]);
    }
}
