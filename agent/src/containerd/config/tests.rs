use super::fallback::TRANSFER;
use super::header::{HEADER, digest};
use super::*;
use crate::testing::fixtures::containerd_settings;

/// Renders for a host that has no configuration of its own.
fn render(settings: &Settings, drop_ins: &BTreeMap<String, String>) -> Result<String, Problem> {
    super::render(settings, &HostConfig::default(), drop_ins)
}

fn settings(version: &str) -> Settings {
    let text = format!("containerd github.com/containerd/containerd {version} x");
    containerd_settings(Generation::parse(&text).expect("a version"))
}

fn drop_ins(files: &[(&str, &str)]) -> BTreeMap<String, String> {
    let entry = |(name, text): &(&str, &str)| ((*name).to_owned(), (*text).to_owned());
    files.iter().map(entry).collect()
}

#[test]
fn the_generation_is_read_from_the_version() {
    let two = |many_cni_folders| Some(Generation::Two { many_cni_folders });
    let table = [
        (
            "containerd github.com/containerd/containerd 1.6.20~ds1 1.6.20~ds1-1+deb12u3",
            Some(Generation::One),
        ),
        (
            "containerd containerd.io 1.7.25 bcc810d",
            Some(Generation::One),
        ),
        (
            "containerd github.com/containerd/containerd/v2 v2.0.5 fb4c30d",
            two(false),
        ),
        (
            "containerd github.com/containerd/containerd/v2 v2.1.4 75cb2b7",
            two(true),
        ),
        ("containerd containerd.io 1.5.9 x", None),
        ("containerd", None),
        ("", None),
    ];
    for (text, expected) in table {
        assert_eq!(Generation::parse(text), expected, "{text}");
    }
}

