//! Runs keepalived for a load balancer's virtual IP, or removes it.

use crate::context::{Context, malformed};
use crate::host::{files, logs, service};
use crate::keepalived::{self, CONFIG_FILE, HEALTH_SCRIPT, HEALTH_SCRIPT_FILE, Settings, UNIT};
use crate::net::interfaces;
use quorate_proto::v1::{Code, ConfigureLoadBalancer, Problem, VirtualIp};
use std::net::IpAddr;
use std::time::Duration;

/// keepalived 2.2.8 ignores all advertisements for good if it is reloaded within its `vrrp_startup_delay`, and then holds the address beside
/// another node. This is that second, with a margin for a busy machine.
const RELOAD_AFTER: Duration = Duration::from_secs(3);

pub async fn apply(context: &Context, order: &ConfigureLoadBalancer) -> Result<(), Problem> {
    let Some(wanted) = &order.virtual_ip else {
        return remove(context).await;
    };
    let paths = &context.paths;
    let settings = settings(context, wanted, order.stats_port)?;
    // The old process must release the old address. One in the FAULT state holds none.
    if keepalived::address(paths).is_some_and(|it| it != settings.address)
        || keepalived::lost_interface(paths, &interfaces::addresses()).is_some()
    {
        service::stop(UNIT).await?;
    }
    files::write_config(context, HEALTH_SCRIPT_FILE, HEALTH_SCRIPT)?;
    files::write_config(context, CONFIG_FILE, &settings.config())?;
    service::install(paths, UNIT, &settings.unit()).await?;
    service::enable(UNIT).await?;
    if activate().await.is_ok() {
        return Ok(());
    }
    Err(
        Problem::new(Code::KeepalivedFailed, "keepalived did not start")
            .at(UNIT)
            .because(logs::unit_tail(UNIT, 8).await.join("\n"))
            .next("quorate logs NODE keepalived"),
    )
}

/// A reload leaves the address where it is. It also covers an order that was interrupted after it wrote the files.
async fn activate() -> Result<(), Problem> {
    let uptime = async || service::uptime(UNIT).await.map(Option::unwrap_or_default);
    // It starts along with HAProxy, so it may have read the old files a moment ago.
    if service::is_active(UNIT).await? {
        tokio::time::sleep(RELOAD_AFTER.saturating_sub(uptime().await?)).await;
        if uptime().await? >= RELOAD_AFTER {
            return service::reload(UNIT).await;
        }
    }
    service::restart(UNIT).await
}

fn settings(context: &Context, wanted: &VirtualIp, stats_port: u32) -> Result<Settings, Problem> {
    let parse = |text: &String| {
        let parsed = text.parse::<IpAddr>();
        parsed.map_err(|_| malformed(format!("{text:?} is not an IP address")))
    };
    let address = parse(&wanted.address)?;
    let own = parse(&context.node()?.address)?;
    let all = interfaces::addresses();
    let interface = interfaces::on_segment(&all, address)
        .or_else(|| all.iter().find(|it| it.network.addr() == own))
        .map(|it| it.interface.clone())
        .filter(|it| keepalived::is_interface_name(it));
    let interface = interface.ok_or_else(|| {
        let what = format!("this node has no interface for the virtual IP {address}");
        Problem::new(Code::VirtualIpNoInterface, what)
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::fault_injection;
    use crate::host::tool::Output;
    use nix::time::{ClockId, clock_gettime};

    #[tokio::test]
    async fn keepalived_is_never_reloaded_just_after_its_start() {
        let now = || Duration::from(clock_gettime(ClockId::CLOCK_MONOTONIC).unwrap());
        for (state, expected) in [("active", "reload"), ("activating", "restart")] {
            let started = now() - RELOAD_AFTER + Duration::from_millis(300);
            let play = move |words: &[&str], _: &str| {
                assert!(!words.contains(&"reload") || now() - started >= RELOAD_AFTER);
                let stdout = match words.contains(&"ActiveState") {
                    true => state.to_owned(),
                    false => started.as_micros().to_string(),
                };
                Some(Output::fake(0, stdout))
            };
            fault_injection::begin(|it| it.contains(&"show"), play, None);
            activate().await.unwrap();
            let effects = fault_injection::end().effects;
            assert!(
                effects.len() == 1 && effects[0].contains(expected),
                "{effects:?}"
            );
        }
    }
}
