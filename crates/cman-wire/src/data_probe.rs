//! The bytes of a [`DataProbe`]: its padding fills a datagram.

use cman_types::limits::DATAGRAM_MAX;

use crate::{
    error::WireError, field::Field, frame::DataProbe, frame_limits::FRAME_HEAD,
    header::HEADER_SIZE, reader::Reader,
};

/// Bytes that encryption adds to a datagram.
const SEAL_SIZE: usize = 16;

/// Bytes of a datagram that carries a probe without padding.
#[expect(clippy::cast_possible_truncation, reason = "a datagram has less than 64 KiB")]
const UNPADDED_SIZE: u16 =
    (HEADER_SIZE + SEAL_SIZE + FRAME_HEAD + <DataProbe as Field<'_>>::SIZE_MIN) as u16;

/// The size of the datagrams that messages fill.
#[expect(clippy::cast_possible_truncation, reason = "a datagram has less than 64 KiB")]
pub const FULL_SIZE: u16 = DATAGRAM_MAX as u16;

impl DataProbe {
    /// A probe in a datagram of this size; in the smallest one if it is 0.
    #[must_use]
    pub const fn new(nonce: u64, size: u16) -> Self {
        Self { nonce, is_reply: false, reply_size: 0, padding: size.saturating_sub(UNPADDED_SIZE) }
    }

    /// A probe whose reply has the same size.
    #[must_use]
    pub const fn both_ways(nonce: u64, size: u16) -> Self {
        Self { reply_size: size, ..Self::new(nonce, size) }
    }

    /// The replies to this probe: a short one, and one of the requested size. The sizes ascend,
    /// because a datagram may travel in one packet with a shorter one that follows it (segmentation
    /// offload), and is then lost with it.
    pub fn replies(&self) -> impl Iterator<Item = Self> + use<> {
        let Self { nonce, reply_size, .. } = *self;
        let sizes = [0].into_iter().chain((reply_size > 0).then_some(reply_size.min(FULL_SIZE)));
        sizes.map(move |size| Self { is_reply: true, reply_size, ..Self::new(nonce, size) })
    }
}

impl Field<'_> for DataProbe {
    const SIZE_MIN: usize = 8 + 1 + 2;

    fn write(&self, out: &mut Vec<u8>) {
        self.nonce.write(out);
        self.is_reply.write(out);
        self.reply_size.write(out);
        out.resize(out.len() + usize::from(self.padding), 0);
    }

    fn read(input: &mut Reader<'_>) -> Result<Self, WireError> {
        let (nonce, is_reply) = (u64::read(input)?, bool::read(input)?);
        // Wire version 1 ends here.
        let reply_size = if input.rest().is_empty() { 0 } else { u16::read(input)? };
        let padding = input.take(input.rest().len())?;
        let padding = u16::try_from(padding.len()).unwrap_or(u16::MAX);
        Ok(Self { nonce, is_reply, reply_size, padding })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{codec, frame::Frame};

    #[test]
    fn a_padded_probe_fills_the_datagram() {
        for size in [100, 1272, 1400] {
            let probe = DataProbe::both_ways(7, size);
            let replies: Vec<DataProbe> = probe.replies().collect();
            assert_eq!(
                replies.iter().map(|reply| reply.padding).collect::<Vec<_>>(),
                [0, probe.padding]
            );
            let mut bytes = Vec::new();
            codec::encode(&Frame::DataProbe(probe), &mut bytes);
            assert_eq!(HEADER_SIZE + bytes.len() + SEAL_SIZE, usize::from(size));
            let decoded = codec::decode(codec::WIRE_VERSION, &bytes).unwrap();
            assert_eq!(decoded.frames, [Frame::DataProbe(probe)]);
        }
    }

    #[test]
    fn a_probe_of_the_first_wire_version_is_read() {
        let bytes = [29, 0, 9, 0, 0, 0, 0, 0, 0, 0, 5, 1];
        let probe = DataProbe { is_reply: true, ..DataProbe::new(5, 0) };
        assert_eq!(codec::decode(1, &bytes).unwrap().frames, [Frame::DataProbe(probe)]);
    }
}
