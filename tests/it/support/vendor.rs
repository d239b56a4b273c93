//! Builds installers of the example, in the storage that all hosts share. The host that builds them gets nothing installed.

pub mod database;

use crate::support::fleets::{edit, sh};
use crate::support::timing::timed;
use anyhow::{Context, Result};
use quorate_installer::{Installer, SigningKey, head, open};
use quorate_proto::coordinators::PACKAGE;
use quorate_tests::kit;
use quorate_tests::lab::Lab;
use quorate_tests::product::packages::root;
use quorate_tests::product::vendor::{gather_artifacts, write_cluster_file};
use std::fs;
use std::os::unix::fs::{FileExt, PermissionsExt};

/// The database's password, which is a secret setting.
pub const PASSWORD: &str = "it's-a-$ecret-7391";
/// No quoting changes this part of it.
pub const SECRET_PART: &str = "ecret-7391";
/// The last line of the crashing version.
pub const CRASH: &str = "the migration has a bug";
/// Before that, it prints the password behind a flag, in a URL, and where quorate cuts a long line.
const LEAK: &str = "import os, urllib.parse
password = os.environ['PGPASSWORD']
print('+ mysql -p' + password, flush=True)
print('postgres://database/?key=' + urllib.parse.quote(password), flush=True)
print('.' * 400 + password + '.' * 290, flush=True)
";
const DAMAGE: &str = "import os, psycopg2
with psycopg2.connect(host=os.environ.get('DATABASE_SERVICE_HOST')) as database:
    database.cursor().execute('ALTER TABLE notes RENAME COLUMN note TO text')
";
/// What only the page of [`Release::Retagged`] has.
pub const RETAGGED: &str = "Rebuilt.";
/// A file in the chart's directory that its `.helmignore` names.
pub const IGNORED: &str = "values-prod.yaml";
/// It also makes the keys and the licences. Every later minor version has a newer quorate.
const BUILD: &str = r#"export HOME=/root PATH=$PWD/coordinator/usr/bin:$PATH
for name in agent coordinator; do
    dpkg-deb --raw-extract artifacts/$name.deb $name
    sed -i 's/^Version: .*/Version: 9.0.0/' $name/DEBIAN/control
    [ ${version%.*} = 1.0 ] || dpkg-deb -Znone --build $name artifacts/$name.deb
done
for key in stranger vendor; do
    [ -e ../$key.key ] || quorate installer key -o ../$key.key
    licence="quorate installer licence --key ../$key.key --application notes"
    $licence --customer 'Smith & <Sons>' >../$key.licence
done
$licence --customer 'Smith & <Sons>' --expires 2020-01-01 >../vendor.expired
sed -i "s/1\.0\.0/$version/; s/The first release/Version $version is <b>faster/" installer.yaml
sed -i "s/1\.0\.0/$tag/" chart/Chart.yaml
quorate installer build -f installer.yaml --key ../vendor.key -o ../vendor-$version.run --offline artifacts 2>&1
rm -r artifacts agent coordinator"#;
/// The crashing version adds it, and the rollback must keep it.
const CLAIM: &str = "apiVersion: v1\nkind: PersistentVolumeClaim\nmetadata: {name: uploads}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}\n";
/// Helm deletes it when it has failed, and does not when it has been left behind.
const HOOK: &str = r#"apiVersion: batch/v1
kind: Job
metadata:
  name: migrate
  annotations: {helm.sh/hook: "post-install,pre-upgrade", helm.sh/hook-delete-policy: "hook-succeeded,hook-failed"}
spec:
  backoffLimit: 0
  template:
    spec:
      restartPolicy: Never
      terminationGracePeriodSeconds: 2
      containers: [{name: migrate, image: "IMAGE", command: [sh, -c, {{ .Values.migration | default "true" | quote }}]}]
"#;

#[derive(Clone, Copy, PartialEq)]
pub enum Release {
    First,
    /// The first version with Helm 4, and with a hook that runs the setting `migration` as a script.
    Migrating,
    /// The same chart, with another web program under the same tag.
    Retagged,
    /// Likewise, but the program crashes.
    RetaggedCrashing,
    /// The first version with a migration that breaks the database for it, and then fails.
    Damaging,
    Update,
    Crashing,
    /// The API server rejects its last object, so Helm fails half-way.
    Rejected,
    /// It also requires more CPUs than any host has, and its schema has a remote `$ref`.
    NewerKubernetes,
}

/// Returns the file's name. A kept lab keeps its files.
pub fn installer(lab: &Lab, release: Release) -> Result<String> {
    let version = match release {
        Release::First | Release::Migrating => "1.0.0",
        Release::Retagged => "1.0.1",
        Release::RetaggedCrashing => "1.0.2",
        Release::Damaging => "1.0.3",
        Release::Update => "1.1.0",
        Release::Crashing => "1.2.0",
        Release::Rejected => "1.3.0",
        Release::NewerKubernetes => "2.0.0",
    };
    let name = format!("vendor-{version}.run");
    if !lab.storage().join(&name).exists() {
        timed(&name, || build(lab, release, version))?;
    }
    Ok(name)
}

