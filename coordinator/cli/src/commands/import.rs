//! `quorate import`.

use super::apply;
use crate::exit::Exit;
use crate::failure::Outcome;
use crate::streams::Streams;
use quorate_spec::import;
use quorate_text::{clean_lines, one_line};
use std::path::PathBuf;

pub fn run(streams: &Streams, paths: &[PathBuf]) -> Outcome<Exit> {
    let mut inputs = Vec::new();
    let mut labels = Vec::new();
    for path in paths {
        let (text, label) = apply::read_text(streams, path)?;
        inputs.push(import::read(&text).map_err(|problem| problem.at(&label))?);
        labels.push(label);
    }
    let imported = import::convert(inputs).map_err(|problem| problem.at(labels.join(", ")))?;
    streams.print(&clean_lines(imported.text.lines()))?;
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
