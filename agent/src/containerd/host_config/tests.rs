use super::*;
use crate::containerd::config::{Generation, render};
use crate::containerd::toml_tables::leaves;
use crate::testing::fixtures::containerd_settings;
use crate::testing::temp_root::temp_paths;
use std::collections::BTreeMap;

const ONE: Generation = Generation::One;
const TWO: Generation = Generation::Two {
    many_cni_folders: true,
};
const IMPORTED: &str = "/etc/containerd/conf.d/99-nvidia.toml";

const VERSION_1: &str = r#"
root = "/data/containerd"
disabled_plugins = ["cri", "zfs"]
[plugins.cri]
systemd_cgroup = true
[plugins.cri.registry]
config_path = "/etc/mirrors"
[plugins.cri.containerd.runtimes.nvidia]
runtime_type = "io.containerd.runc.v2"
options = { BinaryName = "nvidia-container-runtime", SystemdCgroup = false }
"#;
const VERSION_3: &str = r#"
version = 3
root = '/data/containerd'
disabled_plugins = ['io.containerd.grpc.v1.cri', 'io.containerd.snapshotter.v1.zfs']
[plugins.'io.containerd.cri.v1.images'.registry]
config_path = '/etc/mirrors'
[plugins.'io.containerd.cri.v1.runtime'.containerd.runtimes.nvidia]
runtime_type = 'io.containerd.runc.v2'
options.BinaryName = 'nvidia-container-runtime'
"#;

fn version_2() -> String {
    let renamed = VERSION_1
        .replace("plugins.cri", "plugins.'io.containerd.grpc.v1.cri'")
        .replace("\"cri\"", "'io.containerd.grpc.v1.cri'")
        .replace("\"zfs\"", "'io.containerd.snapshotter.v1.zfs'");
    format!("version = 2{renamed}")
}

fn host(files: &[(&str, &str)]) -> (tempfile::TempDir, Paths) {
    let (root, paths) = temp_paths();
    for (path, text) in files {
        files::write_atomic(&paths.at(path), text.as_bytes(), 0o644).unwrap();
    }
    (root, paths)
}

fn generate(paths: &Paths, generation: Generation, drop_in: &str) -> Result<String, Problem> {
    let settings = containerd_settings(generation);
    let drop_ins = BTreeMap::from([("own".to_owned(), drop_in.to_owned())]);
    render(&settings, &load(paths)?, &drop_ins)
}

/// The generated settings as `path=value`, with the common prefix of plugin names left out.
fn settings(files: &[(&str, &str)], generation: Generation) -> Vec<String> {
    let (_root, paths) = host(files);
    let text = generate(&paths, generation, "").unwrap();
    let all = leaves(text.parse::<DocumentMut>().unwrap().as_table());
    let line = |(path, value): (Vec<String>, String)| format!("{}={value}", path.join("/"));
    let lines = all.into_iter().map(line);
    lines
        .map(|it| it.replace("plugins/io.containerd.", ""))
        .collect()
}

#[test]
fn the_hosts_settings_are_kept_in_the_version_that_containerd_reads() {
    for text in [VERSION_1, &version_2(), VERSION_3] {
        for (generation, version, runtime, images) in [
            (ONE, 2, "grpc.v1.cri", "grpc.v1.cri"),
            (TWO, 3, "cri.v1.runtime", "cri.v1.images"),
        ] {
            let found = settings(&[(CONFIG, text)], generation);
            let runtimes = format!("{runtime}/containerd/runtimes");
            for line in [
                format!("version={version}"),
                "root=/data/containerd".to_owned(),
                "disabled_plugins=io.containerd.snapshotter.v1.zfs".to_owned(),
                format!("{images}/registry/config_path=/etc/mirrors"),
                format!("{runtimes}/nvidia/options/BinaryName=nvidia-container-runtime"),
                format!("{runtimes}/nvidia/options/SystemdCgroup=true"),
                format!("{runtimes}/runc/options/SystemdCgroup=true"),
            ] {
                assert!(found.contains(&line), "{line} in {found:#?}");
            }
            assert!(!found.concat().contains("systemd_cgroup"), "{found:#?}");
        }
    }
}

#[test]
fn the_files_of_dockers_and_debians_packages_change_nothing() {
    let docker = "disabled_plugins = [\"cri\"]\n#root = \"/var/lib/containerd\"\n";
    let debian =
        "version = 2\n[plugins.'io.containerd.grpc.v1.cri'.cni]\nbin_dir = '/usr/lib/cni'\n";
    for generation in [ONE, TWO] {
        for text in [docker, debian] {
            let files = [(CONFIG, text)];
            assert_eq!(settings(&files, generation), settings(&[], generation));
            let (_root, paths) = host(&files);
            assert!(
                load(&paths)
                    .unwrap()
                    .overridden_settings(generation)
                    .is_empty()
            );
        }
    }
}

