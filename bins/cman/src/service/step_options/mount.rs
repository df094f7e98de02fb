//! Parses and prints the value of `--mount`, which adds a file system to a service.
//!
//! The value is `DEVICE:DIRECTORY[:TYPE[:OPTIONS]]`, or a line copied from `/etc/fstab`. The device
//! can be a path, or a *tag* such as `LABEL=db`.

use cman_config::{Mount, shown};
use cman_tool_support::Failure;

const FORM: &str = "DEVICE:DIRECTORY[:TYPE[:OPTIONS]]";

/// Common mount options without a value. They serve to recognize a mistake: Docker's `--volume` has
/// the options in the third field, where `--mount` has the type.
const FLAGS: [&str; 16] = [
    "acl",
    "async",
    "defaults",
    "discard",
    "lazytime",
    "noatime",
    "noauto",
    "nodev",
    "nodiratime",
    "noexec",
    "nosuid",
    "relatime",
    "ro",
    "rw",
    "sync",
    "_netdev",
];

/// The fields as they were typed.
struct Fields<'a> {
    source: &'a str,
    directory: &'a str,
    file_system: Option<&'a str>,
    options: Option<&'a str>,
}

pub(super) fn parse(text: &str) -> Result<Mount, Failure> {
    let Some(fields) = fstab_fields(text).or_else(|| colon_fields(text)) else {
        return Err(Failure::new(
            format!("`--mount` is \"{}\", expected {FORM}.", shown(text)),
            "Write absolute paths, such as /dev/disk/by-label/db:/srv/db.",
        ));
    };
    refuse_network_source(&fields)?;
    refuse_options_as_type(&fields)?;
    let device = Mount::device_of_tag(fields.source);
    Ok(Mount {
        device: device.unwrap_or_else(|| Mount::unescape(fields.source)),
        directory: Mount::unescape(fields.directory),
        file_system: fields.file_system.map(str::to_owned),
        options: fields.options.map(str::to_owned),
    })
}

/// The value of the option that gives this mount.
pub(super) fn text(mount: &Mount) -> String {
    // As in fstab, `\134` is the octal escape for a backslash, and `\072` for a colon. Backslashes
    // are escaped only in a path that `parse` would otherwise read differently.
    let [device, directory] = [&mount.device, &mount.directory].map(|path| {
        let is_ambiguous = Mount::unescape(path) != *path;
        if is_ambiguous { path.replace('\\', "\\134") } else { path.clone() }
    });
    let directory = directory.replace(':', "\\072");
    let [file_system, options] =
        [&mount.file_system, &mount.options].map(|field| field.as_deref().unwrap_or_default());
    format!("{device}:{directory}:{file_system}:{options}").trim_end_matches(':').to_owned()
}

/// Splits the form with colons. The name of a device may contain colons too, but not before a
/// slash, so the directory begins at the first `:/`. The exception is an NFS source, `HOST:/PATH`.
fn colon_fields(text: &str) -> Option<Fields<'_>> {
    let mut separators = text.match_indices(":/").map(|(position, _)| position);
    let first = separators.next()?;
    let separator =
        if is_host(&text[..first]) { separators.next().unwrap_or(first) } else { first };
    let mut rest = text[separator + 1..].splitn(3, ':');
    let mut next = || rest.next().filter(|field| !field.is_empty());
    Some(Fields {
        source: &text[..separator],
        directory: next()?,
        file_system: next(),
        options: next(),
    })
}

/// Splits a line of fstab. Its last two fields are for `dump` and `fsck`, and are ignored.
fn fstab_fields(text: &str) -> Option<Fields<'_>> {
    // The source ends at the first blank before a slash, where the directory begins.
    let blank = [" /", "\t/"].iter().filter_map(|start| text.find(start)).min()?;
    let source = text[..blank].trim();
    // In `/dev/a:/srv/b /c`, the blank belongs to the directory.
    if source.contains(":/") && !is_nfs_source(source) {
        return None;
    }
    let mut rest = text[blank..].split_whitespace();
    Some(Fields { source, directory: rest.next()?, file_system: rest.next(), options: rest.next() })
}

fn is_host(text: &str) -> bool {
    !text.is_empty() && !text.contains(['/', '='])
}

fn is_nfs_source(source: &str) -> bool {
    source.split_once(":/").is_some_and(|(host, _)| is_host(host))
}

/// Refuses NFS and CIFS. cman verifies an unmount by checking that the block device is no longer in
/// use, and a network share has no such device.
fn refuse_network_source(fields: &Fields<'_>) -> Result<(), Failure> {
    let Fields { source, directory, file_system, .. } = *fields;
    let usual_type = if is_nfs_source(source) {
        "nfs"
    } else if source.starts_with("//") && !source.starts_with("//dev/") {
        // A CIFS share is `//HOST/NAME`, but `//dev/...` is a device with a doubled slash.
        "cifs"
    } else {
        return Ok(());
    };
    let file_system = file_system.filter(|given| !is_options(given)).unwrap_or(usual_type);
    let [source, directory, file_system] = [source, directory, file_system].map(shown);
    Err(Failure::new(
        format!("`--mount` needs a block device, but {source} is a network file system."),
        format!(
            "Use --agent 'Filesystem device={source} directory={directory} fstype={file_system}', \
             or mount it on all nodes in /etc/fstab."
        ),
    ))
}

