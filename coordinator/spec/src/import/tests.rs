use super::*;
use serde_json::json;

const KUBEKEY: &str = include_str!("tests/kubekey.yaml");

/// Every password and key in the samples contains `SECRET-`.
fn imported(text: &str) -> (Value, Imported) {
    imported_together(&[text])
}

fn imported_together(texts: &[&str]) -> (Value, Imported) {
    let imported = convert(texts.iter().map(|it| read(it).unwrap()).collect()).unwrap();
    assert!(
        !format!("{imported:?}").contains("SECRET-"),
        "{imported:#?}"
    );
    crate::file::parse(&imported.text).unwrap();
    (
        quorate_proto::yaml::from_str(&imported.text).unwrap(),
        imported,
    )
}

fn assert_is_valid(imported: &Imported) {
    let known = |name: &str| Some(format!("10.9.0.{}", name.bytes().last()?));
    crate::resolve::resolve(&imported.text, &Default::default(), &known).unwrap();
}

#[test]
fn kubekey_hosts_ranges_and_settings() {
    let (file, imported) = imported(KUBEKEY);
    assert_is_valid(&imported);
    let node = |name, address, role| json!({"name": name, "address": address, "roles": [role]});
    let mut labelled = node("node9", "192.168.0.5", "worker");
    labelled["labels"] = json!({"disk": "ssd", "rack": "7"});
    let expected = json!([
        node("master1", "192.168.0.2", "control-plane"),
        node("master2", "192.168.0.3", "control-plane"),
        node("master3", "192.168.0.4", "control-plane"),
        labelled,
        node("node10", "192.168.0.6", "worker"),
    ]);
    assert_eq!(file["nodes"], expected);
    assert_eq!(file["loadBalancer"], json!({"nodeLocal": true}));
    assert_eq!(file["certificateNames"], json!(["lb.kubesphere.local"]));
    assert_eq!(file["kubernetes"]["dnsDomain"], "corp.local");
    assert_eq!(
        file["registries"]["docker.io"]["mirrors"],
        json!(["https://mirror.example.com"])
    );
    let arguments = &file["kubernetes"]["config"][2]["apiServer"]["extraArgs"];
    assert_eq!(
        *arguments,
        json!([{"name": "audit-log-maxage", "value": "7"}])
    );
    for path in [
        "spec.hosts[].password",
        "spec.network.multusCNI.enabled",
        "spec.roleGroups.registry",
    ] {
        assert!(
            imported.left_out.contains(&format!("Cluster.{path}")),
            "{imported:#?}"
        );
    }
    let to_do = imported.to_do.join("\n");
    assert!(
        to_do.contains("harbor") && to_do.contains("(calico)"),
        "{to_do}"
    );
}

#[test]
fn kubekey_endpoints() {
    let with = |internal: &str| {
        let text = KUBEKEY.replace("internalLoadbalancer: haproxy", internal);
        let (file, imported) = imported(&text.replace("address: \"\"", "address: 192.168.0.100"));
        assert_is_valid(&imported);
        (
            file["endpoint"].clone(),
            file["loadBalancer"]["mode"].clone(),
        )
    };
    assert_eq!(with(""), (json!("192.168.0.100:6443"), json!("external")));
    assert_eq!(with("internalLoadbalancer: haproxy"), with(""));
    assert_eq!(
        with("externalDNS: true"),
        (json!("lb.kubesphere.local:6443"), json!("external"))
    );
    assert_eq!(
        with("internalLoadbalancer: kube-vip"),
        (json!("192.168.0.100:8443"), json!("managed"))
    );
}