#[test]
fn an_import_is_merged_in_only_if_it_would_undo_the_result() {
    let harmless = "version = 3\n[plugins.'io.containerd.cri.v1.images']\nsnapshotter = 'zfs'\n";
    let old = version_2();
    for (generation, imported, stays, has) in [
        (ONE, "oom_score = -999", true, ""),
        (ONE, &old, false, "nvidia"),
        (TWO, &old, false, "nvidia"),
        (TWO, VERSION_3, false, "nvidia"),
        (TWO, harmless, true, ""),
        (ONE, harmless, false, "snapshotter=zfs"),
        (
            TWO,
            "imports = ['../config.toml', '../b']",
            false,
            "temp=/t",
        ),
    ] {
        for pattern in ["conf.d/*.toml", "/etc/containerd/*/9*-*.toml", IMPORTED] {
            let main = format!("version = 2\nimports = ['{pattern}']\n");
            let files = [
                (CONFIG, main.as_str()),
                (IMPORTED, imported),
                ("/etc/containerd/conf.d/README", "not TOML"),
                ("/etc/containerd/b", "temp = '/t'"),
            ];
            let found = settings(&files, generation);
            let imports = found.contains(&format!("imports={pattern}"));
            assert_eq!(imports, stays, "{imported}: {found:#?}");
            assert!(found.concat().contains(has), "{imported}: {found:#?}");
        }
    }
}

#[test]
fn later_runs_start_from_the_backup_unless_the_file_was_edited() {
    let (_root, paths) = host(&[(CONFIG, VERSION_1)]);
    let first = generate(&paths, ONE, "oom_score = 1").unwrap();
    let backup = format!("{CONFIG}.quorate-backup");
    let released = "# Written by quorate. Change it through the drop-ins.\nversion = 2\n";
    let edited = first.replace("/data/containerd", "/edited");
    for (current, root) in [
        (first.as_str(), "/data/containerd"),
        (released, "/var/lib/containerd"),
        (&edited, "/edited"),
    ] {
        let (_root, paths) = host(&[(CONFIG, current), (&backup, VERSION_1)]);
        assert_eq!(load(&paths).unwrap().root(), root);
        let has_drop_in = generate(&paths, ONE, "").unwrap().contains("oom_score");
        assert_eq!(has_drop_in, current == edited);
    }
}

#[test]
fn settings_that_cannot_be_kept_are_reported() {
    let text = "version = 2\ngrpc.address = '/run/other.sock'\n\
        [plugins.'io.containerd.grpc.v1.cri'.cni]\nbin_dir = '/srv/cni'\n";
    let (_root, paths) = host(&[(CONFIG, text)]);
    let config = load(&paths).unwrap();
    assert_eq!(config.other_socket().as_deref(), Some("/run/other.sock"));
    assert_eq!(config.overridden_settings(ONE), [r#"bin_dir = "/srv/cni""#]);
    assert!(config.overridden_settings(TWO).is_empty());

    let (_root, paths) = host(&[(CONFIG, "version = 2\npassword = secret\n")]);
    let problem = load(&paths).unwrap_err().to_string();
    assert!(problem.contains("line 2") && !problem.contains("secret"));

    let (_root, paths) = host(&[(CONFIG, VERSION_1)]);
    let mirrors =
        "[plugins.'io.containerd.grpc.v1.cri'.registry.mirrors.'a.example']\nendpoint = ['b']";
    let problem = generate(&paths, ONE, mirrors).unwrap_err();
    assert!(problem.what.contains("config_path"), "{problem}");
}

#[test]
fn a_private_import_makes_the_result_private() {
    let (_root, paths) = host(&[(CONFIG, "imports = ['conf.d/*']")]);
    assert!(!load(&paths).unwrap().private);
    files::write_atomic(&paths.at(IMPORTED), b"", 0o600).unwrap();
    assert!(load(&paths).unwrap().private);
}

#[test]
fn a_node_of_an_earlier_release_keeps_the_storage_that_it_uses() {
    let backup = format!("{CONFIG}.quorate-backup");
    let own = format!(
        "state = '/data/state'{VERSION_1}[plugins.cri.containerd]\nsnapshotter = 'btrfs'\n"
    );
    let mut text =
        "# Written by quorate. Change it through the drop-ins.\nversion = 2\n".to_owned();
    for _ in 0..2 {
        let (_root, paths) = host(&[(CONFIG, text.as_str()), (backup.as_str(), own.as_str())]);
        text = generate(&paths, ONE, "").unwrap();
        assert!(
            !text.contains("/data/") && !text.contains("btrfs"),
            "{text}"
        );
        assert!(text.contains("/etc/mirrors"), "{text}");
    }
}
