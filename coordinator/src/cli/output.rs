//! Prints a response in the requested format.

use super::args::Format;
use super::console::Console;
use super::failure::Outcome;
use super::render::Show;
use crate::text::{clean, json, yaml};

pub fn show(console: &Console, format: Format, response: &impl Show) -> Outcome<()> {
    console.print(&text(console, format, response)?)
}

pub fn text(console: &Console, format: Format, response: &impl Show) -> Outcome<String> {
    Ok(match format {
        Format::Table => response.table(&console.out_style(false)),
        Format::Wide => response.table(&console.out_style(true)),
        Format::Json => json::pretty(&json::document(response)?),
        Format::Yaml => yaml::to_yaml(&json::document(response)?),
        Format::Name => response
            .names()
            .iter()
            .map(|name| clean(name).into_owned() + "\n")
            .collect(),
    })
}

/// Prints one event of a stream as a line of JSON.
pub fn json_line(console: &Console, event: &impl serde::Serialize) -> Outcome<()> {
    console.print(&json::line(&json::document(event)?))
}
