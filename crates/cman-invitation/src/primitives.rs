//! Implements the cryptographic traits of `snow`, the library for the Noise protocol, with
//! `aws-lc-rs`. The daemon uses that library too, so cman needs no second implementation of these
//! algorithms.

use aws_lc_rs::{
    aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey},
    agreement::{PrivateKey, UnparsedPublicKey, X25519, agree},
    digest::{Context, SHA256},
};
use snow::{
    Error,
    params::{CipherChoice, DHChoice, HashChoice},
    resolvers::CryptoResolver,
    types::{Cipher, Dh, Hash, Random},
};
use zeroize::Zeroizing;

/// The length of all keys, and of a SHA-256 hash.
const KEY_BYTES: usize = 32;
/// The length of the authentication tag that encryption appends.
const TAG_BYTES: usize = 16;

/// Provides only the algorithms that [`super::channel`] uses.
pub(super) struct Primitives;

impl CryptoResolver for Primitives {
    fn resolve_rng(&self) -> Option<Box<dyn Random>> {
        Some(Box::new(SystemRandom))
    }

    fn resolve_dh(&self, choice: &DHChoice) -> Option<Box<dyn Dh>> {
        matches!(choice, DHChoice::Curve25519).then(|| Box::<Curve25519>::default() as _)
    }

    fn resolve_hash(&self, choice: &HashChoice) -> Option<Box<dyn Hash>> {
        matches!(choice, HashChoice::SHA256).then(|| Box::new(Sha256(Context::new(&SHA256))) as _)
    }

    fn resolve_cipher(&self, choice: &CipherChoice) -> Option<Box<dyn Cipher>> {
        matches!(choice, CipherChoice::AESGCM).then(|| Box::new(AesGcm(None)) as _)
    }
}

struct SystemRandom;

impl Random for SystemRandom {
    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), Error> {
        getrandom::fill(bytes).map_err(|_| Error::Rng)
    }
}

#[derive(Default)]
struct Curve25519 {
    private: Zeroizing<[u8; KEY_BYTES]>,
    public: [u8; KEY_BYTES],
}

impl Curve25519 {
    fn key(&self) -> Result<PrivateKey, Error> {
        PrivateKey::from_private_key(&X25519, self.private.as_slice()).map_err(|_| Error::Dh)
    }

    fn derive_public_key(&mut self) -> Result<(), Error> {
        let public = self.key()?.compute_public_key().map_err(|_| Error::Dh)?;
        self.public = public.as_ref().try_into().map_err(|_| Error::Dh)?;
        Ok(())
    }
}

impl Dh for Curve25519 {
    fn name(&self) -> &'static str {
        "25519"
    }

    fn pub_len(&self) -> usize {
        KEY_BYTES
    }

    fn priv_len(&self) -> usize {
        KEY_BYTES
    }

    fn set(&mut self, private: &[u8]) {
        for (to, from) in self.private.iter_mut().zip(private) {
            *to = *from;
        }
        // This method cannot return an error. If the key is unusable, the handshake fails later.
        let _ignored = self.derive_public_key();
    }

    fn generate(&mut self, random: &mut dyn Random) -> Result<(), Error> {
        random.try_fill_bytes(self.private.as_mut_slice())?;
        self.derive_public_key()
    }

    fn pubkey(&self) -> &[u8] {
        &self.public
    }

    fn privkey(&self) -> &[u8] {
        self.private.as_slice()
    }

    fn dh(&self, public: &[u8], out: &mut [u8]) -> Result<(), Error> {
        let public = public.get(..KEY_BYTES).ok_or(Error::Dh)?;
        agree(&self.key()?, UnparsedPublicKey::new(&X25519, public), Error::Dh, |shared| {
            out.get_mut(..shared.len()).ok_or(Error::Dh)?.copy_from_slice(shared);
            Ok(())
        })
    }
}

struct Sha256(Context);

impl Hash for Sha256 {
    fn name(&self) -> &'static str {
        "SHA256"
    }

    fn block_len(&self) -> usize {
        64
    }

    fn hash_len(&self) -> usize {
        KEY_BYTES
    }

    fn reset(&mut self) {
        self.0 = Context::new(&SHA256);
    }

    fn input(&mut self, data: &[u8]) {
        self.0.update(data);
    }

    fn result(&mut self, out: &mut [u8]) {
        let hash = self.0.clone().finish();
        for (to, from) in out.iter_mut().zip(hash.as_ref()) {
            *to = *from;
        }
    }
}

/// The key is `None` until the handshake sets it.
struct AesGcm(Option<LessSafeKey>);

/// The nonce of the Noise protocol: 32 bits of zeros, then the counter, big endian.
fn nonce(counter: u64) -> Nonce {
    let mut nonce = [0; 12];
    if let Some(place) = nonce.last_chunk_mut() {
        *place = counter.to_be_bytes();
    }
    Nonce::assume_unique_for_key(nonce)
}

