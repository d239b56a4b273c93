//! `quorate import`.

use super::apply;
use crate::cli::exit::Exit;
use crate::cli::failure::Outcome;
use crate::cli::streams::Streams;
use crate::spec::import;
use crate::text::{clean, one_line};
use std::path::PathBuf;

pub fn run(streams: &Streams, paths: &[PathBuf]) -> Outcome<Exit> {
    let (mut inputs, mut labels) = (Vec::new(), Vec::new());
    for path in paths {
        let (text, label) = apply::read_text(streams, path)?;
        inputs.push(import::read(&text).map_err(|problem| problem.at(&label))?);
        labels.push(label);
    }
    let imported = import::convert(inputs).map_err(|problem| problem.at(labels.join(", ")))?;
    let lines = imported.text.lines().map(|it| format!("{}\n", clean(it)));
    streams.print(&String::from_iter(lines))?;
    for (title, items) in [
        (
            "These have no counterpart, and were left out:",
            imported.left_out,
        ),
        ("Before you apply the file:", imported.to_do),
    ] {
        if !items.is_empty() {
            let items = String::from_iter(items.iter().map(|it| format!("\n  - {}", one_line(it))));
            streams.note(format!("\n{title}{items}"));
        }
    }
    Ok(Exit::Ok)
}
