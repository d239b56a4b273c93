//! An archive travels compressed with zstd, in any number of frames.

use std::io::{self, BufRead, Cursor, Read, Write};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};

/// The fastest of zstd's ordinary levels.
pub const LEVEL: i32 = 1;
/// What the unpacker writes at a time.
const BLOCK_BYTES: usize = 512 << 10;
const BLOCKS_AHEAD: usize = 4;

type Block = io::Result<Vec<u8>>;

pub fn compressing<W: Write>(out: W) -> io::Result<zstd::Encoder<'static, W>> {
    zstd::Encoder::new(out, LEVEL)
}

/// A thread decompresses ahead of the reader. It ends with its input, or at its next block after this is dropped.
pub struct Decompressed {
    blocks: Receiver<Block>,
    present: Cursor<Vec<u8>>,
    has_ended: bool,
}

impl Decompressed {
    pub fn new(input: impl Read + Send + 'static) -> io::Result<Self> {
        let decoder = zstd::Decoder::new(input)?;
        let (sender, blocks) = sync_channel(BLOCKS_AHEAD);
        std::thread::Builder::new().spawn(move || pass_on(decoder, &sender))?;
        Ok(Decompressed {
            blocks,
            present: Cursor::default(),
            has_ended: false,
        })
    }

    /// Whether the reader has met the input's end or its error.
    pub fn has_ended(&self) -> bool {
        self.has_ended
    }
}

/// An empty block is the end. What precedes an error is passed on too.
fn pass_on(mut input: impl Read, sender: &SyncSender<Block>) -> Option<()> {
    loop {
        let mut block = Vec::with_capacity(BLOCK_BYTES);
        let read = (&mut input)
            .take(BLOCK_BYTES as u64)
            .read_to_end(&mut block);
        if !block.is_empty() {
            sender.send(Ok(block)).ok()?;
        }
        if !matches!(read, Ok(BLOCK_BYTES)) {
            return sender.send(read.map(|_| Vec::new())).ok();
        }
    }
}

impl BufRead for Decompressed {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        if !self.has_ended && self.present.fill_buf()?.is_empty() {
            let block = self.blocks.recv().map_err(io::Error::other).flatten();
            self.has_ended = !block.as_ref().is_ok_and(|it| !it.is_empty());
            self.present = Cursor::new(block?);
        }
        self.present.fill_buf()
    }

    fn consume(&mut self, amount: usize) {
        self.present.consume(amount);
    }
}

impl Read for Decompressed {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.fill_buf()?;
        self.present.read(buffer)
    }
}
