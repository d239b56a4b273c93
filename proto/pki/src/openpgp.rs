//! Reads the OpenPGP keys (RFC 4880) that sign apt repositories: which keys they are, and when they expire.
//!
//! No signature is verified here. apt does that, and ignores an expiry or a subkey that the primary key has not signed.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};

const BEGIN: &str = "-----BEGIN PGP PUBLIC KEY BLOCK-----";
const END: &str = "-----END PGP PUBLIC KEY BLOCK-----";

// Packet tags.
const SIGNATURE: u8 = 2;
const PRIMARY_KEY: u8 = 6;
const USER_ID: u8 = 13;
const SUBKEY: u8 = 14;
const USER_ATTRIBUTE: u8 = 17;
// Signature subpacket types.
const CREATED: u8 = 2;
const KEY_LIFETIME: u8 = 9;
const ISSUER: u8 = 16;
const KEY_FLAGS: u8 = 27;
const ISSUER_FINGERPRINT: u8 = 33;
/// The key flag for signing data.
const SIGNS: u8 = 2;

/// One or more public keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Keyring(Vec<Key>);

/// A primary key and the packets that follow it.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Key {
    primary: Vec<u8>,
    packets: Vec<(u8, Vec<u8>)>,
}

/// What the newest self-signature says about a primary key or a subkey. The times are Unix times.
#[derive(Clone, Copy, Default)]
struct Binding {
    signed: u64,
    /// `u64::MAX` if it never expires.
    expires: u64,
    signs: bool,
}

impl Keyring {
    /// Parses ASCII-armored keys.
    pub fn parse(text: &str) -> Option<Self> {
        let mut keys: Vec<Key> = Vec::new();
        for block in text.split(BEGIN).skip(1) {
            let lines = block.split_once(END)?.0.lines().map(str::trim);
            let data = lines.filter(|it| !it.contains(':') && !it.starts_with('='));
            let bytes = STANDARD.decode(String::from_iter(data)).ok()?;
            let mut rest = bytes.as_slice();
            while !rest.is_empty() {
                match packet(&mut rest)? {
                    (PRIMARY_KEY, body) => keys.push(Key {
                        primary: body.to_vec(),
                        packets: Vec::new(),
                    }),
                    (tag @ (SIGNATURE | USER_ID | SUBKEY | USER_ATTRIBUTE), body) => {
                        keys.last_mut()?.packets.push((tag, body.to_vec()));
                    }
                    _ => {}
                }
            }
        }
        (!keys.is_empty()).then_some(Keyring(keys))
    }

    /// The fingerprints of the primary keys, separated by commas.
    pub fn fingerprints(&self) -> String {
        let all = self.0.iter().map(|it| hex::encode_upper(it.fingerprint()));
        Vec::from_iter(all).join(", ")
    }

    /// The Unix time from which none of the keys can sign. `None` if that never happens, or is unknown.
    pub fn expires(&self) -> Option<u64> {
        let ends = self.0.iter().map(|it| it.expires().unwrap_or(u64::MAX));
        ends.max().filter(|it| *it != u64::MAX)
    }

    pub fn shares_a_key_with(&self, other: &Keyring) -> bool {
        let is_shared = |key: &Key| other.0.iter().any(|it| it.primary == key.primary);
        self.0.iter().any(is_shared)
    }

    /// Takes from `other` the newer copies of these same keys, and never another key. Returns whether there was one.
    pub fn renew(&mut self, other: &Keyring) -> bool {
        let mut renewed = false;
        for key in &mut self.0 {
            for copy in &other.0 {
                if copy.primary == key.primary && copy.signed() > key.signed() {
                    key.clone_from(copy);
                    renewed = true;
                }
            }
        }
        renewed
    }

    /// Encodes the packets again, so that apt reads nothing but what was parsed here.
    pub fn armored(&self) -> String {
        let mut bytes = Vec::new();
        for key in &self.0 {
            let others = key.packets.iter().map(|(tag, body)| (*tag, body));
            for (tag, body) in std::iter::once((PRIMARY_KEY, &key.primary)).chain(others) {
                bytes.extend([0xc0 | tag, 0xff]);
                bytes.extend((body.len() as u32).to_be_bytes());
                bytes.extend(body);
            }
        }
        let lines = String::from_iter(bytes.chunks(48).map(|it| STANDARD.encode(it) + "\n"));
        let checksum = STANDARD.encode(&crc24(&bytes).to_be_bytes()[1..]);
        format!("{BEGIN}\n\n{lines}={checksum}\n{END}\n")
    }
}

impl Key {
    fn fingerprint(&self) -> Vec<u8> {
        let length = (self.primary.len() as u16).to_be_bytes();
        let hashed = [&[0x99][..], &length, &self.primary].concat();
        digest(&SHA1_FOR_LEGACY_USE_ONLY, &hashed).as_ref().to_vec()
    }

    /// The binding of the primary key, followed by those of the subkeys.
    fn bindings(&self) -> Vec<Binding> {
        let fingerprint = self.fingerprint();
        let mut all = vec![Binding::default()];
        let mut key = &self.primary;
        for (tag, body) in &self.packets {
            if *tag == SUBKEY {
                all.push(Binding::default());
                key = body;
            } else if *tag == SIGNATURE
                && let Some(new) = binding(body, key, &fingerprint)
                && let Some(last) = all.last_mut().filter(|it| it.signed <= new.signed)
            {
                *last = new;
            }
        }
        all
    }

    fn signed(&self) -> Option<u64> {
        self.bindings().iter().map(|it| it.signed).max()
    }

    /// A subkey expires with its primary key at the latest.
    fn expires(&self) -> Option<u64> {
        let all = self.bindings();
        let last = all.iter().filter(|it| it.signs).map(|it| it.expires).max();
        let primary = all.first().filter(|it| it.signed != 0)?;
        Some(last?.min(primary.expires))
    }
}

