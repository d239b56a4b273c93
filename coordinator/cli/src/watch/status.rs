//! `quorate status --watch`, which redraws on every change.

use super::interrupt;
use super::status_cache::StatusCache;
use crate::args::Format;
use crate::connect::Api;
use crate::exit::Exit;
use crate::failure::Outcome;
use crate::output;
use crate::render::status::all_healthy;
use crate::streams::Streams;
use quorate_proto::v1::{StatusEvent, WatchStatusRequest};
use quorate_system::clock;
use quorate_text::units::rfc3339;
use std::time::Duration;
use tokio::time::sleep;
use tokio_stream::{Stream, StreamExt};
use tonic::Status;

/// The delay between reconnection attempts.
const RECONNECT_DELAY: Duration = Duration::from_secs(2);
/// Moving the cursor home and clearing after drawing avoids flicker.
const HOME: &str = "\x1b[H";
const CLEAR_BELOW: &str = "\x1b[J";
const CLEAR_LINE_END: &str = "\x1b[K\n";

/// Runs until Ctrl-C, and reconnects while the coordinator is unreachable.
pub async fn follow(api: &Api<'_>, cluster: String, format: Format) -> Outcome<Exit> {
    let streams = api.streams;
    let mut client = api.client.clone();
    let mut detach = interrupt();
    let mut healthy = true;
    loop {
        let request = WatchStatusRequest {
            cluster: cluster.clone(),
        };
        let watching = async {
            let events = client.watch_status(request).await?.into_inner();
            draw(streams, format, events, &mut healthy).await
        };
        let ended = tokio::select! {
            ended = watching => ended,
            () = &mut detach => break,
        };
        let failure = match ended {
            Ok(printed) => return printed.map(|()| Exit::Ok),
            Err(status) => api.failure(&status).await,
        };
        if failure.exit != Exit::Unreachable {
            return Err(failure);
        }
        streams.print_error(&failure);
        tokio::select! {
            () = sleep(RECONNECT_DELAY) => {}
            () = &mut detach => break,
        }
    }
    Ok(Exit::of_health(healthy))
}

/// Runs until the stream breaks or the output is closed.
pub async fn draw(
    streams: &Streams,
    format: Format,
    mut events: impl Stream<Item = Result<StatusEvent, Status>> + Unpin,
    healthy: &mut bool,
) -> Result<Outcome<()>, Status> {
    let mut cache = StatusCache::default();
    while let Some(event) = events.next().await.transpose()? {
        let more = event.more;
        if format == Format::Json
            && let Err(failure) = output::json_line(streams, &event)
        {
            return Ok(Err(failure));
        }
        cache.apply(event);
        if more {
            continue;
        }
        let state = cache.state();
        *healthy = all_healthy(&state);
        if format == Format::Json {
            continue;
        }
        let printed = output::text(streams, format, &state)
            .and_then(|text| streams.print(&frame(&text, streams.redraws, clock::unix_ms())));
        if printed.is_err() {
            return Ok(printed);
        }
    }
    Err(Status::unavailable("the coordinator closed the watch"))
}

fn frame(text: &str, redraw: bool, now_ms: i64) -> String {
    let time = rfc3339(now_ms);
    if redraw {
        let lines = format!("{time}\n\n{text}").replace('\n', CLEAR_LINE_END);
        format!("{HOME}{lines}{CLEAR_BELOW}")
    } else {
        format!("{time}\n{text}\n")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames() {
        assert_eq!(
            frame("a\nb\n", false, 1_795_225_380_000),
            "2026-11-21T01:43:00Z\na\nb\n\n"
        );
        let drawn = frame("a\n", true, 1_795_225_380_000);
        assert_eq!(
            drawn,
            "\x1b[H2026-11-21T01:43:00Z\x1b[K\n\x1b[K\na\x1b[K\n\x1b[J"
        );
    }
}
