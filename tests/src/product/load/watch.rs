//! Keeps watches open.

use super::call::Caller;
use super::connection::to_the_end;
use h2::RecvStream;
use http::Response;
use std::sync::Arc;
use std::time::Duration;

/// The pause between attempts to reopen a watch.
const PAUSE: Duration = Duration::from_millis(200);

/// Reads a watch forever. Each time it ends, that is counted and the watch is reopened.
pub async fn hold(caller: Arc<Caller>, first: Response<RecvStream>) {
    let through = caller.target().to_string();
    let mut open = Some(first);
    loop {
        if let Some(response) = open.take() {
            let why = end_of(response.into_body()).await;
            caller.tally().watch_ended(&through, &why);
        }
        match caller.watch().await {
            Ok(response) => open = Some(response),
            Err(_) => tokio::time::sleep(PAUSE).await,
        }
    }
}

async fn end_of(body: RecvStream) -> String {
    match to_the_end(body).await {
        Ok(Some(trailers)) => format!("ended by the server: {trailers:?}"),
        Ok(None) => "ended".to_owned(),
        Err(failure) => failure.to_string(),
    }
}