#[test]
fn containerd_1_reads_version_2() {
    let text = render(&settings("1.6.20~ds1"), &BTreeMap::new()).expect("text");
    let expected = r#"version = 2

[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "registry.k8s.io/pause:3.10"

[plugins."io.containerd.grpc.v1.cri".cni]
bin_dir = "/opt/cni/bin"
conf_dir = "/etc/cni/net.d"

[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
runtime_type = "io.containerd.runc.v2"

[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc.options]
SystemdCgroup = true
"#;
    assert_eq!(text, format!("{HEADER}{}\n{expected}", digest(expected)));
}

#[test]
fn containerd_2_reads_version_3() {
    let text = render(&settings("v2.1.4"), &BTreeMap::new()).expect("text");
    for line in [
        "version = 3",
        r#"[plugins."io.containerd.cri.v1.images".pinned_images]"#,
        r#"sandbox = "registry.k8s.io/pause:3.10""#,
        r#"bin_dirs = ["/opt/cni/bin", "/usr/lib/cni"]"#,
        r#"[plugins."io.containerd.cri.v1.runtime".containerd.runtimes.runc.options]"#,
    ] {
        assert!(text.contains(line), "{line} in\n{text}");
    }
    let older = render(&settings("v2.0.5"), &BTreeMap::new()).expect("text");
    assert!(older.contains(r#"bin_dir = "/opt/cni/bin""#), "{older}");
}

#[test]
fn drop_ins_are_merged_in_order_and_win() {
    let files = drop_ins(&[
        (
            "10-mirror.toml",
            "# ours\n[plugins.\"io.containerd.grpc.v1.cri\".registry]\nconfig_path = \"/etc/containerd/certs.d\" # here\n\
             [plugins.\"io.containerd.grpc.v1.cri\".containerd.runtimes.runc.options]\nSystemdCgroup = false\n",
        ),
        (
            "20-inline.toml",
            "version = 2\nplugins.\"io.containerd.grpc.v1.cri\" = { restrict_oom_score_adj = true, cni = { bin_dir = \"/x\" } }\n\
             [[stream_processors]]\nid = \"one\"\n",
        ),
    ]);
    let text = render(&settings("1.6.20"), &files).expect("text");
    let merged: DocumentMut = text.parse().expect("parses again");
    let cri = &merged["plugins"][CRI_V1];
    assert_eq!(
        cri["sandbox_image"].as_str(),
        Some("registry.k8s.io/pause:3.10")
    );
    assert_eq!(
        cri["registry"]["config_path"].as_str(),
        Some("/etc/containerd/certs.d")
    );
    let runc = &cri["containerd"]["runtimes"]["runc"];
    assert_eq!(runc["runtime_type"].as_str(), Some("io.containerd.runc.v2"));
    assert_eq!(runc["options"]["SystemdCgroup"].as_bool(), Some(false));
    assert_eq!(cri["restrict_oom_score_adj"].as_bool(), Some(true));
    assert_eq!(cri["cni"]["bin_dir"].as_str(), Some("/x"));
    assert_eq!(cri["cni"]["conf_dir"].as_str(), Some("/etc/cni/net.d"));
    assert_eq!(merged["stream_processors"][0]["id"].as_str(), Some("one"));
    assert!(!text.contains("# here"), "{text}");
}

#[test]
fn a_drop_in_that_would_have_no_effect_is_refused() {
    let table = [
        ("1.6.20", "not toml", "not valid TOML"),
        ("1.6.20", "version = 3", "version 3"),
        ("v2.0.0", "version = 1", "version 1"),
        ("1.6.20", "version = '2'", "version '2'"),
        (
            "v2.0.0",
            "version = 3\n[plugins.\"io.containerd.grpc.v1.cri\"]\nx = 1",
            "does not read",
        ),
        (
            "1.7.0",
            "[plugins.'io.containerd.cri.v1.runtime'.cni]\nx = 1",
            "does not read",
        ),
    ];
    for (version, text, reason) in table {
        let files = drop_ins(&[("x.toml", text)]);
        let problem = render(&settings(version), &files).expect_err(text);
        assert!(problem.what.contains(reason), "{problem}");
        assert_eq!(problem.r#where, "x.toml");
    }
}

#[test]
fn a_drop_in_for_containerd_1_serves_containerd_2_too() {
    let old = format!("[plugins.'{CRI_V1}']\nenable_cdi = true\nmax_concurrent_downloads = 7");
    let new = format!(
        "[plugins.'{RUNTIME_V2}']\nenable_cdi = true\n[plugins.'{IMAGES_V2}']\nmax_concurrent_downloads = 7"
    );
    let rendered = |text: &str| {
        let file = render(&settings("v2.3.4"), &drop_ins(&[("x.toml", text)])).unwrap();
        leaves(file.parse::<DocumentMut>().unwrap().as_table())
    };
    assert_eq!(rendered(&old), rendered(&new));
    assert_eq!(rendered(&format!("version = 2\n{old}")), rendered(&new));
}

#[test]
fn mirrors_turn_the_default_config_path_off() {
    let mirror = format!("[plugins.'{IMAGES_V2}'.registry.mirrors.'a.example']\nendpoint = ['b']");
    for (drop_in, expected) in [(mirror.as_str(), true), ("", false)] {
        let files = drop_ins(&[("x.toml", drop_in)]);
        let text = render(&settings("v2.2.1"), &files).expect("text");
        assert_eq!(text.contains("config_path = \"\""), expected, "{text}");
    }
}

#[test]
fn only_the_clusters_passwords_are_removed() {
    let auth = |host: &str, password: &str| {
        format!("[plugins.{CRI_V1:?}.registry.configs.{host}.auth]\npassword = {password:?}\n")
    };
    let main = format!("version = 2\n{}", auth("own", "kept"));
    let host = HostConfig {
        main: main.parse::<DocumentMut>().unwrap().into_table(),
        ..HostConfig::default()
    };
    let settings = containerd_settings(Generation::One);
    let drop_ins = BTreeMap::from([(String::new(), auth("clusters", "secret"))]);
    let before = super::render(&settings, &host, &drop_ins).unwrap();
    let after = without_passwords(before.as_bytes(), &host).unwrap();
    assert!(
        after.contains("kept") && !after.contains("secret"),
        "{after}"
    );
    assert!(is_generated(after.as_bytes()));
    assert_eq!(without_passwords(after.as_bytes(), &host), None);
    let edited = format!("{before}# edited\n");
    assert_eq!(without_passwords(edited.as_bytes(), &host), None);
}

#[test]
fn the_fallback_comes_first_unless_it_would_override_a_setting() {
    let registry = |rest: &str| format!("[plugins.'{CRI_V1}'.registry]\n{rest}");
    let transfer =
        |downloads: u8| format!("[plugins.'{TRANSFER}']\nmax_concurrent_downloads = {downloads}");
    for (version, own, expected) in [
        ("1.6.20", String::new(), "ours"),
        ("1.6.20", registry("config_path = '/mine'"), "ours:/mine"),
        (
            "1.6.20",
            registry(&format!("config_path = '{FALLBACK_HOSTS}:/mine'")),
            "ours:/mine",
        ),
        ("1.6.20", registry("mirrors.a.endpoint = ['https://m']"), ""),
        ("1.6.20", registry("configs.a.tls.ca_file = '/ca'"), ""),
        (
            "2.2.0",
            transfer(3),
            "ours:/etc/containerd/certs.d:/etc/docker/certs.d",
        ),
        ("2.1.9", transfer(3), "ours"),
        ("2.1.9", transfer(9), ""),
    ] {
        let settings = Settings {
            fallback: Some(default_hosts(&format!("containerd x {version}"))),
            ..settings(version)
        };
        let text = render(&settings, &drop_ins(&[("own", own.as_str())])).unwrap();
        let file = convert(text.parse::<DocumentMut>().unwrap().as_table(), 2);
        assert_eq!(
            strings(&file, &CONFIG_PATH)
                .concat()
                .replace(FALLBACK_HOSTS, "ours"),
            expected,
            "{text}"
        );
        assert_eq!(
            text.contains("use_local_image_pull = true"),
            version.starts_with('2') && !expected.is_empty(),
            "{text}"
        );
    }
}

#[test]
fn tls_settings_that_containerd_2_would_ignore_are_refused() {
    let tls = format!("[plugins.'{CRI_V1}'.registry.configs.'reg.example'.tls]\nca_file = '/ca'");
    let files = drop_ins(&[("own", tls.as_str())]);
    assert!(render(&settings("1.7.24"), &files).is_ok());
    let refusal = render(&settings("2.3.4"), &files).unwrap_err();
    assert!(refusal.what.contains("reg.example"), "{refusal}");
    let host = HostConfig::default();
    assert!(host.lost_with_version_2(&files).is_some());
    assert_eq!(host.lost_with_version_2(&BTreeMap::new()), None);
}
