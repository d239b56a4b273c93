//! Generates the wire types with protox, so that the build needs no protoc.

use tonic_prost_build::{Builder, FileDescriptorSet};

/// Fields that were added to a message from which the coordinator computes a digest. The digest must not change while they are unset, or
/// an upgraded coordinator would reconfigure running nodes.
const OMITTED_BY_DEFAULT: &[&str] = &[
    "ApplicationChart.hostname_path",
    "ApplicationRelease.updates_from",
    "Chart.keep_data",
    "Chart.secrets",
    "Chart.timeout_seconds",
    "Check.disk_pressure",
    "CheckLine.caused_by",
    "ArtifactRef.operator",
    "ArtifactRef.pushed",
    "ChangeClaims.recreate",
    "ChangeClaims.grow",
    "Claim.awaits_growth",
    "Claim.shared",
    "Claim.definition",
    "ClusterConfig.containerd_version",
    "ClusterConfig.defaults",
    "ClusterConfig.etcd_servers",
    "ClusterConfig.external_balancer",
    "ClusterConfig.hardening",
    "ClusterConfig.node_local",
    "ClusterConfig.out_of_service",
    "ClusterConfig.restore",
    "ConfigureLoadBalancer.scope",
    "ConfigureLoadBalancer.stats_addresses",
    "ConfigureLoadBalancer.virtual_ip",
    "Finding.repair",
    "Finding.reason",
    "Frontend.service",
    "Frontend.source_ranges",
    "Manifest.chart",
    "Manifest.pod_security",
    "Manifest.wait",
    "Markers.patch",
    "NodeConfig.coordinator",
    "NodeConfig.etcd",
    "NodeConfig.provider_id",
    "NodeConfig.secondary_address",
    "Reset.is_forgotten",
    "Reset.volume_roots",
    "NodeProgress.reason",
];

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo:rerun-if-changed=quorate");
    println!("cargo:rerun-if-changed=etcd");

    let ours = protox::compile(
        [
            "quorate/v1/common.proto",
            "quorate/v1/volumes.proto",
            "quorate/v1/entrances.proto",
            "quorate/v1/uninstall.proto",
            "quorate/v1/order.proto",
            "quorate/v1/result.proto",
            "quorate/v1/storage.proto",
            "quorate/v1/workloads.proto",
            "quorate/v1/agent.proto",
            "quorate/v1/plan.proto",
            "quorate/v1/endpoint.proto",
            "quorate/v1/status.proto",
            "quorate/v1/access.proto",
            "quorate/v1/coordinators.proto",
            "quorate/v1/notifications.proto",
            "quorate/v1/application.proto",
            "quorate/v1/operator.proto",
        ],
        ["."],
    )?;
    // The descriptor lets a test walk every method against the authorization table.
    let out = std::path::PathBuf::from(std::env::var("OUT_DIR")?);
    let bytes = prost::Message::encode_to_vec(&ours);
    std::fs::write(out.join("descriptor.bin"), bytes)?;

    let builder =
        OMITTED_BY_DEFAULT
            .iter()
            .fold(tonic_prost_build::configure(), |builder, field| {
                let attribute = r#"#[serde(skip_serializing_if = "crate::is_default")]"#;
                builder.field_attribute(format!(".quorate.v1.{field}"), attribute)
            });
    keep_json_names(builder, &ours)
        // BTreeMap keeps encodings, and so digests, the same from run to run.
        .btree_map(".")
        // Queues have room for dozens of messages, each as large as the largest kind.
        .boxed(".quorate.v1.AgentMessage.message.report")
        .boxed(".quorate.v1.AgentMessage.message.done")
        .boxed(".quorate.v1.AgentMessage.message.log_reply")
        .boxed(".quorate.v1.ArtifactRef.pushed")
        .boxed(".quorate.v1.CoordinatorMessage.message.delivery")
        .boxed(".quorate.v1.LogQuery.container")
        .boxed(".quorate.v1.LogQuery.workloads")
        .boxed(".quorate.v1.OrderResult.discovered_cluster")
        .boxed(".quorate.v1.OrderResult.discovered_node")
        .boxed(".quorate.v1.OrderResult.inventory")
        .boxed(".quorate.v1.OrderResult.decryption")
        .boxed(".quorate.v1.OrderResult.entrances")
        .boxed(".quorate.v1.Pace.node_ports")
        .codec_path("crate::codec::SmallBufferCodec")
        .type_attribute(".", "#[derive(serde::Serialize, serde::Deserialize)]")
        // Stored orders and markers may come from an earlier release, which lacked the newest fields.
        .message_attribute(".", "#[serde(default)]")
        .skip_debug([
            "quorate.v1.JoinMaterial",
            "quorate.v1.FlagFile",
            "quorate.v1.Withheld",
            "quorate.v1.AptSource",
            "quorate.v1.Delivery",
            "quorate.v1.OrderDone",
            "quorate.v1.EnrollRequest",
            "quorate.v1.CreateTokenResponse",
            "quorate.v1.FileChunk",
            "quorate.v1.OpenConsoleResponse",
            "quorate.v1.ExportClusterResponse",
            "quorate.v1.ExternalEtcd",
            "quorate.v1.Proxy",
            "quorate.v1.Registry",
            "quorate.v1.SetNotificationsRequest",
            "quorate.v1.Chart",
            "quorate.v1.ConfigureApplicationRequest",
            "quorate.v1.HttpsAnswer",
            "quorate.v1.GeneratedPassword",
            "quorate.v1.ShowApplicationPasswordsResponse",
            "quorate.v1.OutboundAnswer",
            "quorate.v1.CertificateFile",
            "quorate.v1.Restore",
            "quorate.v1.CommandOutput",
            "quorate.v1.RunApplicationCommandRequest",
            "quorate.v1.SetApplicationBackupsRequest",
            "quorate.v1.ImportSnapshotRequest",
            "quorate.v1.ImportSnapshotRequest.part",
            "quorate.v1.ImportVolumeRequest",
            "quorate.v1.ImportVolumeRequest.part",
            "quorate.v1.BackupPart",
            "quorate.v1.BackupPart.part",
            "quorate.v1.PackPiece",
            "quorate.v1.BackupAnswer",
            "quorate.v1.BackupAnswer.answer",
            "quorate.v1.PackOffer",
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

/// A renamed field states its earlier name as `json_name`. JSON output and stored records keep using that name.
fn keep_json_names(mut builder: Builder, files: &FileDescriptorSet) -> Builder {
    let capitalize = |word: &str| word[..1].to_uppercase() + &word[1..];
    for message in files.file.iter().flat_map(|file| &file.message_type) {
        for field in &message.field {
            // Without the option, `json_name` is the field's name in camelCase.
            let json_name = field.json_name();
            if json_name.eq_ignore_ascii_case(&field.name().replace('_', "")) {
                continue;
            }
            // A field of a oneof becomes an enum variant.
            let (scope, name) = match field.oneof_index {
                Some(index) => (
                    format!(
                        "{}.{}",
                        message.name(),
                        message.oneof_decl[index as usize].name()
                    ),
                    json_name.split('_').map(capitalize).collect(),
                ),
                None => (message.name().to_owned(), json_name.to_owned()),
            };
            let path = format!(".quorate.v1.{scope}.{}", field.name());
            builder = builder.field_attribute(path, format!("#[serde(rename = {name:?})]"));
        }
    }
    builder
}
