//! What a backup holds, and what a rebuilt site would need besides (pure).

use super::archive::Contents;
use super::file;
use quorate_artifacts::{Platform, closure};
use quorate_proto::coordinators::PACKAGE;
use quorate_proto::kubeadm::encryption::{Key, Provider};
use quorate_proto::limits::AGENT_PACKAGE;
use quorate_proto::v1::{ArtifactRef, Code, Decryption, FlagFileKind, Problem};
use quorate_spec::Spec;
use quorate_spec::addons::{self, Source};
use quorate_state::artifacts::is_program;
use quorate_state::migrations;
use quorate_state::{ClusterRecord, desired, images};
use quorate_store::{Kind, Prefix};
use std::collections::BTreeSet;

/// What the coordinator had stored at the time of the backup.
pub struct Inventory {
    pub spec: Spec,
    /// The unfinished one, in JSON. The coordinator's own record may be newer than the backup, or gone.
    pub key_rotation: String,
    /// Secret. The HTTPS certificate that quorate has issued, with its CA, in JSON. It is empty if there is none.
    pub issued_certificate: String,
    /// Secret. The settings of the notifications, in JSON. It is empty if there are none.
    pub notifications: String,
    pub artifacts: Vec<ArtifactRef>,
}

impl Inventory {
    pub fn read(contents: &Contents, cluster: &str) -> Result<Self, Problem> {
        let records = migrations::migrated(&file::read(contents.coordinator.as_slice())?.records)?;
        let record: ClusterRecord = records
            .read(&quorate_store::Key::cluster(cluster))?
            .ok_or_else(|| {
                Problem::new(
                    Code::BackupDamaged,
                    "the backup does not have the cluster's record",
                )
                .at(cluster)
                .next("choose another backup")
            })?;
        let rotation = record
            .keys
            .rotation
            .map(|rotation| serde_json::json!(rotation).to_string());
        let issued = record
            .issued
            .map(|issued| serde_json::json!(issued).to_string());
        let notifications =
            records.read::<serde_json::Value>(&quorate_store::Key::notifications())?;
        Ok(Inventory {
            notifications: notifications.map(|it| it.to_string()).unwrap_or_default(),
            spec: record.spec,
            key_rotation: rotation.unwrap_or_default(),
            issued_certificate: issued.unwrap_or_default(),
            artifacts: records.values(&Prefix::all(Kind::Artifact))?,
        })
    }

    /// The add-ons of the backup's cluster file as attachments, wherever they had come from.
    pub fn addons(&self, file: &str) -> Vec<(Source, String)> {
        let contents = self
            .spec
            .listed_addons()
            .iter()
            .map(|addon| match &addon.chart {
                Some(chart) => chart.archive.clone(),
                None => addon.yaml.clone(),
            });
        addons::sources(file).into_iter().zip(contents).collect()
    }

    /// The packages, programs and images that the cluster needs and that no artifact has.
    pub fn lacking(&self) -> BTreeSet<String> {
        let spec = &self.spec;
        let held = &self.artifacts;
        let has_program = |name: &str| held.iter().any(|artifact| is_program(artifact, name));
        let mut packages = BTreeSet::from([PACKAGE, AGENT_PACKAGE].map(str::to_owned));
        let mut lacking = BTreeSet::new();
        for node in spec.nodes.iter() {
            packages.extend(desired::needs(spec, node, Platform::default()).packages);
            let missing = images::missing(spec, &node.config, held);
            lacking.extend(missing.iter().map(|image| format!("the image {image}")));
        }
        packages.retain(|name| !has_program(name));
        let missing = closure(&Vec::from_iter(packages), held, "").missing;
        lacking.extend(missing.iter().map(|name| format!("the package {name}")));
        if spec.has_charts() && !has_program("helm") {
            lacking.insert("the program helm".to_owned());
        }
        lacking
    }
}

/// What the control planes used, and no backup can hold.
pub fn outside(contents: &Contents, keys: &[Key]) -> BTreeSet<String> {
    let omitted = contents
        .flag_files
        .iter()
        .filter(|file| file.kind() == FlagFileKind::Omitted);
    let services = keys.iter().filter(|key| key.provider == Provider::Kms);
    omitted
        .map(|file| {
            format!(
                "{} on each control plane, which is too large or no regular file",
                file.path
            )
        })
        .chain(services.map(|key| {
            format!(
                "the KMS {:?} and its plugin on each control plane",
                key.name
            )
        }))
        .collect()
}

/// One problem for each key that the backup lacks.
pub fn unreadable(decryption: &Decryption) -> Vec<Problem> {
    let problem = |(key, count): (&String, &u64)| {
        Problem::new(Code::BackupIncomplete, format!("the backup's keys cannot decrypt {count} of its objects"))
            .because(format!("they need the key {key}, which a control plane's file lacked, or which an agent older than 0.4.0 has left out"))
            .next("keep a copy of the encryption configuration away from the site; correct the cause, and run: quorate snapshot create")
    };
    decryption.failed.iter().map(problem).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_proto::v1::ArtifactKind;

    #[test]
    fn what_no_artifact_has_is_named() {
        let text = "{name: c, distribution: kubeadm, version: v1.33.4, nodes: [{name: a, address: 10.0.0.1, roles: [control-plane]}]}";
        let spec = quorate_spec::resolve::resolve(text, &Default::default(), &|_| None).unwrap();
        let program = |(name, version): (&str, &str)| ArtifactRef {
            name: name.into(),
            version: version.into(),
            kind: ArtifactKind::Binary.into(),
            ..ArtifactRef::default()
        };
        let artifacts = [("kubeadm", "1.33.4"), ("kubelet", "1.32.1")]
            .map(program)
            .to_vec();
        let lacking = Inventory {
            notifications: String::new(),
            spec,
            key_rotation: String::new(),
            issued_certificate: String::new(),
            artifacts,
        }
        .lacking();
        let names = |part: &str| lacking.iter().any(|line| line.contains(part));
        let expected = ["kubelet=1.33.4", "kube-apiserver:v1.33.4", PACKAGE];
        assert!(
            expected.into_iter().all(names) && !names("kubeadm"),
            "{lacking:?}"
        );
    }
}
