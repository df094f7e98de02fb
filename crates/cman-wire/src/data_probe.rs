//! Builds and encodes the [`DataProbe`], which tests whether datagrams of a given size reach
//! another node. The probe is padded with zeros until its datagram has that size.

use cman_types::limits::DATAGRAM_MAX;

use crate::{
    error::WireError, field::Field, frame::DataProbe, frame_limits::FRAME_HEAD,
    header::HEADER_SIZE, reader::Reader,
};

/// The size of the authentication tag that encryption adds to a datagram.
const SEAL_SIZE: usize = 16;

/// The size of a datagram that carries a probe without padding.
#[expect(clippy::cast_possible_truncation, reason = "a datagram has less than 64 KiB")]
const UNPADDED_SIZE: u16 =
    (HEADER_SIZE + SEAL_SIZE + FRAME_HEAD + <DataProbe as Field<'_>>::SIZE_MIN) as u16;

/// The size of the largest datagrams that nodes send.
#[expect(clippy::cast_possible_truncation, reason = "a datagram has less than 64 KiB")]
pub const FULL_SIZE: u16 = DATAGRAM_MAX as u16;

impl DataProbe {
    /// Creates a probe whose datagram has `size` bytes. A `size` of 0 gives a probe without
    /// padding.
    #[must_use]
    pub const fn new(nonce: u64, size: u16) -> Self {
        Self { nonce, is_reply: false, reply_size: 0, padding: size.saturating_sub(UNPADDED_SIZE) }
    }

    /// Like [`Self::new`], but also asks for a reply of the same size.
    #[must_use]
    pub const fn both_ways(nonce: u64, size: u16) -> Self {
        Self { reply_size: size, ..Self::new(nonce, size) }
    }

    /// Returns the replies to this probe: a short one, and then one of the requested size, if any.
    ///
    /// The order matters. With segmentation offload, the kernel can put a datagram into one packet
    /// with a shorter one that follows it. A short reply that came last could thus be lost together
    /// with a long one that is too large for the path.
    pub fn replies(&self) -> impl Iterator<Item = Self> + use<> {
        let Self { nonce, reply_size, .. } = *self;
        let reply = |size| Self { is_reply: true, reply_size, ..Self::new(nonce, size) };

        let no_padding = 0;
        let short = reply(no_padding);
        let long = (reply_size > 0).then(|| reply(reply_size.min(FULL_SIZE)));
        [short].into_iter().chain(long)
    }
}

impl Field<'_> for DataProbe {
    const SIZE_MIN: usize = u64::SIZE_MIN + bool::SIZE_MIN + u16::SIZE_MIN;

    fn write(&self, out: &mut Vec<u8>) {
        self.nonce.write(out);
        self.is_reply.write(out);
        self.reply_size.write(out);
        out.resize(out.len() + usize::from(self.padding), 0);
    }

    fn read(input: &mut Reader<'_>) -> Result<Self, WireError> {
        let nonce = u64::read(input)?;
        let is_reply = bool::read(input)?;
        let reply_size = u16::read(input)?;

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
            let nonce = 7;
            let probe = DataProbe::both_ways(nonce, size);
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
}
