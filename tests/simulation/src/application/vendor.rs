//! A vendor who publishes good and bad versions of one chart, as installer files.

use crate::cluster::NAME;
use crate::random::Random;
use data_encoding::BASE64;
use flate2::Compression;
use flate2::write::GzEncoder;
use quorate_installer::SigningKey;
use quorate_model::helm::DeletePolicy::{BeforeHookCreation, HookFailed, HookSucceeded};
use quorate_model::helm::{Chart, DeletePolicy, Hook, HookEvent, Kind, Object, Pods};
use quorate_proto::v1::{self, ApplicationChart, ApplicationRelease};

pub const CHART: &str = "app";
/// The model's workloads have their claims there.
pub const NAMESPACE: &str = "default";
/// Nothing is sent to this location, because the simulation stands in for the backups.
const BACKUPS: &str = "{location: 's3://backups', recipient: age1gda4tfrsnyr8rjkc9f75tu6ncq5lht70kl8vgrn2xal6k2hkzaqqghw7am, \
    s3: {endpoint: 'https://s3.invalid', accessKeyID: a, secretAccessKey: b}}";
/// Longer than a chart's timeout.
const SLOW_HOOK_MS: u64 = 320_000;
/// A hook that takes this long ends only if someone interrupts it.
pub const HANGS_MS: u64 = u64::MAX;
const DELETE_POLICIES: [&[DeletePolicy]; 4] = [
    &[],
    &[HookSucceeded],
    &[HookSucceeded, HookFailed],
    &[BeforeHookCreation, HookSucceeded],
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flaw {
    FailingHook,
    HangingHook,
    CrashingPod,
    InvalidObject,
}

impl Flaw {
    pub const ALL: [Flaw; 4] = [
        Flaw::FailingHook,
        Flaw::HangingHook,
        Flaw::CrashingPod,
        Flaw::InvalidObject,
    ];
}

#[derive(Clone, Debug)]
pub struct Version {
    pub name: String,
    pub chart: Chart,
    /// In base64. It has only the chart's name and version, and stands for `chart` in an order.
    pub archive: String,
}

pub struct Vendor {
    random: Random,
    published: u32,
    delete_policies: Vec<DeletePolicy>,
    names_hooks_by_version: bool,
}

impl Vendor {
    pub fn new(mut random: Random) -> Self {
        Vendor {
            delete_policies: random.pick(&DELETE_POLICIES).to_vec(),
            names_hooks_by_version: random.chance(300),
            published: 0,
            random,
        }
    }

    /// Any version may drop or add a claim, have a slow hook, or have a rollback hook that fails.
    pub fn publish(&mut self, flaw: Option<Flaw>) -> Version {
        self.published += 1;
        let name = format!("{}.0.0", self.published);
        let chart = Chart {
            objects: self.objects(&name, flaw),
            hooks: self.hooks(flaw),
        };
        Version {
            archive: archive(&name).expect("it is written to memory"),
            name,
            chart,
        }
    }

    fn objects(&mut self, version: &str, flaw: Option<Flaw>) -> Vec<Object> {
        let object = |name: &str, kind, content: &str| Object {
            name: name.to_owned(),
            kind,
            content: content.to_owned(),
        };
        let pods = match flaw {
            Some(Flaw::CrashingPod) => Pods::Crash,
            Some(Flaw::InvalidObject) => Pods::Invalid,
            Some(Flaw::FailingHook | Flaw::HangingHook) | None => Pods::Serve,
        };
        let mut objects = vec![
            object("settings", Kind::ConfigMap, version),
            object("database", Kind::Claim, ""),
            object("uploads", Kind::Claim, ""),
        ];
        objects.retain(|_| self.random.chance(650));
        objects.push(object("web", Kind::Deployment(pods), version));
        objects
    }

    fn hooks(&mut self, flaw: Option<Flaw>) -> Vec<Hook> {
        use HookEvent::*;
        let mut hooks = vec![self.hook("migrate", &[PreInstall, PreUpgrade])];
        if self.random.chance(500) {
            hooks.push(self.hook("reindex", &[PostInstall, PostUpgrade]));
        }
        let at = self.random.between(1, hooks.len() as u64) as usize - 1;
        match flaw {
            Some(Flaw::FailingHook) => hooks[at].fails = true,
            Some(Flaw::HangingHook) => hooks[at].lasts_ms = HANGS_MS,
            _ if self.random.chance(50) => hooks[at].lasts_ms = SLOW_HOOK_MS,
            Some(Flaw::CrashingPod | Flaw::InvalidObject) | None => {}
        }
        if self.random.chance(400) {
            let event = *self.random.pick(&[PreRollback, PostRollback]);
            let mut hook = self.hook("revert", &[event]);
            hook.fails = self.random.chance(300);
            hooks.push(hook);
        }
        hooks
    }

    fn hook(&mut self, name: &str, events: &[HookEvent]) -> Hook {
        let longest_ms = *self.random.pick(&[3_000, 15_000, 45_000]);
        Hook {
            name: match self.names_hooks_by_version {
                true => format!("{name}-{}", self.published),
                false => name.to_owned(),
            },
            events: events.to_vec(),
            delete_policies: self.delete_policies.clone(),
            lasts_ms: self.random.between(500, longest_ms),
            fails: false,
        }
    }
}

impl Version {
    /// It has no artifacts.
    pub fn installer(&self) -> Vec<u8> {
        let chart = v1::Chart {
            archive: self.archive.clone(),
            namespace: NAMESPACE.to_owned(),
            ..v1::Chart::default()
        };
        let release = ApplicationRelease {
            name: NAME.to_owned(),
            version: self.name.clone(),
            cluster_file: format!(
                "{{name: {NAME}, distribution: kubeadm, version: v1.33.4, nodes: [], storage: {{local: {{}}}}, backups: {BACKUPS}}}"
            ),
            charts: vec![ApplicationChart {
                name: CHART.to_owned(),
                chart: Some(chart),
                ..ApplicationChart::default()
            }],
            ..ApplicationRelease::default()
        };
        let key = SigningKey::from_pem(&SigningKey::pem(&[1; 32])).expect("a valid key");
        quorate_installer::head(&release, &key).expect("a small release")
    }
}

fn archive(version: &str) -> std::io::Result<String> {
    let text = format!("apiVersion: v2\nname: {CHART}\nversion: {version}\n");
    let mut header = tar::Header::new_gnu();
    header.set_size(text.len() as u64);
    let mut archive = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::fast()));
    archive.append_data(&mut header, "chart/Chart.yaml", text.as_bytes())?;
    Ok(BASE64.encode(&archive.into_inner()?.finish()?))
}
