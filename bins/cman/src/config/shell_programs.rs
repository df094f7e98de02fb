//! Finds the programs and scripts that a shell command runs as root, as far as its text shows.
//!
//! The result is used only for warnings, so it may be incomplete. Ordinary arguments are left out,
//! because a health check often examines files that belong to its service.

use std::{os::unix::fs::PermissionsExt, path::Path};

/// The *launchers*: words that are followed by the program or the script that they run. A version
/// at the end of a name is ignored.
const LAUNCHERS: &[&str] = &[
    "!", "{", "if", "then", "elif", "else", "while", "until", "do", ".", "source", "exec",
    "command", "env", "nice", "ionice", "chrt", "nohup", "setsid", "stdbuf", "timeout", "flock",
    "sudo", "sh", "bash", "dash", "ksh", "python", "perl", "ruby", "php", "node",
];
/// The characters that end a simple command.
const SEPARATORS: [char; 7] = ['\n', ';', '&', '|', '(', ')', '`'];
const EXECUTE_PERMISSIONS: u32 = 0o111;

/// The names or paths of the programs that `command` runs. After a `cd DIRECTORY`, `./NAME` is
/// resolved to that directory.
pub(super) fn programs_in(command: &str) -> Vec<String> {
    let mut programs = Vec::new();
    let mut directory = None;
    for simple_command in split_commands(command) {
        let words = shlex::split(simple_command).unwrap_or_default();
        if let [first, target] = &words[..]
            && first == "cd"
        {
            directory = Some(target.clone());
            continue;
        }

        for program in programs_of(&words) {
            match (&directory, program.strip_prefix("./")) {
                (Some(directory), Some(name)) => programs.push(format!("{directory}/{name}")),
                _ => programs.push(program),
            }
        }
    }
    programs
}

/// Splits a text at the separators that are not quoted. `$(...)` runs between double quotes too, so
/// parentheses count there as well.
fn split_commands(text: &str) -> Vec<&str> {
    let mut open_quote = None;
    let is_separator = |character: char| {
        match (open_quote, character) {
            (None, '"' | '\'') => open_quote = Some(character),
            (Some(quote), _) if quote == character => open_quote = None,
            _ => {}
        }
        match open_quote {
            None => SEPARATORS.contains(&character),
            Some('"') => matches!(character, '(' | ')'),
            Some(_) => false,
        }
    };
    text.split(is_separator).collect()
}

/// The launchers of a simple command, and the program that they run.
fn programs_of(words: &[String]) -> Vec<String> {
    let mut programs = Vec::new();
    for (index, word) in words.iter().enumerate() {
        let rest = &words[index + 1..];
        let is_after_sudo = programs.last().is_some_and(|last| last == "sudo");
        match word.as_str() {
            // These give up root.
            "su" | "runuser" | "setpriv" => break,
            "-u" if is_after_sudo => break,
            // As in `sh -c SCRIPT`, the next word is a command of its own.
            "-c" => {
                programs.extend(rest.first().into_iter().flat_map(|script| programs_in(script)));
                break;
            }
            _ if is_setting(word) => {}
            _ if is_launcher(word) => programs.push(word.clone()),
            // A launcher may have arguments of its own, as in `flock FILE PROGRAM`. So an
            // executable file further on is more likely to be its program than this word is.
            _ if !programs.is_empty()
                && !is_executable(word)
                && rest.iter().any(|later| is_executable(later)) => {}
            _ => {
                programs.push(word.clone());
                break;
            }
        }
    }
    programs
}

/// Whether a word before the program is an option, a number or the assignment of a variable.
fn is_setting(word: &str) -> bool {
    let begins_like_one = word.chars().next().is_none_or(|c| c == '-' || c.is_ascii_digit());
    begins_like_one || word.contains('=') && !word.starts_with('/')
}

fn is_launcher(word: &str) -> bool {
    let name = word.rsplit('/').next().unwrap_or(word);
    let without_version = name.trim_end_matches(|c: char| c.is_ascii_digit() || c == '.');
    LAUNCHERS.contains(&name) || LAUNCHERS.contains(&without_version)
}

fn is_executable(word: &str) -> bool {
    let Ok(metadata) = Path::new(word).metadata() else { return false };
    word.starts_with('/')
        && metadata.is_file()
        && metadata.permissions().mode() & EXECUTE_PERMISSIONS != 0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scripts_are_found_in_a_command_but_its_data_is_not() {
        for (command, expected) in [
            ("/a /data >>/log 2>&1", &["/a"][..]),
            ("test -e /data && '/a b' | /c", &["/a b", "/c"]),
            ("X=/data timeout 5 /bin/python3.11 -u /a /data", &["/bin/python3.11", "/a"]),
            ("if sh -c '/a /data'; then . /b; fi", &["/a", "/b"]),
            ("sh -c '/a; /b'", &["/a", "/b"]),
            ("test \"$(/a)\" = ok", &["/a"]),
            ("flock /data /bin/true", &["/bin/true"]),
            ("timeout -s KILL 5 /bin/true", &["/bin/true"]),
            ("sudo /a", &["/a"]),
            ("cd /opt && ./a", &["/opt/a"]),
            // These run `/a` as another user.
            ("runuser -u app /a", &[]),
            ("sudo -u app /a", &[]),
            ("su app -c \"true; /a\"", &[]),
        ] {
            let mut programs = programs_in(command);
            // Launchers such as `sh` are found too. Compare only the paths.
            programs.retain(|program| program.starts_with('/'));
            assert_eq!(programs, expected, "{command}");
        }
    }
}