#[test]
fn kubeadm_documents_keep_what_has_no_field() {
    let (file, imported) = imported(include_str!("tests/kubeadm.yaml"));
    assert_is_valid(&imported);
    let nodes =
        json!([{"name": "cp1", "address": "10.0.0.11", "roles": ["control-plane", "worker"]}]);
    assert_eq!((&file["nodes"], &file["name"]), (&nodes, &json!("prod")));
    assert_eq!(file["kubernetes"]["podSubnet"], "10.32.0.0/16");
    let config = &file["kubernetes"]["config"];
    assert_eq!(
        config[0]["nodeRegistration"],
        json!({"kubeletExtraArgs": [{"name": "v", "value": "2"}]})
    );
    assert_eq!(config[1]["apiServer"]["extraArgs"][0]["value"], "24h");
    assert_eq!(config[2]["maxPods"], 150);
    let left_out = [
        "InitConfiguration.bootstrapTokens[].token",
        "InitConfiguration.certificateKey",
        "ClusterConfiguration.etcd.external.endpoints",
    ];
    assert_eq!(imported.left_out, left_out);
}

#[test]
fn a_kurl_installer_has_settings_but_no_nodes() {
    let (file, imported) = imported(include_str!("tests/kurl.yaml"));
    let subnets = json!({"podSubnet": "10.32.0.0/20", "serviceSubnet": "10.96.0.0/22"});
    assert_eq!(file["kubernetes"], subnets);
    assert_eq!(
        file["loadBalancer"],
        json!({"mode": "external", "nodeLocal": true})
    );
    assert_eq!(
        imported.left_out,
        [
            "Installer.spec.ekco.version",
            "Installer.spec.kotsadm.version"
        ]
    );
    assert!(
        imported
            .to_do
            .iter()
            .any(|it| it.starts_with("proxy.http may hold a password"))
    );
}

#[test]
fn both_forms_of_an_inventory_give_the_same_file() {
    let ini = include_str!("tests/kubespray.ini");
    let (file, from_ini) = imported(&ini.replace('\n', "\r\n"));
    assert_is_valid(&from_ini);
    let (_, from_yaml) = imported(include_str!("tests/kubespray.yaml"));
    assert_eq!(
        (&from_ini.text, &from_ini.left_out),
        (&from_yaml.text, &from_yaml.left_out)
    );
    assert_eq!(file["endpoint"], "10.3.0.100:8383");
    assert_eq!(
        file["nodes"][4],
        json!({"name": "etcd03", "roles": ["etcd"]})
    );
    let node1 =
        json!({"name": "node1", "address": "10.3.0.1", "roles": ["control-plane", "worker"]});
    assert_eq!(file["nodes"][0], node1);

    // A worker cannot hold an external etcd.
    let (file, imported) = imported(&format!("{ini}[stores]\nnode2\n"));
    assert_eq!(file["nodes"].as_array().unwrap().len(), 2);
    assert!(
        imported.to_do[1].starts_with("etcd was on"),
        "{imported:#?}"
    );
}

#[test]
fn the_two_files_of_kubekey_4_make_one_cluster() {
    let inventory = include_str!("tests/kubekey4-inventory.yaml");
    let config = include_str!("tests/kubekey4-config.yaml");
    let (file, both) = imported_together(&[config, inventory]);
    assert_is_valid(&both);
    let nodes = json!([
        {"name": "zeta", "address": "10.4.0.1", "roles": ["control-plane", "load-balancer"]},
        {"name": "alpha", "address": "10.4.0.2", "roles": ["worker"], "labels": {"disk": "ssd"}, "taints": ["db=true:NoSchedule"]},
    ]);
    assert_eq!((&file["nodes"], &file["name"]), (&nodes, &json!("prod")));
    assert_eq!(file["endpoint"], "10.4.0.100:8443");
    assert_eq!(file["certificateNames"], json!(["api.example.com"]));
    assert_eq!(file["kubernetes"]["podSubnet"], "10.233.64.0/18");
    let documents = &file["kubernetes"]["config"];
    assert_eq!(documents[0]["maxPods"], 200);
    assert_eq!(documents[1]["apiServer"]["extraArgs"][0]["value"], "7");
    let left_out = [
        "Inventory.spec.groups.databases.vars.swap",
        "Inventory.spec.hosts[].connector.host",
        "Inventory.spec.hosts[].connector.password",
        "Inventory.spec.hosts[].connector.type",
        "Config.spec.image_registry.auth.password",
    ];
    assert_eq!(both.left_out, left_out);
    assert_eq!(
        imported(&format!("{inventory}---\n{config}")).1.text,
        both.text
    );
    for alone in [inventory, config] {
        assert!(imported(alone).1.to_do.concat().contains("Name both"));
    }
}

