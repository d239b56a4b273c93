//! Writes the same files in every run.

use anyhow::Result;
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};
use std::fs::{self, File};
use std::io::{Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};

const FILES_PER_DIRECTORY: u64 = 1_000;
/// Each record of a file starts with random bytes, and the rest is the same in all.
const RECORD: usize = 128;
const BLOCK: u64 = 1 << 20;

pub struct Files {
    count: u64,
    bytes_each: u64,
    random_in_a_record: usize,
}

impl Files {
    pub fn small(percent: u64) -> Self {
        Files {
            count: 200_000 * percent / 100,
            bytes_each: 4_096,
            random_in_a_record: RECORD / 2,
        }
    }

    pub fn large(percent: u64) -> Self {
        Files {
            count: 5,
            bytes_each: (1 << 30) * percent / 100,
            random_in_a_record: RECORD / 4,
        }
    }

    pub fn tiny(percent: u64) -> Self {
        Files {
            count: 2_000_000 * percent / 100,
            bytes_each: 64,
            random_in_a_record: RECORD / 2,
        }
    }

    pub fn write(&self, top: &Path) -> Result<()> {
        let mut random = SmallRng::seed_from_u64(1);
        for number in 0..self.count {
            if number.is_multiple_of(FILES_PER_DIRECTORY) {
                fs::create_dir(directory(top, number))?;
            }
            let file = File::create_new(path(top, number))?;
            self.fill(file, self.bytes_each, &mut random)?;
        }
        Ok(())
    }

    /// Rewrites every hundredth file. If there are fewer, it overwrites a range in the middle of each.
    pub fn change_a_hundredth(&self, top: &Path) -> Result<()> {
        let mut random = SmallRng::seed_from_u64(2);
        let (step, start, bytes) = match self.count >= 100 {
            true => (100, 0, self.bytes_each),
            false => (1, self.bytes_each / 2, self.bytes_each / 100),
        };
        for number in (0..self.count).step_by(step) {
            let mut file = File::options().write(true).open(path(top, number))?;
            file.seek(SeekFrom::Start(start))?;
            self.fill(file, bytes, &mut random)?;
        }
        Ok(())
    }

    fn fill(&self, mut file: File, bytes: u64, random: &mut SmallRng) -> Result<()> {
        let mut block = vec![b'.'; bytes.min(BLOCK) as usize];
        for written in (0..bytes).step_by(BLOCK as usize) {
            block.truncate((bytes - written).min(BLOCK) as usize);
            for record in block.chunks_mut(RECORD) {
                let length = self.random_in_a_record.min(record.len());
                random.fill_bytes(&mut record[..length]);
            }
            file.write_all(&block)?;
        }
        Ok(())
    }
}

fn directory(top: &Path, number: u64) -> PathBuf {
    top.join(format!("{:04}", number / FILES_PER_DIRECTORY))
}

fn path(top: &Path, number: u64) -> PathBuf {
    directory(top, number).join(format!("{number:07}"))
}
