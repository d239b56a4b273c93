//! Lists the files of a chart's directory that `helm package` would pack.

use super::ignore::{self, Kind, Rules};
use quorate_proto::v1::{Code, Problem};
use std::fmt::Display;
use std::fs::{self, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

pub const METADATA: &str = "Chart.yaml";
/// Helm unpacks no larger chart.
const MAX_BYTES: u64 = 100 * 1024 * 1024;
/// Far more than a chart has. Links can make a few directories look like countless ones.
const MAX_ENTRIES: usize = 100_000;

/// The paths below `chart`, in order.
///
/// Unlike Helm, it leaves out `.helmignore` itself. That has no effect in an archive, and would give a new digest to a chart that
/// quorate 0.4.0 has installed.
pub fn files(chart: &Path) -> Result<Vec<PathBuf>, Problem> {
    let rules = Rules::read(chart)?;
    rules.require(METADATA)?;
    let mut walk = Walk {
        chart,
        rules,
        ancestors: Vec::new(),
        entries: 0,
        bytes: 0,
        found: Vec::new(),
    };
    walk.enter(Path::new(""))?;
    Ok(walk.found)
}

struct Walk<'a> {
    chart: &'a Path,
    rules: Rules,
    /// The device and inode of each directory that is being read.
    ancestors: Vec<(u64, u64)>,
    entries: usize,
    bytes: u64,
    found: Vec<PathBuf>,
}

impl Walk<'_> {
    fn enter(&mut self, directory: &Path) -> Result<(), Problem> {
        let full = self.chart.join(directory);
        let metadata = full.metadata().map_err(|error| unpackable(&full, error))?;
        let identity = (metadata.dev(), metadata.ino());
        if self.ancestors.contains(&identity) {
            return Err(unpackable(&full, "it leads to a directory that holds it"));
        }
        self.ancestors.push(identity);
        for name in sorted_names(&full).map_err(|error| unpackable(&full, error))? {
            self.visit(directory.join(name))?;
        }
        self.ancestors.pop();
        Ok(())
    }

    /// A link counts as what it leads to, under its own name.
    fn visit(&mut self, path: PathBuf) -> Result<(), Problem> {
        let full = self.chart.join(&path);
        self.entries += 1;
        if self.entries > MAX_ENTRIES {
            let cause = format!("the chart has more than {MAX_ENTRIES} files");
            return Err(unpackable(&full, cause));
        }
        let metadata = full.metadata();
        let kind = match metadata.as_ref().is_ok_and(Metadata::is_dir) {
            true => Kind::Directory,
            false => Kind::File,
        };
        if self.rules.ignores(&path.to_string_lossy(), kind) {
            return Ok(());
        }
        let metadata = metadata.map_err(|error| unpackable(&full, error))?;
        if metadata.is_dir() {
            return self.enter(&path);
        }
        if !metadata.is_file() {
            return Err(unpackable(&full, "it is not a regular file"));
        }
        if path.ends_with(ignore::FILE) || is_in_disabled_subchart(&path) {
            return Ok(());
        }
        self.bytes += metadata.len();
        if self.bytes > MAX_BYTES {
            return Err(unpackable(&full, "the chart is larger than 100 MiB"));
        }
        self.found.push(path);
        Ok(())
    }
}

fn sorted_names(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(directory)? {
        names.push(PathBuf::from(entry?.file_name()));
    }
    names.sort();
    Ok(names)
}

/// Helm skips what starts with `_` or `.` in a chart's or a subchart's `charts`, except for provenance files.
fn is_in_disabled_subchart(path: &Path) -> bool {
    let path = path.to_string_lossy();
    let parts = Vec::from_iter(path.split('/'));
    let (pairs, _) = parts.as_chunks();
    let mut subcharts = pairs.iter().take_while(|[folder, _]| *folder == "charts");
    subcharts.any(|[_, name]| name.starts_with(['_', '.'])) && !path.ends_with(".prov")
}

fn unpackable(path: &Path, cause: impl Display) -> Problem {
    let what = format!("cannot pack {}: {cause}", path.display());
    Problem::new(Code::FileUnreadable, what)
        .next("correct or remove it, or add it to the chart's .helmignore")
}