/// The archive of the release's chart, in base64.
pub fn packed_chart(lab: &Lab, release: Release) -> Result<String> {
    let file = lab.storage().join(installer(lab, release)?);
    let chart = open(&file)?.release.charts.pop();
    let packed = chart.and_then(|chart| chart.chart).context("no chart")?;
    Ok(packed.archive)
}

/// The update under another vendor's signature, with the newer coordinator as its only artifact.
pub fn foreign(lab: &Lab) -> Result<String> {
    let name = "stranger.run";
    let storage = lab.storage();
    let update = storage.join(installer(lab, Release::Update)?);
    let Installer {
        mut release,
        offsets,
    } = open(&update)?;
    let mut all = std::mem::take(&mut release.artifacts)
        .into_iter()
        .zip(offsets);
    let (package, offset) = all
        .find(|(artifact, _)| artifact.package == PACKAGE)
        .context("no coordinator")?;
    let mut content = vec![0; usize::try_from(package.size)?];
    fs::File::open(update)?.read_exact_at(&mut content, offset)?;
    release.artifacts.push(package);
    let key = SigningKey::from_pem(&fs::read_to_string(storage.join("stranger.key"))?)?;
    fs::write(
        storage.join(name),
        [head(&release, &key)?, content].concat(),
    )?;
    fs::set_permissions(storage.join(name), fs::Permissions::from_mode(0o755))?;
    Ok(name.to_owned())
}

fn build(lab: &Lab, release: Release, version: &str) -> Result<()> {
    let host = lab.all().pop().context("no host")?;
    let inside = format!("{}/build", Lab::STORAGE);
    let outside = lab.storage().join("build");
    host.ok(["rm", "-rf", &inside])?;
    host.push_dir(&root().join("packaging/examples/notes"), &inside)?;
    let kubernetes = if release == Release::NewerKubernetes {
        kit::release(kit::NEWEST)?
    } else {
        kit::folder()?
    };
    write_cluster_file(&kubernetes, "", &outside)?;
    fs::write(outside.join("chart/.helmignore"), IGNORED)?;
    fs::write(outside.join("chart").join(IGNORED), "heading: Ours\n")?;

    let artifacts = outside.join("artifacts");
    gather_artifacts(&kubernetes, &[], &artifacts)?;
    if release == Release::NewerKubernetes {
        let image = kit::etcd::patch_image()?;
        fs::copy(image.join("etcd.tar"), artifacts.join("etcd-patch.tar"))?;
        let remote = r#""replicas": {"$ref": "http://spare/count.json", "#;
        for (file, old, new) in [
            ("installer.yaml", "cpus: 2", "cpus: 4096"),
            ("chart/values.schema.json", r#""replicas": {"#, remote),
        ] {
            let file = outside.join(file);
            fs::write(&file, edit(&fs::read_to_string(&file)?, old, new)?)?;
        }
    }
    let is_retagged = [Release::Retagged, Release::RetaggedCrashing].contains(&release);
    let tag = if is_retagged { "1.0.0" } else { version };
    let helm = if release == Release::Migrating || is_retagged {
        let hook = HOOK.replace("IMAGE", kit::BUSYBOX);
        fs::write(outside.join("chart/templates/hook.yaml"), hook)?;
        kit::helm("4.2")?
    } else {
        kit::helm("3.19")?
    };
    fs::copy(helm, artifacts.join("helm"))?;
    let mut program = fs::read_to_string(outside.join("web/notes.py"))?;
    if release == Release::Crashing {
        program.insert_str(0, &format!("{LEAK}raise SystemExit('{CRASH}')\n"));
        fs::write(outside.join("chart/templates/claim.yaml"), CLAIM)?;
    }
    if release == Release::Damaging {
        program.insert_str(0, &format!("{DAMAGE}raise SystemExit('{CRASH}')\n"));
    }
    if release == Release::Retagged {
        program = edit(&program, "<footer>", &format!("<footer>{RETAGGED}"))?;
    }
    if release == Release::RetaggedCrashing {
        program.insert_str(0, &format!("raise SystemExit('{CRASH}')\n"));
    }
    if release == Release::Rejected {
        fs::write(
            outside.join("chart/templates/job.yaml"),
            "apiVersion: batch/v1\nkind: Job\nmetadata: {name: incomplete-job}\n",
        )?;
    }
    kit::notes::pack(tag, &program, &artifacts)?;
    println!(
        "{}",
        sh(
            &host,
            &format!("cd {inside}; version={version}; tag={tag}; {BUILD}")
        )?
    );
    Ok(())
}
