//! Fuzzes the parsers of `/etc/fstab` and of the kernel's mount table, `mountinfo`. Unprivileged
//! users can choose some of the names in that table, for example through FUSE.

use crate::samples;
use cman_diagnosis::alarms::gfs2;
use cman_service::mount_table;

/// Checks that no table causes a panic, and that no name can change the other columns of its line.
pub fn check(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    let line_count = text.lines().count();
    assert!(mount_table::parse(bytes).len() <= line_count);
    assert!(gfs2::directories(&text).len() <= line_count);

    // A user has mounted something, and has chosen the input as its directory and its source.
    let name = escaped(&text);
    let table = format!("7 1 0:9 / /{name} ro shared:4 - fuse {name} rw,user_id=1000\n");
    let [line] = &mount_table::parse(table.as_bytes())[..] else { panic!("not one line: {table}") };
    assert_eq!(line.mount.directory, format!("/{text}"));
    assert_eq!(line.mount.device, text);
    assert_eq!(line.mount.file_system, "fuse");
    assert_eq!(line.mount_options, "ro");
    assert_eq!(line.file_system_options, "rw,user_id=1000");
}

/// Escapes a name as the kernel does in the table.
fn escaped(name: &str) -> String {
    let mut escaped = String::new();
    for character in name.chars() {
        match character {
            ' ' | '\t' | '\n' | '\\' => escaped += &format!("\\{:03o}", u32::from(character)),
            _ => escaped.push(character),
        }
    }
    escaped
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    samples::texts(&[
        "7 1 8:1 / /srv/my\\040data rw shared:4 - ext4 /dev/a rw\n9 7 0:5 /a /b ro - nfs n:/ ro\n",
        "# a\n/dev/a\t/srv/a/ gfs2 noatime,noauto 0 0\nUUID=1 /srv/b\\040c gfs2\n",
    ])
}
