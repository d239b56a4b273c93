//! Generates the wire types with protox, so that a builder needs no protoc.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo:rerun-if-changed=quorate");
    println!("cargo:rerun-if-changed=etcd");

    let ours = protox::compile(
        [
            "quorate/v1/common.proto",
            "quorate/v1/order.proto",
            "quorate/v1/result.proto",
            "quorate/v1/agent.proto",
            "quorate/v1/plan.proto",
            "quorate/v1/endpoint.proto",
            "quorate/v1/status.proto",
            "quorate/v1/access.proto",
            "quorate/v1/operator.proto",
        ],
        ["."],
    )?;
    // The descriptor lets a test walk every method against the authorization table.
    let out = std::path::PathBuf::from(std::env::var("OUT_DIR")?);
    let bytes = prost::Message::encode_to_vec(&ours);
    std::fs::write(out.join("descriptor.bin"), bytes)?;

    tonic_prost_build::configure()
        // BTreeMap keeps encodings, and so digests, the same from run to run.
        .btree_map(".")
        // Queues have room for dozens of messages, each as large as the largest kind.
        .boxed(".quorate.v1.AgentMessage.message.report")
        .boxed(".quorate.v1.AgentMessage.message.done")
        .boxed(".quorate.v1.AgentMessage.message.log_reply")
        .boxed(".quorate.v1.CoordinatorMessage.message.delivery")
        .codec_path("crate::codec::Lean")
        .type_attribute(".", "#[derive(serde::Serialize, serde::Deserialize)]")
        // Orders and marks that are written down outlive the release that wrote them: it did not know the newest fields.
        .message_attribute(".", "#[serde(default)]")
        .skip_debug([
            "quorate.v1.JoinMaterial",
            "quorate.v1.Delivery",
            "quorate.v1.OrderDone",
            "quorate.v1.EnrollRequest",
            "quorate.v1.CreateTokenResponse",
            "quorate.v1.FileChunk",
            "quorate.v1.SnapshotPart",
            "quorate.v1.SnapshotPart.part",
        ])
        .compile_fds(ours)?;

    let etcd = protox::compile(["etcd/rpc.proto"], ["."])?;
    tonic_prost_build::configure()
        .build_server(false)
        .compile_fds(etcd)?;
    Ok(())
}
