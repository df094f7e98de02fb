//! Reads files of the repository that serve as seeds for the fuzzer. Most are *samples*: examples
//! of what each release has stored, in `testing/releases/RELEASE/`.

use std::{
    fs,
    path::{Path, PathBuf},
};

/// The contents of the files in a directory of the repository, in the order of their names.
pub(crate) fn in_directory(directory: &str) -> Vec<Vec<u8>> {
    paths_in(directory).iter().filter_map(|path| fs::read(path).ok()).collect()
}

/// The contents of the sample with this name, from each release that has one.
pub(crate) fn of_releases(name: &str) -> Vec<Vec<u8>> {
    let releases = paths_in("testing/releases");
    releases.iter().filter_map(|release| fs::read(release.join(name)).ok()).collect()
}

/// Converts texts into inputs.
pub(crate) fn texts(texts: &[&str]) -> Vec<Vec<u8>> {
    texts.iter().map(|text| text.as_bytes().to_vec()).collect()
}

fn paths_in(directory: &str) -> Vec<PathBuf> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let Ok(entries) = fs::read_dir(root.join(directory)) else { panic!("{directory} is missing") };
    let mut paths: Vec<_> = entries.flatten().map(|entry| entry.path()).collect();
    paths.sort();
    paths
}
