//! The format of the lines in which the daemon stores its logs, such as the events and the outages
//! of services. A line has the CRC-32 of some bytes, and then those bytes in Base64.

use data_encoding::BASE64;

/// The line that holds these bytes.
#[must_use]
pub fn encode(bytes: &[u8]) -> String {
    format!("{:08x} {}\n", crc32fast::hash(bytes), BASE64.encode(bytes))
}

/// The bytes in a line, or `None` if the line is damaged.
#[must_use]
pub fn decode(line: &[u8]) -> Option<Vec<u8>> {
    let (checksum, text) = str::from_utf8(line).ok()?.trim_end().split_once(' ')?;
    let bytes = BASE64.decode(text.as_bytes()).ok()?;
    (u32::from_str_radix(checksum, 16) == Ok(crc32fast::hash(&bytes))).then_some(bytes)
}
