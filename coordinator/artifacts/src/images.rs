//! Reads the tags and architectures of an image archive without unpacking it, and refuses one that containerd could not import.

mod contents;
mod docker;
mod layout;
#[cfg(test)]
mod tests;

use contents::{Contents, Flaw, GZIP_MAGIC};
use flate2::read::MultiGzDecoder;
use quorate_proto::v1::{Code, Problem};
use std::collections::BTreeSet;
use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::Path;

#[derive(Debug, Default)]
pub struct Images {
    pub tags: BTreeSet<String>,
    /// Go's architecture names, which equal Debian's on all supported architectures.
    pub architectures: BTreeSet<String>,
}

pub fn inspect(path: &Path) -> Result<Images, Problem> {
    let file = File::open(path).map_err(|error| Flaw::Foreign(error.to_string()));
    let images = file.and_then(|file| read(BufReader::new(file)));
    images.map_err(|flaw| explain(flaw).at(path.display().to_string()))
}

fn explain(flaw: Flaw) -> Problem {
    match flaw {
        Flaw::Foreign(cause) => {
            Problem::new(Code::InvalidArtifact, "the file is not an image archive")
                .because(cause)
                .next("create one with `ctr images export` or `docker save`")
        }
        Flaw::Truncated(cause) => {
            Problem::new(Code::InvalidImageArchive, "the image archive is cut short or damaged")
                .because(cause)
                .next("copy or save it again, and check that the disk has room")
        }
        Flaw::Incomplete(cause) => {
            Problem::new(Code::InvalidImageArchive, "the image archive is incomplete")
                .because(cause)
                .next("save it again from its registry, as with `skopeo copy docker://IMAGE docker-archive:FILE:IMAGE`; `docker save` can leave out layers that images share")
        }
    }
}

fn read(mut file: impl BufRead) -> Result<Images, Flaw> {
    let is_zipped = file
        .fill_buf()
        .is_ok_and(|start| start.starts_with(&GZIP_MAGIC));
    let contents = match is_zipped {
        true => Contents::read(MultiGzDecoder::new(file))?,
        false => Contents::read(file)?,
    };
    let tags = BTreeSet::from_iter([docker::tags(&contents)?, layout::tags(&contents)?].concat());
    if tags.is_empty() && contents.lacks_end {
        return Err(Flaw::Truncated(
            "it ends before its list of images".to_owned(),
        ));
    }
    if tags.is_empty() {
        let has_index = contents.has(layout::INDEX) || contents.has(docker::MANIFEST);
        return Err(match !has_index && contents.has_parts_of_images() {
            true => Flaw::Truncated("it has parts of images, but no list of them".to_owned()),
            false => Flaw::Foreign("it contains no tagged image".to_owned()),
        });
    }
    // `docker save` writes both formats, and containerd then reads the OCI layout.
    let architectures = match (contents.has(layout::MARKER), contents.has(docker::MANIFEST)) {
        (true, _) => layout::verify(&contents)?,
        (false, true) => docker::verify(&contents)?,
        (false, false) => return Err(Flaw::Incomplete(format!("it lacks {}", layout::MARKER))),
    };
    Ok(Images {
        tags,
        architectures,
    })
}
