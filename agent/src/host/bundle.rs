//! A bundle is the list of CAs or keys that a program accepts. The first of them is the one that signs or encrypts.

use super::files;
use quorate_proto::v1::{Code, KeyStage, Problem};
use std::fs::File;
use std::path::Path;

/// The blocks of a PEM text, each ending in one newline.
pub fn blocks(pem: &str) -> Vec<String> {
    let mut all = Vec::new();
    let mut open = None;
    for line in pem.lines().map(str::trim) {
        if line.starts_with("-----BEGIN ") {
            open = Some(String::new());
        }
        if let Some(block) = &mut open {
            block.extend([line, "\n"]);
        }
        if line.starts_with("-----END ") {
            all.extend(open.take());
        }
    }
    all
}

pub fn read(file: &Path) -> Result<Vec<String>, Problem> {
    files::read_text(file).map(|text| blocks(&text))
}

/// The file keeps its time of modification, which for the cluster's CA is when the node joined.
pub fn write(file: &Path, blocks: &[String]) -> Result<(), Problem> {
    let modified = file.metadata().and_then(|it| it.modified());
    files::write_like(file, file, blocks.concat().as_bytes())?;
    // With a later time, a reset only leaves more files in place.
    let _ = modified.and_then(|time| File::open(file)?.set_modified(time));
    Ok(())
}

/// The bundle at a stage of the rotation to `new`. A stage that would drop the one in use is refused.
pub fn at_stage<T: Clone + PartialEq>(
    bundle: &[T],
    new: &T,
    stage: KeyStage,
) -> Result<Vec<T>, Problem> {
    let others = Vec::from_iter(bundle.iter().filter(|it| *it != new).cloned());
    let alone = vec![new.clone()];
    let is_in_use = bundle.first() == Some(new);
    match stage {
        KeyStage::Trust if bundle.contains(new) => Ok(bundle.to_vec()),
        KeyStage::Trust => Ok([others, alone].concat()),
        KeyStage::Sign => Ok([alone, others].concat()),
        KeyStage::Retire if is_in_use => Ok(alone),
        KeyStage::Undo if !is_in_use => Ok(others),
        KeyStage::Retire | KeyStage::Undo | KeyStage::Unspecified => Err(Problem::new(
            Code::RefusedKeys,
            "the key that this step would remove is in use",
        )
        .because(
            "the keys were changed by hand, or the coordinator was restored from an earlier backup",
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_stage_is_safe_to_repeat_and_keeps_the_key_in_use() {
        let stages = [
            ("o", KeyStage::Trust, Some("on")),
            ("on", KeyStage::Sign, Some("no")),
            ("no", KeyStage::Retire, Some("n")),
            ("on", KeyStage::Undo, Some("o")),
            ("no", KeyStage::Trust, Some("no")),
            ("on", KeyStage::Retire, None),
            ("no", KeyStage::Undo, None),
        ];
        for (before, stage, after) in stages {
            for bundle in [before].into_iter().chain(after) {
                let found = at_stage(bundle.as_bytes(), &b'n', stage).ok();
                assert_eq!(
                    found.as_deref(),
                    after.map(str::as_bytes),
                    "{bundle} {stage:?}"
                );
            }
        }
    }

    #[test]
    fn comments_and_line_endings_do_not_count() {
        let block = "-----BEGIN A-----\nQQ==\n-----END A-----\n";
        let text = format!("# ours\n{block}{}", block.replace('\n', "\r\n").trim_end());
        assert_eq!(blocks(&text), [block; 2]);
    }
}