impl AesGcm {
    /// Writes the ciphertext and the tag to `out`, and returns their length.
    fn seal(
        &self,
        counter: u64,
        associated_data: &[u8],
        plain: &[u8],
        out: &mut [u8],
    ) -> Option<usize> {
        let (sealed, rest) = out.split_at_mut_checked(plain.len())?;
        let tag_place = rest.get_mut(..TAG_BYTES)?;
        let key = self.0.as_ref()?;
        sealed.copy_from_slice(plain);
        let tag =
            key.seal_in_place_separate_tag(nonce(counter), Aad::from(associated_data), sealed);
        let Ok(tag) = tag else {
            // The content must not be sent unencrypted.
            sealed.fill(0);
            return None;
        };
        tag_place.copy_from_slice(tag.as_ref());
        Some(plain.len() + TAG_BYTES)
    }
}

impl Cipher for AesGcm {
    fn name(&self) -> &'static str {
        "AESGCM"
    }

    fn set(&mut self, key: &[u8; KEY_BYTES]) {
        self.0 = UnboundKey::new(&AES_256_GCM, key).ok().map(LessSafeKey::new);
    }

    /// This method cannot return an error. On failure it produces an empty message, which the other
    /// side refuses.
    fn encrypt(&self, counter: u64, associated_data: &[u8], plain: &[u8], out: &mut [u8]) -> usize {
        self.seal(counter, associated_data, plain, out).unwrap_or(0)
    }

    fn decrypt(
        &self,
        counter: u64,
        associated_data: &[u8],
        sealed: &[u8],
        out: &mut [u8],
    ) -> Result<usize, Error> {
        let key = self.0.as_ref().ok_or(Error::Decrypt)?;
        let length = sealed.len().checked_sub(TAG_BYTES).ok_or(Error::Decrypt)?;
        let (sealed, tag) = sealed.split_at_checked(length).ok_or(Error::Decrypt)?;
        let out = out.get_mut(..length).ok_or(Error::Decrypt)?;
        key.open_separate_gather(nonce(counter), Aad::from(associated_data), sealed, tag, out)
            .map_err(|_| Error::Decrypt)?;
        Ok(length)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use snow::{Builder, HandshakeState};

    fn from_hex(text: &str) -> Vec<u8> {
        let digits = |at| text.get(at..at + 2).unwrap();
        (0..text.len()).step_by(2).map(|at| u8::from_str_radix(digits(at), 16).unwrap()).collect()
    }

    /// One side of a handshake, whose ephemeral key consists of the byte `ephemeral`.
    fn side(
        ephemeral: u8,
        build: impl FnOnce(Builder<'_>) -> Result<HandshakeState, Error>,
    ) -> HandshakeState {
        let protocol = "Noise_NNpsk0_25519_AESGCM_SHA256".parse().unwrap();
        let builder = Builder::with_resolver(protocol, Box::new(Primitives));
        let builder = builder.prologue(b"prologue").unwrap().psk(0, &[3; 32]).unwrap();
        build(builder.fixed_ephemeral_key_for_testing_only(&[ephemeral; 32])).unwrap()
    }

    /// The expected messages come from an independent implementation, in another language and with
    /// another library.
    #[test]
    fn messages_are_those_of_the_specification() {
        let mut initiator = side(1, |builder| builder.build_initiator());
        let mut responder = side(2, |builder| builder.build_responder());
        let mut sent = [0; 100];
        let mut received = [0; 100];

        let length = initiator.write_message(&[], &mut sent).unwrap();
        let request = "a4e09292b651c278b9772c569f5fa9bb13d906b46ab68c9df9dc2b4409f8a209\
                       4bb47490fba6a2ec8727bfd6f875dbeb";
        assert_eq!(sent[..length], from_hex(request));
        responder.read_message(&sent[..length], &mut received).unwrap();

        let length = responder.write_message(&[], &mut sent).unwrap();
        let response = "ce8d3ad1ccb633ec7b70c17814a5c76ecd029685050d344745ba05870e587d59\
                        0cc0b302eb066b05b3932ab28ebabeeb";
        assert_eq!(sent[..length], from_hex(response));
        initiator.read_message(&sent[..length], &mut received).unwrap();

        // The handshake is complete, and each side sends one encrypted message.
        let mut initiator = initiator.into_transport_mode().unwrap();
        let mut responder = responder.into_transport_mode().unwrap();
        let length = initiator.write_message(b"from the initiator", &mut sent).unwrap();
        let sealed = "8c400661018ecc5796d772880a447997980bceee361647ed6ab7c3932ca0b82bf315";
        assert_eq!(sent[..length], from_hex(sealed));
        let length = responder.read_message(&sent[..length], &mut received).unwrap();
        assert_eq!(&received[..length], b"from the initiator");

        let length = responder.write_message(b"from the responder", &mut sent).unwrap();
        let sealed = "ddbc968ccf4e9054c6977d0ce3770f8bea81f3eae41367467051a91490aab561e222";
        assert_eq!(sent[..length], from_hex(sealed));

        // A message with a flipped bit is refused.
        sent[3] ^= 1;
        assert!(initiator.read_message(&sent[..length], &mut received).is_err());
    }
}
