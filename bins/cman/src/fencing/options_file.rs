//! Options of a fence device that stay out of the configuration, and so off nodes that only vote.

use cman_config::{FenceDevice, FenceOption};
use cman_io::regular_file;
use std::{io, path::Path};

const BYTES_MAX: u64 = 16 << 10;

/// These decide what happens to which node, which all members must see in the configuration.
const NOT_IN_FILE: [&str; 6] = ["action", "option", "delay", "nodename", "port", "plug"];

/// The options in the file of a device; none if it names no file.
pub(super) fn read(device: &FenceDevice) -> io::Result<Vec<FenceOption>> {
    let Some(path) = device.options_file() else { return Ok(Vec::new()) };
    let failed = |why| io::Error::other(format!("its options_file {path} {why}"));
    if !path.starts_with('/') {
        return Err(failed("is no absolute path".to_owned()));
    }
    let bytes = regular_file::read(Path::new(path), BYTES_MAX + 1)
        .map_err(|error| failed(format!("cannot be read on this node: {error}")))?;
    let text = String::from_utf8(bytes).ok().filter(|text| text.len() as u64 <= BYTES_MAX);
    let text = text.ok_or_else(|| failed(format!("is no text of up to {BYTES_MAX} bytes")))?;
    let lines = text.lines().map(str::trim_start).zip(1..);
    let option = |(line, number): (&str, u32)| match line.split_once('=') {
        Some((name, _)) if NOT_IN_FILE.contains(&name.trim()) => {
            Err(failed(format!("has `{name}`, which belongs into the configuration")))
        }
        Some((name, value)) => {
            Ok(FenceOption { name: name.trim().into(), value: value.trim().into() })
        }
        None => Err(failed(format!("lacks NAME=VALUE on line {number}"))),
    };
    lines.filter(|(line, _)| !line.is_empty() && !line.starts_with('#')).map(option).collect()
}
