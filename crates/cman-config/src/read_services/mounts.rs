//! Reads the element `mount` of `cluster.conf`: a file system that a service mounts on the node
//! that runs it.
//!
//! Only the form of the values is checked here. Whether the device exists is checked on the nodes.

use super::steps::is_name;
use crate::{
    code::Code,
    diagnostic::Findings,
    steps::Mount,
    text::shown,
    value::{optional, required},
};
use roxmltree::{Attribute, Node};
use std::path::Path;

/// The longest value of each attribute, in bytes.
const VALUE_MAX: usize = 1024;

/// The tags of `fstab` for which udev has a directory `/dev/disk/by-TAG`.
const TAGS: [&str; 5] = ["LABEL", "UUID", "PARTLABEL", "PARTUUID", "ID"];

/// The directories that the node itself needs. A mount on one of them, or on a parent, would hide
/// their files, and unmounting it would kill the node's own programs.
const NEEDED: [&str; 18] = [
    "/bin",
    "/boot",
    "/dev",
    "/etc/cluster",
    "/etc/systemd",
    "/lib",
    "/proc",
    "/run/cman",
    "/run/systemd",
    "/sbin",
    "/sys",
    "/tmp",
    "/usr/bin",
    "/usr/lib",
    "/usr/sbin",
    "/var/lib/cman",
    "/var/log",
    "/var/run",
];

/// What is wrong with a value, and what to do.
type Problem = (&'static str, &'static str);

pub(super) fn read(element: Node<'_, '_>, findings: &mut Findings<'_>) -> Option<Mount> {
    let given = required(element, "device", "device=\"/dev/disk/by-label/...\"", findings);
    let device = checked(given, device, findings);
    let given = required(element, "directory", "directory=\"/srv/...\"", findings);
    let directory = checked(given, directory, findings);
    let file_system = checked(optional(element, "type", findings), file_system, findings);
    let options = checked(optional(element, "options", findings), options, findings);
    Some(Mount { device: device?, directory: directory?, file_system, options })
}

/// Validates and normalises an attribute with `check`, and reports its problem if it has one.
fn checked(
    given: Option<Attribute<'_, '_>>,
    check: fn(&str) -> Result<String, Problem>,
    findings: &mut Findings<'_>,
) -> Option<String> {
    let given = given?;
    let name = given.name();
    let value = given.value();
    let (message, help) = match check(value) {
        Ok(_) if value.len() > VALUE_MAX => (
            format!("`{name}` has {} bytes, expected at most {VALUE_MAX}", value.len()),
            "shorten it",
        ),
        Ok(value) => return Some(value),
        // The options are not repeated in the message, because they may contain a password.
        Err((problem, help)) if name == "options" => (format!("the options {problem}"), help),
        Err((problem, help)) => (format!("the {name} \"{}\" {problem}", shown(value)), help),
    };
    findings.report(Code::BadService, given.range_value(), message, help);
    None
}

impl Mount {
    /// Converts a tag such as `LABEL="my db"` into the path of the link that udev creates for it.
    /// The tag may be quoted as in `blkid` or `fstab`. The result is `None` for any other text.
    #[must_use]
    pub fn device_of_tag(text: &str) -> Option<String> {
        let (tag, value) = text.split_once('=')?;
        let tag = TAGS.iter().find(|known| known.eq_ignore_ascii_case(tag))?.to_lowercase();
        let unquoted = |quote: char| value.strip_prefix(quote)?.strip_suffix(quote);
        let value = Self::unescape(unquoted('"').or_else(|| unquoted('\'')).unwrap_or(value));

        let mut link = format!("/dev/disk/by-{tag}/");
        let mut characters = value.chars().peekable();
        while let Some(mut c) = characters.next() {
            // A backslash before `x` begins one of udev's own escapes, such as `\x20`, and is kept.
            // `blkid` puts a backslash before a blank, a quote or another backslash, and that one
            // is dropped.
            if c == '\\' && characters.peek() == Some(&'x') {
                link.push(c);
                continue;
            } else if c == '\\' {
                c = characters.next_if(|next| " \"\\".contains(*next)).unwrap_or(c);
            }

            // udev keeps the characters of this condition, and escapes all others in hexadecimal.
            if !c.is_ascii() || c.is_ascii_alphanumeric() || "#+-.:=@_".contains(c) {
                link.push(c);
            } else {
                link += &format!("\\x{:02x}", u32::from(c));
            }
        }
        Some(link)
    }

    /// Decodes the octal escapes of `fstab`, such as `\040` for a blank.
    #[must_use]
    pub fn unescape(text: &str) -> String {
        let mut pieces = text.split('\\');
        let mut result = pieces.next().unwrap_or_default().to_owned();
        for piece in pieces {
            // `from_str_radix` would accept a sign, which an escape cannot have.
            let digits = piece.get(..3).filter(|digits| !digits.starts_with('+'));
            let code = digits.and_then(|digits| u8::from_str_radix(digits, 8).ok());
            match code.filter(|code| code.is_ascii() && *code != 0) {
                Some(code) => {
                    result.push(char::from(code));
                    result.extend(piece.chars().skip(3));
                }
                None => result.extend(["\\", piece]),
            }
        }
        result
    }
}

fn device(text: &str) -> Result<String, Problem> {
    let link = Mount::device_of_tag(text);
    let help = "write a path that is the same on all nodes, such as /dev/disk/by-label/db";
    let path = normal_path(link.as_deref().unwrap_or(text));
    path.ok_or(("is not the absolute path of a block device", help))
}

fn directory(text: &str) -> Result<String, Problem> {
    let help = "write a directory that only this service uses, such as /srv/db";
    let path = normal_path(text).ok_or(("must be an absolute path without `..`", help))?;
    if NEEDED.iter().any(|needed| Path::new(needed).starts_with(&path)) {
        return Err(("contains files that the node itself needs", help));
    }
    Ok(path)
}

/// Removes `.` and extra slashes from an absolute path. A relative path, or one with `..`, gives
/// `None`.
fn normal_path(text: &str) -> Option<String> {
    let parts = text.strip_prefix('/')?.split('/').filter(|part| !["", "."].contains(part));
    let parts: Vec<_> = parts.collect();
    (!parts.contains(&"..")).then(|| format!("/{}", parts.join("/")))
}

fn file_system(text: &str) -> Result<String, Problem> {
    let problem = ("is not a valid file system type", "write one such as ext4, or leave it out");
    if is_name(text, "-_.") { Ok(text.to_owned()) } else { Err(problem) }
}

fn options(text: &str) -> Result<String, Problem> {
    let has = |any: &[&str]| text.split(',').any(|option| any.contains(&option.trim()));
    // A node proves that it has unmounted a file system by finding its block device unused. These
    // options mount something other than a block device.
    if has(&["bind", "rbind", "move", "remount", "loop"]) {
        let help =
            "mount a block device directly: only its release proves that the mount has ended";
        return Err(("ask for a mount of a directory or a file", help));
    }
    if has(&["nofail"]) {
        return Err(("let the service start without its disk", "remove `nofail`"));
    }
    Ok(text.to_owned())
}