/// Reads a version 4 signature, if the primary key with this fingerprint has made it to state the properties of `key`.
fn binding(mut signature: &[u8], key: &[u8], fingerprint: &[u8]) -> Option<Binding> {
    let &[4, kind, _, _] = take(&mut signature, 4)? else {
        return None;
    };
    let hashed = subpackets(&mut signature)?;
    let unhashed = subpackets(&mut signature)?;
    let value = |wanted: u8| hashed.iter().find(|it| it.0 == wanted).map(|it| it.1);
    let is_own = hashed
        .iter()
        .chain(&unhashed)
        .any(|&(field, id)| match field {
            ISSUER => id.len() == 8 && fingerprint.ends_with(id),
            ISSUER_FINGERPRINT => id.ends_with(fingerprint),
            _ => false,
        });
    let binds = match kind {
        // The certification of a user ID, or the binding of a subkey.
        0x10..=0x13 | 0x18 => true,
        // A direct signature may only name who can revoke the key.
        0x1f => value(KEY_LIFETIME).is_some(),
        _ => false,
    };
    let found = Binding {
        signed: number(value(CREATED)?),
        expires: match value(KEY_LIFETIME).map_or(0, number) {
            0 => u64::MAX,
            lifetime => number(key.get(1..5)?).saturating_add(lifetime),
        },
        signs: value(KEY_FLAGS).is_none_or(|it| it.first().is_some_and(|it| it & SIGNS != 0)),
    };
    (is_own && binds).then_some(found)
}

fn packet<'a>(rest: &mut &'a [u8]) -> Option<(u8, &'a [u8])> {
    let header = *take(rest, 1)?.first()?;
    let (tag, size) = match header {
        0xc0.. => (header & 0x3f, length(rest)?),
        0x80.. => (header >> 2 & 0x0f, number(take(rest, 1 << (header & 3))?)),
        _ => return None,
    };
    Some((tag, take(rest, size)?))
}

/// Reads one area of a signature's subpackets.
fn subpackets<'a>(rest: &mut &'a [u8]) -> Option<Vec<(u8, &'a [u8])>> {
    let size = number(take(rest, 2)?);
    let mut area = take(rest, size)?;
    let mut all = Vec::new();
    while !area.is_empty() {
        let size = length(&mut area)?;
        let (kind, value) = take(&mut area, size)?.split_first()?;
        all.push((kind & 0x7f, value));
    }
    Some(all)
}

fn length(rest: &mut &[u8]) -> Option<u64> {
    Some(match number(take(rest, 1)?) {
        first @ ..192 => first,
        255 => number(take(rest, 4)?),
        first => ((first - 192) << 8) + number(take(rest, 1)?) + 192,
    })
}

fn take<'a>(rest: &mut &'a [u8], count: u64) -> Option<&'a [u8]> {
    rest.split_off(..usize::try_from(count).ok()?)
}

fn number(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0, |sum, it| sum << 8 | u64::from(*it))
}

fn crc24(bytes: &[u8]) -> u32 {
    let shift = |crc: u32, _| (crc << 1) ^ ((crc >> 23) * 0x0186_4cfb);
    let add = |crc: u32, byte: &u8| (0..8).fold(crc ^ (u32::from(*byte) << 16), shift);
    bytes.iter().fold(0x00b7_04ce, add)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// gpg made these keys. `OTHER` has certified the first one, later than its owner did, and signs with a subkey.
    const EXPIRED: &str = include_str!("../testdata/expired.asc");
    const RENEWED: &str = include_str!("../testdata/renewed.asc");
    const OTHER: &str = include_str!("../testdata/other.asc");

    fn parsed(text: &str) -> Keyring {
        Keyring::parse(text).unwrap()
    }

    #[test]
    fn expiry_and_fingerprint_are_those_that_gpg_shows() {
        let with_header = EXPIRED.replacen("\n\n", "\nVersion: GnuPG v1\n\n", 1);
        for (text, expires) in [
            (EXPIRED, 1_640_995_200),
            (&with_header.replace('\n', "\r\n"), 1_640_995_200),
            (RENEWED, 3_471_292_800),
            (OTHER, 3_786_912_000),
            (&format!("{OTHER}{EXPIRED}"), 3_786_912_000),
        ] {
            assert_eq!(parsed(text).expires(), Some(expires), "{text}");
        }
        assert_eq!(
            parsed(RENEWED).fingerprints(),
            "8380133E506EC96016E36B48509393AE2A076B0E"
        );
    }

    #[test]
    fn only_a_newer_copy_of_the_same_key_is_taken() {
        let mut key = parsed(EXPIRED);
        assert!(!key.renew(&parsed(OTHER)));
        assert!(key.renew(&parsed(&format!("{OTHER}{RENEWED}"))));
        assert!(!key.renew(&parsed(EXPIRED)));
        assert_eq!(parsed(&key.armored()), parsed(RENEWED));
    }

    #[test]
    fn the_checksum_is_openpgps() {
        assert_eq!(crc24(b"123456789"), 0x21_cf02);
    }

    proptest::proptest! {
        #[test]
        fn a_damaged_key_causes_no_panic(at: usize, byte: u8) {
            let mut key = parsed(OTHER);
            let packets = &mut key.0[0].packets;
            let count = packets.len();
            let body = &mut packets[at % count].1;
            let offset = at / count % body.len().min(64);
            body[offset] = byte;
            key.expires();
            let cut = format!("{}\n{END}", &OTHER[..at % OTHER.len()]);
            Keyring::parse(&cut).map(|it| it.expires());
        }
    }
}
