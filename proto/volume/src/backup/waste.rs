//! Chooses the packs whose living chunks a backup sends again. The site cannot read a pack, so only this frees the rest of one.

use quorate_proto::packs::PackId;
use std::collections::{BTreeMap, BTreeSet};

/// The packs of a copy may have one dead byte for so many living ones.
const LIVING_PER_DEAD: u64 = 4;
/// Less than this is not worth reading a file that has not changed.
const TOLERATED_BYTES: u64 = 8 << 20;
/// Each backup adds a few packs, which every later point has to name.
const SMALL_BYTES: u64 = 2 << 20;
const TOLERATED_SMALL: usize = 128;

/// `used` has the bytes of each pack that the last copy needs.
pub fn wasteful(sizes: &BTreeMap<PackId, u64>, used: &BTreeMap<u64, u64>) -> BTreeSet<PackId> {
    let with_use =
        |(pack, size): (&PackId, &u64)| Some((*pack, *size.min(used.get(&pack.0)?), *size));
    let mut packs = Vec::from_iter(sizes.iter().filter_map(with_use));
    let living: u64 = packs.iter().map(|(_, living, _)| living).sum();
    let mut dead: u64 = packs.iter().map(|(_, living, size)| size - living).sum();
    packs.sort_by_key(|(_, living, size)| living * 1_000 / size.max(&1));
    let small = packs.iter().filter(|(.., size)| *size < SMALL_BYTES);
    let mut chosen = BTreeSet::from_iter(small.map(|(pack, ..)| *pack));
    if chosen.len() <= TOLERATED_SMALL {
        chosen.clear();
    }
    for (pack, own_living, size) in packs {
        // Sending a pack again must free more than it adds.
        if dead <= TOLERATED_BYTES.max(living / LIVING_PER_DEAD) || 2 * own_living > size {
            break;
        }
        dead -= size - own_living;
        chosen.insert(pack);
    }
    chosen
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chosen(living_mib: &[u64]) -> Vec<u64> {
        let used = BTreeMap::from_iter((0..).zip(living_mib.iter().map(|it| it << 20)));
        let sizes = used.keys().map(|pack| (PackId(*pack), 16 << 20)).collect();
        Vec::from_iter(wasteful(&sizes, &used).into_iter().map(|pack| pack.0))
    }

    #[test]
    fn many_small_packs_are_merged() {
        for (count, merged) in [(128, 0), (129, 129)] {
            let used = BTreeMap::from_iter((0..count).map(|pack| (pack, 1_000)));
            let sizes = used.keys().map(|pack| (PackId(*pack), 1_000)).collect();
            assert_eq!(wasteful(&sizes, &used).len(), merged);
        }
    }

    #[test]
    fn the_emptiest_packs_go_until_the_waste_is_small() {
        assert_eq!(chosen(&[16, 16, 16, 16, 1]), [0_u64; 0]);
        assert_eq!(chosen(&[16, 16, 16, 5, 1, 2]), [4, 5]);
        assert_eq!(chosen(&[9, 9, 9]), [0_u64; 0]);
        assert_eq!(chosen(&[1]), [0]);
    }
}