fn is_options(field: &str) -> bool {
    FLAGS.contains(&field) || field.contains([',', '='])
}

fn refuse_options_as_type(fields: &Fields<'_>) -> Result<(), Failure> {
    let Some(given) = fields.file_system.filter(|given| is_options(given)) else { return Ok(()) };
    // Only known words are repeated, because the value of an option may be a password.
    let is_harmless = given.split(',').all(|option| FLAGS.contains(&option));
    let options = if is_harmless { given } else { "OPTIONS" };
    let [source, directory] = [fields.source, fields.directory].map(shown);
    Err(Failure::new(
        format!("`--mount` has options in the place of the type, expected {FORM}."),
        format!("Name the type before them, or leave it empty: {source}:{directory}::{options}"),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn colons_belong_to_the_device_and_to_the_options() {
        let given = "/dev/disk/by-path/pci-0000:00:1f.2:/srv/a b::context=u:r";
        let Mount { device, directory, file_system, options } = parse(given).unwrap();
        assert_eq!([device, directory], ["/dev/disk/by-path/pci-0000:00:1f.2", "/srv/a b"]);
        assert_eq!((file_system, options.as_deref()), (None, Some("context=u:r")));
        assert_eq!(text(&parse(given).unwrap()), given);
        assert!(parse("/dev/sdb").is_err() && parse("/dev/sdb:srv").is_err());
    }

    #[test]
    fn the_spellings_of_blkid_and_fstab_are_accepted() {
        for (typed, meant) in [
            (r#"UUID="0a-1b":/srv/a"#, "/dev/disk/by-uuid/0a-1b:/srv/a"),
            (r#"PARTUUID="0a-01":/srv/a"#, "/dev/disk/by-partuuid/0a-01:/srv/a"),
            ("PARTLABEL='Basic data':/srv/a", r"/dev/disk/by-partlabel/Basic\x20data:/srv/a"),
            ("ID=wwn-0x5:/srv/a", "/dev/disk/by-id/wwn-0x5:/srv/a"),
            ("uuid=0a-1b:/srv/a", "/dev/disk/by-uuid/0a-1b:/srv/a"),
            ("LABEL=my db:/srv/a", r"/dev/disk/by-label/my\x20db:/srv/a"),
            (r"LABEL=my\ db:/srv/a", r"/dev/disk/by-label/my\x20db:/srv/a"),
            (r"LABEL=my\x20db:/srv/a", r"/dev/disk/by-label/my\x20db:/srv/a"),
            (r"LABEL=my\040db:/srv/my\040db", r"/dev/disk/by-label/my\x20db:/srv/my db"),
            ("LABEL=/data:/srv/a", r"/dev/disk/by-label/\x2fdata:/srv/a"),
            ("LABEL=données:/srv/a", "/dev/disk/by-label/données:/srv/a"),
            ("UUID=0a\t/srv/a  xfs noatime,ro 0 2", "/dev/disk/by-uuid/0a:/srv/a:xfs:noatime,ro"),
            (r#"LABEL="my db" /srv/a ext4"#, r"/dev/disk/by-label/my\x20db:/srv/a:ext4"),
            ("/dev/a:/srv/b /c", "/dev/a:/srv/b /c"),
            (r"/dev/a:/srv/b\134040\072c", r"/dev/a:/srv/b\134040\072c"),
        ] {
            let mount = parse(typed).unwrap();
            assert_eq!(text(&mount), meant);
            assert_eq!(parse(meant).unwrap(), mount);
        }
    }

    #[test]
    fn a_refusal_shows_what_to_write_instead() {
        for (typed, advice) in [
            ("nas:/export:/srv/a", "'Filesystem device=nas:/export directory=/srv/a fstype=nfs'"),
            ("[fd77::9]:/:/srv/a:nfs4", "device=[fd77::9]:/ directory=/srv/a fstype=nfs4'"),
            ("nas:/export /srv/a nfs defaults 0 0", "device=nas:/export directory=/srv/a "),
            (
                "//nas/share:/srv/a:cifs:pass=hush",
                "device=//nas/share directory=/srv/a fstype=cifs",
            ),
            ("/dev/x:/srv/a:ro", "/dev/x:/srv/a::ro"),
            ("/dev/x:/srv/a:rw,noatime", "/dev/x:/srv/a::rw,noatime"),
            ("/dev/x:/srv/a:key=hush", "/dev/x:/srv/a::OPTIONS"),
        ] {
            let failure = format!("{:?}", parse(typed).unwrap_err());
            assert!(failure.contains(advice) && !failure.contains("hush"), "{failure}");
        }
    }
}
