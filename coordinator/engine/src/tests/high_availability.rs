//! The virtual IP, the node-local proxies and the placement of DNS.

use super::*;
use quorate_proto::v1::{DnsView, RepairEndpointRequest};
use quorate_state::load_balancer;

const PROXY: &str = "127.0.0.1:6444";
const FIRST: &str = "10.0.0.1:6443";
const VIRTUAL: &str = "10.0.0.100:8443";
const FOUR: [&str; 4] = ["n1", "n2", "n3", "n4"];
const BOTH: &str = "mode: managed, virtualIP: 10.0.0.100, nodeLocal: true";

/// Three control planes, which are the load balancers if there are any, and a worker.
fn cluster(endpoint: &str, settings: &str) -> String {
    let mut nodes = kubeadm_nodes(3, 1);
    if settings.contains("managed") {
        nodes = nodes.replace("[control-plane]", "[control-plane, worker, load-balancer]");
    }
    let more = format!("endpoint: {endpoint}\nloadBalancer: {{{settings}}}\n");
    kubeadm_cluster("v1.33.4", &nodes, &more)
}

/// Asserts that the kubeconfigs and kube-proxy use this address on every node, and that proxies run only if they are used.
fn assert_nodes_use(world: &World, address: &str) {
    for node in world.state().nodes.values() {
        let used = (&*node.kubeadm.endpoint, &*node.kubeadm.proxy_endpoint);
        assert_eq!(used, (address, address), "{}", node.name);
        assert_eq!(
            node.local_proxy.is_some(),
            address == PROXY,
            "{}",
            node.name
        );
    }
}

async fn rotate(engine: &Engine, to: &str) {
    let (host, port) = to.split_once(':').expect("a port");
    move_endpoint(engine, host, port.parse().expect("a port")).await;
}

fn api_backends(world: &World, node: &str) -> usize {
    let view = world.state().nodes[node].balancer.clone();
    view.unwrap_or_default().backends.len()
}

#[tokio::test(start_paused = true)]
async fn a_new_cluster_uses_its_proxies_from_the_start() {
    let (world, _, engine) = bootstrap(World::new(&FOUR), cluster(VIRTUAL, BOTH)).await;
    assert_nodes_use(&world, PROXY);
    assert_eq!(
        count_orders(&world, "configure-local-proxy"),
        4,
        "once on each node"
    );
    assert_eq!(count_orders(&world, "set-node-endpoint"), 0);
    assert_eq!(count_orders(&world, "probe-virtual-ip"), 3);
    assert_eq!(status(&engine).await.health, "healthy");
    let again = apply(&engine, cluster(VIRTUAL, BOTH)).await;
    assert!(again.expect("accepted").1, "nothing is left to do");
}

#[tokio::test(start_paused = true)]
async fn a_running_cluster_moves_to_a_virtual_ip_and_back() {
    let (world, _, engine) = bootstrap(World::new(&FOUR), cluster(FIRST, "")).await;
    converge(&engine, cluster(FIRST, "nodeLocal: true")).await;
    assert_nodes_use(&world, PROXY);

    converge(
        &engine,
        cluster(FIRST, BOTH).replace("worker, load", "load"),
    )
    .await;
    assert_eq!(
        api_backends(&world, "n1"),
        0,
        "the API server has the endpoint's port"
    );
    let since = world.state().done.len();
    rotate(&engine, VIRTUAL).await;
    assert_eq!(THREE.map(|it| api_backends(&world, it)), [3; 3]);
    let orders = orders_since(&world, since).join(", ");
    assert!(
        !orders.contains("restart-kube-proxy") && !orders.contains("set-node-endpoint"),
        "{orders}"
    );

    let without = cluster(VIRTUAL, "mode: managed").replace("worker, load", "load");
    // It is the endpoint.
    assert_error(apply(&engine, without).await, "loadBalancer.virtualIP");

    rotate(&engine, FIRST).await;
    converge(&engine, cluster(FIRST, "")).await;
    assert_nodes_use(&world, FIRST);
    assert!(world.state().nodes.values().all(|it| it.balancer.is_none()));
}

#[tokio::test(start_paused = true)]
async fn nothing_moves_to_the_proxies_while_a_node_lacks_one() {
    let (world, _, engine) = bootstrap(World::new(&FOUR), cluster(FIRST, "")).await;
    power_off(&world, &["n4"]).await;
    let operation = begin_apply(&engine, cluster(FIRST, "nodeLocal: true")).await;
    sleep_secs(120).await;
    assert_eq!(world.state().kubernetes.objects.proxy_endpoint, FIRST);
    set_alive(&world, &["n4"], true);
    done(&engine, &operation).await;
    assert_nodes_use(&world, PROXY);
}

