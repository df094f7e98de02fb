//! Whether programs run that must not run without quorum.

use std::{fs, path::Path};

/// The lockspaces of the kernel, which file systems and shared volumes use.
const LOCKSPACES: &str = "/sys/kernel/dlm";
/// The kernel keeps only so many bytes of the name of a process.
const NAME_MAX: usize = 15;

/// Whether the kernel has a lockspace, the directory `marks` has a file, or a process has one of
/// these names. If that cannot be found out, some may run.
pub(crate) fn run(names: &[String], marks: &Path) -> bool {
    has_entry(Path::new(LOCKSPACES)) || has_entry(marks) || has_process(Path::new("/proc"), names)
}

fn has_entry(directory: &Path) -> bool {
    fs::read_dir(directory).is_ok_and(|mut entries| entries.next().is_some())
}

fn has_process(proc: &Path, names: &[String]) -> bool {
    let Ok(entries) = fs::read_dir(proc) else { return true };
    let is_wanted = |found: &str| {
        let short = |name: &String| name.bytes().take(NAME_MAX).eq(found.trim_end().bytes());
        names.iter().any(short)
    };
    let mut processes = entries.flatten().map(|entry| entry.path().join("comm"));
    processes.any(|path| fs::read_to_string(path).is_ok_and(|found| is_wanted(&found)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn processes_are_found_by_name() {
        let proc = tempfile::tempdir().unwrap();
        let process = proc.path().join("7");
        fs::create_dir(&process).unwrap();
        fs::write(process.join("comm"), "a_very_long_nam\n").unwrap();
        let has = |name: &str| has_process(proc.path(), &["other".into(), name.into()]);
        assert!(has("a_very_long_name_indeed") && !has("a_very_long"));
        assert!(has_entry(proc.path()) && !has_entry(&proc.path().join("none")));
        assert!(has_process(Path::new("/nowhere"), &[]), "unknown");
    }
}
