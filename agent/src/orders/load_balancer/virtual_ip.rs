//! Runs keepalived for a load balancer's virtual IP, or removes it.

use crate::context::{Context, malformed};
use crate::host::{files, logs, service};
use crate::keepalived::{self, CONFIG_FILE, HEALTH_SCRIPT, HEALTH_SCRIPT_FILE, Settings, UNIT};
use crate::net::interfaces;
use quorate_proto::v1::{ConfigureLoadBalancer, Problem, VirtualIp};
use std::net::IpAddr;

pub async fn apply(context: &Context, order: &ConfigureLoadBalancer) -> Result<(), Problem> {
    let Some(wanted) = &order.virtual_ip else {
        return remove(context).await;
    };
    let paths = &context.paths;
    let settings = settings(context, wanted, order.stats_port)?;
    // The old process must release the old address.
    if keepalived::address(paths).is_some_and(|it| it != settings.address) {
        service::stop(UNIT).await?;
    }
    files::write_config(context, HEALTH_SCRIPT_FILE, HEALTH_SCRIPT)?;
    files::write_config(context, CONFIG_FILE, &settings.config())?;
    service::install(paths, UNIT, &settings.unit()).await?;
    service::enable(UNIT).await?;
    // A reload leaves the address where it is. It also covers an order that was interrupted after it wrote the files.
    let activated = match service::active_state(UNIT).await?.as_str() {
        "active" => service::reload(UNIT).await,
        _ => service::start(UNIT).await,
    };
    if activated.is_ok() {
        return Ok(());
    }
    Err(
        Problem::new("keepalived-failed", "keepalived did not start")
            .at(UNIT)
            .because(logs::unit_tail(UNIT, 8).await.join("\n"))
            .next("quorate logs NODE keepalived"),
    )
}

fn settings(context: &Context, wanted: &VirtualIp, stats_port: u32) -> Result<Settings, Problem> {
    let parse = |text: &String| {
        let parsed = text.parse::<IpAddr>();
        parsed.map_err(|_| malformed(format!("{text:?} is not an IP address")))
    };
    let (address, own) = (parse(&wanted.address)?, parse(&context.node()?.address)?);
    let all = interfaces::addresses();
    let interface = interfaces::on_segment(&all, address)
        .or_else(|| all.iter().find(|it| it.network.addr() == own))
        .map(|it| it.interface.clone())
        .filter(|it| keepalived::is_interface_name(it));
    let interface = interface.ok_or_else(|| {
        let what = format!("this node has no interface for the virtual IP {address}");
        Problem::new("virtual-ip-no-interface", what)
            .next("set loadBalancer.virtualIP to an unused address in the load balancers' subnet")
    })?;
    Ok(Settings {
        address,
        interface,
        own,
        peers: wanted.peers.iter().map(parse).collect::<Result<_, _>>()?,
        stats_port,
    })
}

/// keepalived hands the address to another load balancer when it stops.
pub async fn remove(context: &Context) -> Result<(), Problem> {
    let config = context.paths.at(CONFIG_FILE);
    if !config.exists() {
        return Ok(());
    }
    context.say("releasing the virtual IP");
    service::uninstall(&context.paths, UNIT).await?;
    files::remove(&context.paths.at(HEALTH_SCRIPT_FILE))?;
    files::remove(&config)
}
