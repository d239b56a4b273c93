//! Progress bars for transfers.

use super::streams::Streams;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressFinish, ProgressStyle};
use quorate_text::clean;

pub fn bytes(streams: &Streams, label: &str, size: Option<u64>) -> ProgressBar {
    bar(
        streams,
        label,
        size,
        "{msg}  {wide_bar} {binary_bytes}/{binary_total_bytes} {binary_bytes_per_sec}",
    )
}

pub fn percent(streams: &Streams, label: &str) -> ProgressBar {
    bar(streams, label, Some(100), "{msg}  {wide_bar} {percent}%")
}

/// The bar is shown only on a terminal, and disappears when it is dropped.
fn bar(streams: &Streams, label: &str, length: Option<u64>, template: &str) -> ProgressBar {
    let target = match streams.live && !streams.quiet {
        true => ProgressDrawTarget::stderr(),
        false => ProgressDrawTarget::hidden(),
    };
    let style =
        ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_bar());
    let bar = ProgressBar::with_draw_target(length, target).with_style(style);
    bar.with_message(clean(label).into_owned())
        .with_finish(ProgressFinish::AndClear)
}
