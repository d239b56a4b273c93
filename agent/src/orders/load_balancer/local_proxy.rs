//! Installs and removes the unit of the node-local proxy.

use crate::context::Context;
use crate::haproxy::Instance::LocalProxy;
use crate::host::{files, service};
use crate::state::markers;
use quorate_proto::v1::Problem;

/// It needs neither the agent nor the network to start. Its share of the CPUs is that of a load balancer: see `super::priority`.
const UNIT: &str = "\
# Written by quorate-agent; changes are overwritten.
[Unit]
Description=Node-local proxy for the Kubernetes API servers
After=network.target
Before=kubelet.service
StartLimitIntervalSec=0

[Service]
Type=notify
RuntimeDirectory=quorate-local-proxy
ExecStart=/usr/sbin/haproxy -Ws -f {config}
ExecReload=/bin/kill -USR2 $MAINPID
KillMode=mixed
Restart=always
RestartSec=500ms
SuccessExitStatus=143
CPUWeight=400
Nice=-6

[Install]
WantedBy=multi-user.target
";

pub async fn install_unit(context: &Context) -> Result<(), Problem> {
    let text = UNIT.replace("{config}", LocalProxy.config_file());
    service::install(&context.paths, LocalProxy.unit(), &text).await
}

pub async fn remove(context: &Context) -> Result<(), Problem> {
    let paths = &context.paths;
    let unit = service::unit_file(paths, LocalProxy.unit());
    if !unit.exists() && markers::load(paths)?.local_proxy.is_empty() {
        return Ok(());
    }
    context.say("removing the node-local proxy");
    service::stop(LocalProxy.unit()).await?;
    files::remove(&paths.at(LocalProxy.config_file()))?;
    files::remove(&paths.at(LocalProxy.state_file()))?;
    service::uninstall(paths, LocalProxy.unit()).await?;
    markers::update(paths, |markers| markers.local_proxy.clear())
}
