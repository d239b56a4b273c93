//! Reads a local chart as an archive. All that quorate derives from a chart comes from that archive, never from its directory.

mod directory;
mod ignore;
mod pattern;
#[cfg(test)]
mod tests;

pub use directory::files;

use super::bundle;
use flate2::Compression;
use flate2::write::GzEncoder;
use quorate_proto::limits::MAX_MESSAGE_BYTES;
use quorate_proto::v1::{Code, Problem};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

/// Reads a chart's archive, or packs its directory.
pub fn read(path: &Path) -> Result<Vec<u8>, Problem> {
    let archive = match path.join(directory::METADATA).is_file() {
        true => pack(path, &files(path)?),
        false => read_archive(path),
    };
    archive.map_err(|error| {
        let what = format!("cannot read the chart {}: {error}", path.display());
        if error.kind() == io::ErrorKind::FileTooLarge {
            let next = "an add-on's .tgz file must be smaller than 3 MiB; move its large files into an image";
            return Problem::new(Code::FileTooLarge, what).next(next);
        }
        Problem::new(Code::FileUnreadable, what).next(
            "give the path of a chart's directory or .tgz file; a chart in a repository needs repo and version",
        )
    })
}

fn read_archive(path: &Path) -> io::Result<Vec<u8>> {
    let metadata = path.metadata()?;
    if metadata.is_dir() {
        return Err(io::Error::other("it has no Chart.yaml"));
    }
    if !metadata.is_file() {
        return Err(io::Error::other("it is not a file"));
    }
    if metadata.len() > MAX_MESSAGE_BYTES as u64 {
        let size = quorate_text::units::bytes(metadata.len());
        let what = format!("it has {size}, which is too large");
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, what));
    }
    fs::read(path)
}

/// The same files always give the same bytes, also in another release of quorate: other bytes would upgrade the chart's release.
fn pack(chart: &Path, files: &[PathBuf]) -> io::Result<Vec<u8>> {
    let mut archive = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::default()));
    for path in files {
        let named = |error| io::Error::other(format!("{}: {error}", path.display()));
        let file = File::open(chart.join(path)).map_err(named)?;
        let size = file.metadata()?.len();
        let name = Path::new("chart").join(path);
        bundle::append(&mut archive, &name.to_string_lossy(), size, file)?;
    }
    archive.into_inner()?.finish()
}