#[tokio::test(start_paused = true)]
async fn a_removed_control_plane_leaves_the_proxies_and_keeps_nothing() {
    let (world, _, engine) = bootstrap(World::new(&FOUR), cluster(VIRTUAL, BOTH)).await;
    let since = world.state().done.len();
    remove(&engine, removal("n1")).await;
    let orders = orders_since(&world, since);
    assert_sequence(&orders, &["configure-local-proxy n4", "stop-serving n1"]);
    let state = world.state();
    let last = orders.iter().rfind(|it| it.ends_with(" n1"));
    assert_eq!(last.map(String::as_str), Some("reset n1"), "{orders:?}");
    assert_eq!(
        state.nodes["n4"]
            .local_proxy
            .as_ref()
            .map(|it| it.backends.len()),
        Some(2)
    );
}

#[tokio::test(start_paused = true)]
async fn a_dead_load_balancer_stays_a_peer_after_its_removal() {
    let (world, _, engine) = bootstrap(World::new(&FOUR), cluster(VIRTUAL, BOTH)).await;
    power_off(&world, &["n3"]).await;
    remove(&engine, dead(removal("n3"))).await;
    let order = load_balancer::action(&cluster_record(&engine), "n1", &Default::default());
    assert_eq!(
        order.virtual_ip.expect("a virtual IP").peers,
        ["10.0.0.2", "10.0.0.3"]
    );
}

#[tokio::test(start_paused = true)]
async fn a_name_for_the_virtual_ip_keeps_the_load_balancers_and_an_absent_node_catches_up() {
    let (world, _, engine) = bootstrap(World::new(&FOUR), cluster(VIRTUAL, BOTH)).await;
    rotate(&engine, "api.example:8443").await;
    assert_eq!(THREE.map(|it| api_backends(&world, it)), [3; 3]);
    power_off(&world, &["n4"]).await;
    let repair = RepairEndpointRequest {
        cluster: "c".into(),
    };
    succeeds(&engine, engine.repair_endpoint(WHO, repair)).await;
    set_alive(&world, &["n4"], true);
    sleep_secs(60).await;
    assert_eq!(cluster_record(&engine).endpoint.missed_rotation.len(), 0);
}

#[tokio::test(start_paused = true)]
async fn two_holders_fail_an_apply_and_a_check() {
    let file = file(3, true).replace("mode: managed", "mode: managed, virtualIP: 10.0.0.100");
    let (world, _, engine) =
        bootstrap(World::new(&["n1", "n2", "n3", "lb", "lb2"]), file.clone()).await;
    edit_node(&world, "lb2", |it| it.partition = 1);
    let since = world.state().done.len();
    let file = file + "  - {name: lb2, address: 10.0.0.98, roles: [load-balancer]}\n";
    let problem = fail_to_converge(&engine, file).await;
    assert_contains(&problem.to_string(), "hold the virtual IP");
    let mut configured = orders_since(&world, since);
    configured.retain(|it| it.starts_with("configure-load-balancer"));
    assert_eq!(
        configured,
        ["configure-load-balancer lb", "configure-load-balancer lb2"],
        "the holder learns of its peer first"
    );
    let problems = check_problems(&engine).await;
    assert!(
        problems.iter().any(|it| it.code == "virtual-ip-split"),
        "{problems:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn an_apply_introduces_the_placement_of_dns_and_it_is_kept_afterwards() {
    let (world, _, engine) = bootstrap(World::new(&FOUR), cluster(FIRST, "")).await;
    world.state().kubernetes.dns = Some(DnsView::default());
    sleep_secs(60).await;
    assert_eq!(count_orders(&world, "spread-dns"), 0);
    converge(&engine, cluster(FIRST, "")).await;
    assert_eq!(count_orders(&world, "spread-dns"), 1);
    world.state().kubernetes.dns.as_mut().expect("DNS").spread = false;
    sleep_secs(60).await;
    assert_eq!(count_orders(&world, "spread-dns"), 2);
}

#[tokio::test(start_paused = true)]
async fn mistakes_in_the_file_are_named() {
    let (_world, _, engine) = unformed(&FOUR);
    for (settings, part) in [
        ("virtualIP: 10.0.0.100", "set loadBalancer.mode to managed"),
        (
            "mode: managed, virtualIP: '10.0.0.100:8443'",
            "without a port",
        ),
        ("mode: managed, virtualIP: 10.0.0.4", "is the address of n4"),
        ("mode: managed, virtualIP: 'fd00::1'", "IP family"),
        (
            "mode: managed, virtualIP: 10.0.0.100, statsPort: 0",
            "cannot be 0",
        ),
        ("mode: managed, virtualIP: 10.96.0.9", "serviceSubnet"),
        (
            "mode: managed, nodeLocal: true, statsPort: 6444",
            "node-local proxy",
        ),
    ] {
        assert_error(apply(&engine, cluster(VIRTUAL, settings)).await, part);
    }
}
