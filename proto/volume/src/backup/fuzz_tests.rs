//! Backups with a damaged cache, and with damaged or forged indexes.

use super::index::{Index, Key, Purpose};
use crate::fuzz::{config, damaged};
use crate::testing::model::paths;
use crate::testing::{noise, peak_bytes};
use crate::tests::{SECRET, Volume};
use proptest::prelude::*;
use proptest::sample;
use quorate_proto::sync::lock;
use std::fs;

const MAX_MEMORY_BYTES: u64 = 256 << 20;

#[derive(Clone, Debug)]
enum Harm {
    /// The bytes replace as many, or more.
    Overwrite(sample::Index, Vec<u8>),
    Truncate(sample::Index),
    Repeat(sample::Index),
}

impl Harm {
    fn apply(&self, bytes: &mut Vec<u8>) {
        let length = bytes.len();
        match self {
            Harm::Overwrite(at, new) => {
                let start = at.index(length + 1);
                bytes.splice(start..length.min(start + new.len()), new.clone());
            }
            Harm::Truncate(at) => bytes.truncate(at.index(length + 1)),
            Harm::Repeat(at) => bytes.extend_from_within(at.index(length + 1)..),
        }
    }
}

/// Each with the file that it is done to.
fn harms() -> impl Strategy<Value = Vec<(sample::Index, Harm)>> {
    let at = any::<sample::Index>;
    let bytes = damaged(vec![vec![0], vec![0xff; 8]]);
    let harm = prop_oneof![
        3 => (at(), bytes).prop_map(|(at, bytes)| Harm::Overwrite(at, bytes)),
        1 => at().prop_map(Harm::Truncate),
        1 => at().prop_map(Harm::Repeat),
    ];
    prop::collection::vec((at(), harm), 0..5)
}

fn backed_up() -> Volume {
    let volume = Volume::new();
    for (seed, name) in (0..).zip(["a", "sub/b", "sub/inner/c"]) {
        volume.write(name, noise(seed, 3_000));
    }
    volume.back_up();
    volume
}

proptest! {
    #![proptest_config(ProptestConfig { timeout: 60_000, ..config() })]

    #[test]
    fn fuzz_the_cache_and_indexes(of_cache in harms(), of_indexes in harms()) {
        let volume = backed_up();
        let cached = paths(volume.cache.path());
        for (file, harm) in of_cache {
            let path = volume.cache.path().join(file.get(&cached[1..]));
            let mut bytes = fs::read(&path).unwrap();
            harm.apply(&mut bytes);
            fs::write(path, bytes).unwrap();
        }
        for (pack, harm) in of_indexes {
            let mut packs = lock(&volume.site.0);
            let position = pack.index(packs.len());
            harm.apply(&mut packs.values_mut().nth(position).unwrap().index);
        }
        volume.write("a", "changed");
        volume.assert_is_current(&volume.back_up());
        prop_assert!(peak_bytes() < MAX_MEMORY_BYTES);
    }

    /// A node that has had the claim has the key of its indexes. One that omits a chunk may fail one backup.
    #[test]
    fn fuzz_forged_indexes(
        pack: sample::Index,
        lengths in prop::collection::vec(prop_oneof![0..100_u32, Just(u32::MAX), any::<u32>()], 0..6),
        is_list: bool,
    ) {
        let volume = backed_up();
        let key = Key::new(SECRET);
        let id = *pack.get(&Vec::from_iter(lock(&volume.site.0).keys().copied()));
        let sealed = lock(&volume.site.0)[&id].index.clone();
        let chunks = Index::open(&sealed, &key, id).unwrap().chunks;
        let forged = Index {
            purpose: if is_list { Purpose::List } else { Purpose::Data },
            chunks: chunks.iter().map(|(id, _)| *id).cycle().zip(lengths).collect(),
        };
        fs::write(volume.cache.path().join(id.to_string()), forged.seal(&key, id)).unwrap();
        prop_assert!(volume.try_back_up().or_else(|_| volume.try_back_up()).is_ok());
        prop_assert!(peak_bytes() < MAX_MEMORY_BYTES);
    }
}
