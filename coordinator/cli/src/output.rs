//! Prints a response in the requested format.

use super::args::Format;
use super::exit::Exit;
use super::failure::Outcome;
use super::render::Show;
use super::streams::Streams;
use quorate_text::{clean_lines, json, yaml};

pub fn show(streams: &Streams, format: Format, response: &impl Show) -> Outcome<Exit> {
    streams.print(&text(streams, format, response)?)?;
    Ok(Exit::Ok)
}

pub fn text(streams: &Streams, format: Format, response: &impl Show) -> Outcome<String> {
    Ok(match format {
        Format::Table => response.table(&streams.out_style(false)),
        Format::Wide => response.table(&streams.out_style(true)),
        Format::Json => json::pretty(&json::document(response)?),
        Format::Yaml => yaml::to_yaml(&json::document(response)?),
        Format::Name => clean_lines(response.names()),
    })
}

/// Prints one event of a stream as a line of JSON.
pub fn json_line(streams: &Streams, event: &impl serde::Serialize) -> Outcome<()> {
    streams.print(&json::line(&json::document(event)?))
}
