//! Opens a session: sends the agent's hello and reads the coordinator's welcome.

use super::failure::LinkFailure;
use super::{Handler, Link};
use quorate_proto::limits::MAX_MESSAGE_BYTES;
use quorate_proto::v1::agent_client::AgentClient;
use quorate_proto::v1::agent_message::Message as FromAgent;
use quorate_proto::v1::coordinator_message::Message as ToAgent;
use quorate_proto::v1::{AgentMessage, Code, CoordinatorMessage, Problem, Welcome};
use tokio::sync::mpsc::{self, Sender};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;
use tonic::transport::Channel;

/// Messages queued in the transport. The queue is short so that backpressure takes effect early.
pub const SEND_QUEUE: usize = 4;

pub(super) struct Established {
    pub sender: Sender<AgentMessage>,
    pub incoming: Streaming<CoordinatorMessage>,
    pub welcome: Welcome,
}

pub(super) async fn exchange_hello<H: Handler>(
    link: &Link<H>,
    endpoint: &str,
    channel: Channel,
) -> Result<Established, LinkFailure> {
    let failed = |status: tonic::Status| LinkFailure::from_status(endpoint, &status);
    let (sender, receiver) = mpsc::channel(SEND_QUEUE);
    let hello = AgentMessage::from(FromAgent::Hello(link.handler.hello()));
    sender.try_send(hello).map_err(|_| {
        Problem::new(
            Code::Link,
            "the session closed before the agent sent its hello",
        )
    })?;
    let mut client = AgentClient::new(channel)
        .max_decoding_message_size(MAX_MESSAGE_BYTES)
        .max_encoding_message_size(MAX_MESSAGE_BYTES);
    let call = client.session(ReceiverStream::new(receiver));
    let mut incoming = call.await.map_err(failed)?.into_inner();
    let first = incoming.message().await.map_err(failed)?;
    match first.ok_or_else(|| ended(endpoint))?.message {
        Some(ToAgent::Welcome(welcome)) => Ok(Established {
            sender,
            incoming,
            welcome,
        }),
        Some(ToAgent::Goodbye(goodbye)) => Err(ended(endpoint).because(goodbye.reason).into()),
        Some(_) | None => Err(Problem::new(
            Code::VersionMismatch,
            "the coordinator's first message is not a welcome",
        )
        .at(endpoint)
        .next("install the same version of quorate on the coordinator and on this node")
        .into()),
    }
}

pub fn ended(endpoint: &str) -> Problem {
    Problem::new(Code::SessionEnded, "the coordinator closed the session").at(endpoint)
}
