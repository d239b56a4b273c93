//! One block of AES (FIPS 197), because ring has neither CBC nor keys of 192 bits. It is slow and not constant in time, and only serves to
//! try a key on a local snapshot.

use std::array::from_fn;
use std::sync::LazyLock;

pub type Block = [u8; 16];

/// The substitution table, and its inverse.
static TABLES: LazyLock<[[u8; 256]; 2]> = LazyLock::new(|| {
    let mut tables = [[0; 256]; 2];
    for byte in 0..=u8::MAX {
        let inverse = (1..=u8::MAX)
            .find(|other| times(byte, *other) == 1)
            .unwrap_or(0);
        let image = (0..5).fold(0x63_u8, |sum, bits| sum ^ inverse.rotate_left(bits));
        tables[0][usize::from(byte)] = image;
        tables[1][usize::from(image)] = byte;
    }
    tables
});

/// The round keys.
pub struct Aes(Vec<Block>);

impl Aes {
    pub fn new(key: &[u8]) -> Option<Self> {
        let size = [16, 24, 32].contains(&key.len()).then_some(key.len() / 4)?;
        let (mut words, mut constant) = (key.as_chunks::<4>().0.to_vec(), 1);
        for at in size..4 * (size + 7) {
            let (mut word, phase) = (words[at - 1], at % size);
            if phase == 0 || (size, phase) == (8, 4) {
                word = word.map(|byte| TABLES[0][usize::from(byte)]);
            }
            if phase == 0 {
                word.rotate_left(1);
                word[0] ^= constant;
                constant = times(constant, 2);
            }
            words.push(xor(&word, &words[at - size]));
        }
        Some(Aes(words.as_flattened().as_chunks::<16>().0.to_vec()))
    }

    pub fn encrypt(&self, block: &Block) -> Block {
        let mut state = xor(block, &self.0[0]);
        for (round, key) in self.0.iter().enumerate().skip(1) {
            state = from_fn(|at| TABLES[0][usize::from(state[at * 5 % 16])]);
            if round + 1 < self.0.len() {
                state = mix(&state, [2, 3, 1, 1]);
            }
            state = xor(&state, key);
        }
        state
    }

    pub fn decrypt(&self, block: &Block) -> Block {
        let mut state = *block;
        for (round, key) in self.0.iter().enumerate().skip(1).rev() {
            state = xor(&state, key);
            if round + 1 < self.0.len() {
                state = mix(&state, [14, 11, 13, 9]);
            }
            state = from_fn(|at| TABLES[1][usize::from(state[at * 13 % 16])]);
        }
        xor(&state, &self.0[0])
    }
}

pub fn xor<const N: usize>(left: &[u8; N], right: &[u8; N]) -> [u8; N] {
    from_fn(|at| left[at] ^ right[at])
}

fn mix(state: &Block, factors: [u8; 4]) -> Block {
    from_fn(|at| {
        (0..4).fold(0, |sum, row| {
            sum ^ times(state[at / 4 * 4 + (at + row) % 4], factors[row])
        })
    })
}

/// The product in AES's field.
fn times(mut left: u8, mut right: u8) -> u8 {
    let mut product = 0;
    while right != 0 {
        product ^= left * (right & 1);
        left = (left << 1) ^ (0x1b * (left >> 7));
        right >>= 1;
    }
    product
}
