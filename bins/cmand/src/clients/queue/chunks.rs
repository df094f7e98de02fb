//! Splits long lists, so that they do not delay other messages.

/// Divides items into chunks of at most `bytes_max`; a larger item is a chunk of its own. There is
/// at least one chunk, and each comes with a flag that is set for the last one.
pub(crate) fn split<T>(
    items: impl IntoIterator<Item = T>,
    bytes_of: impl Fn(&T) -> usize,
    bytes_max: usize,
) -> Vec<(Vec<T>, bool)> {
    let mut chunks = Vec::new();
    let mut chunk = Vec::new();
    let mut bytes = 0;
    for item in items {
        if !chunk.is_empty() && bytes + bytes_of(&item) > bytes_max {
            chunks.push((std::mem::take(&mut chunk), false));
            bytes = 0;
        }
        bytes += bytes_of(&item);
        chunk.push(item);
    }
    chunks.push((chunk, true));
    chunks
}
