//! Gives the nodes' addresses to the pod networks that would otherwise choose their own.

use super::{calico, flannel};
use crate::context::Context;
use crate::kubernetes::health::workload::Workload;
use crate::kubernetes::prelude::*;
use k8s_openapi::api::apps::v1::DaemonSet;
use quorate_proto::v1::Problem;
use serde_json::Value;
use std::net::Ipv4Addr;

/// Which networks get the address. One that runs without it is left alone.
#[derive(Clone, Copy, Debug, Default)]
pub struct AddressPins {
    flannel: bool,
    calico: bool,
}

impl AddressPins {
    pub async fn read(client: &Client, context: &Context) -> Result<Self, Problem> {
        let has_ipv4 = (context.node()).is_ok_and(|node| node.address.parse::<Ipv4Addr>().is_ok());
        let daemon_sets = all_of::<DaemonSet>(client).await?;
        Ok(AddressPins {
            flannel: !flannel::runs_without_variable(&daemon_sets),
            // Its operator would take the method for a request to turn IPv4 on.
            calico: has_ipv4 && !calico::runs_without_method(&daemon_sets),
        })
    }

    pub fn in_manifest(self, mut yaml: String) -> String {
        if self.flannel {
            yaml = flannel::in_manifest(&yaml);
        }
        if self.calico {
            yaml = calico::in_manifest(&yaml);
        }
        yaml
    }

    /// Changes what Helm has just created. `objects` have been through [`Self::in_manifest`].
    pub async fn in_release(self, client: &Client, objects: &[Value]) -> Result<(), Problem> {
        if self.flannel {
            flannel::in_release(client, &Workload::all_of(objects)).await?;
        }
        if self.calico {
            calico::in_release(client, objects).await?;
        }
        Ok(())
    }
}