#[test]
fn a_long_comment_may_take_the_place_of_the_hosts() {
    let comment = "    # a host\n".repeat(50);
    let (file, _) = imported(&format!(
        "apiVersion: kubekey.kubesphere.io/v1\nkind: Inventory\nspec:\n  hosts:\n{comment}  groups: {{kube_worker: {{hosts: [w1]}}}}\n"
    ));
    assert_eq!(file["nodes"], json!([{"name": "w1", "roles": ["worker"]}]));
}

#[test]
fn a_machine_without_a_name_keeps_its_address_and_taints() {
    let text = include_str!("tests/kubeadm.yaml").replace("  name: cp1\n", "");
    let (file, imported) = imported(&text);
    let node =
        json!({"name": "node-1", "address": "10.0.0.11", "roles": ["control-plane", "worker"]});
    assert_eq!(file["nodes"], json!([node]));
    assert!(imported.to_do[0].contains("Replace node-1"));
}

#[test]
fn hosts_keep_their_order_and_the_control_planes_that_of_their_group() {
    for (text, expected) in [
        ("[kube_control_plane]\nzeta\nalpha\n", "zeta alpha"),
        (
            "kube_control_plane: {hosts: {zeta: , y: , 007: , alpha: }}",
            "zeta y 007 alpha",
        ),
        (
            "[all]\nw\na\nz\n[kube_node]\nw\n[kube_control_plane]\nz\na\n",
            "w z a",
        ),
    ] {
        let file = crate::file::parse(&imported(text).1.text).unwrap();
        let names = Vec::from_iter(file.nodes.iter().map(|it| it.name.as_str()));
        assert_eq!(names.join(" "), expected);
    }
}

#[test]
fn a_value_that_is_not_used_is_listed() {
    let kubeadm = include_str!("tests/kubeadm.yaml");
    let inventory =
        |vars| format!("[kube_control_plane]\nn1 ip=10.0.0.1 ip6=fd00::1\n[all:vars]\n{vars}");
    for (text, field) in [
        (KUBEKEY.to_owned(), "hosts[].internalAddress"),
        (
            KUBEKEY.replace("port: 6443", "port: 7443"),
            "controlPlaneEndpoint.port",
        ),
        (
            KUBEKEY.replace(": haproxy", ": nginx"),
            "internalLoadbalancer",
        ),
        (
            kubeadm.replace("value: 10.0.0.11", "value: 10.1.0.11"),
            "node-ip",
        ),
        (inventory(""), "hosts[].ip6"),
        (inventory("kube_vip_enabled=true"), "kube_vip_enabled"),
        (
            inventory("loadbalancer_apiserver_localhost={{ local }}"),
            "apiserver_localhost",
        ),
        (
            inventory("loadbalancer_apiserver={'port': 7443}"),
            "apiserver.port",
        ),
    ] {
        let left_out = imported(&text).1.left_out;
        assert!(
            left_out.iter().any(|it| it.ends_with(field)),
            "{field}: {left_out:?}"
        );
    }
}

#[test]
fn errors_name_the_place_and_quote_no_value() {
    for (text, expected) in [
        (
            "[kube_control_plane]\nn1 ansible_password='SECRET\n",
            "line 2",
        ),
        (
            "kind: Cluster\npassword: [SECRET\n",
            "not valid YAML at line",
        ),
        ("[kube_control_plane]\nn[3:1]\n", "host range"),
        ("[kube_control_plane]\nn[1:9999]-[1:9999]\n", "host range"),
        ("name: prod\ndistribution: kubeadm\n", "no format"),
    ] {
        let problem = format!(
            "{:?}",
            read(text).and_then(|it| convert(vec![it])).unwrap_err()
        );
        assert!(
            problem.contains(expected) && !problem.contains("SECRET"),
            "{problem}"
        );
    }
    assert_eq!(
        detect(include_str!("../../../../packaging/examples/kubeadm.yaml")),
        None
    );
}
