//! Gives the nodes' addresses to the pod networks that would otherwise choose their own.

use super::{calico, flannel};
use crate::context::Context;
use crate::kubernetes::api::Api;
use crate::kubernetes::health::workload::Workload;
use crate::kubernetes::types::WorkloadObject;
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
    pub async fn read(api: &mut Api, context: &Context) -> Result<Self, Problem> {
        let has_ipv4 = (context.node()).is_ok_and(|node| node.address.parse::<Ipv4Addr>().is_ok());
        let daemon_sets: Vec<WorkloadObject> = api.list("/apis/apps/v1/daemonsets").await?;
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
    pub async fn in_release(self, api: &mut Api, objects: &[Value]) -> Result<(), Problem> {
        if self.flannel {
            flannel::in_release(api, &Workload::all_of(objects)).await?;
        }
        if self.calico {
            calico::in_release(api, objects).await?;
        }
        Ok(())
    }
}
