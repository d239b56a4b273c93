//! Discovers a cluster that runs already, and makes its nodes part of it for quorate. Only the agent's own state is written.

mod cluster;
mod earlier;
mod node;
mod others;
#[cfg(test)]
pub mod tests;

use super::join_material::ca_hash;
use crate::context::{Context, Done, Outcome, malformed};
use crate::host::files;
use crate::kubeadm::baseline;
use crate::state::{earlier_coordinator, markers};
use crate::yaml::parse_yaml;
use quorate_proto::v1::{Adopt, Code, Discover, Problem};
use serde::de::DeserializeOwned;

pub async fn discover(context: &Context, order: &Discover) -> Done {
    let mut outcome = Outcome::done();
    match order.cluster {
        true => {
            outcome.result.discovered_cluster =
                Some(cluster::discover(&context.paths).await?.into())
        }
        false => outcome.result.discovered_node = node::discover(context).await?.map(Box::new),
    }
    Ok(outcome)
}

/// A node that was enrolled later was not discovered, so the checks are repeated.
pub async fn adopt(context: &Context, order: &Adopt) -> Done {
    let paths = &context.paths;
    let wanted = context.node()?;
    let found = order
        .found
        .as_ref()
        .ok_or_else(|| malformed("the order has no adopted cluster"))?;
    if wanted.member || wanted.worker {
        let own = node::identify(paths, wanted)?;
        if ca_hash(paths).ok().as_ref() != Some(&order.ca_hash)
            || (&own.name, own.member) != (&wanted.name, wanted.member)
        {
            return Err(Problem::new(
                Code::NodeOccupied,
                format!(
                    "this machine is not the node {} of the adopted cluster",
                    wanted.name
                ),
            )
            .because("it has another CA, name or role, or it was reset")
            .next(format!(
                "enroll the right machine under this name, or: quorate node remove {} --dead",
                wanted.name
            )));
        }
        if let Some(refusal) = node::refusals(paths, &own).await?.into_iter().next() {
            return Err(refusal);
        }
        baseline::remove(paths)?;
        baseline::store(paths, node::generate(context, found, wanted).await?)?;
    }
    earlier_coordinator::remove(paths)?;
    let id = &context.cluster()?.id;
    markers::update(paths, |it| {
        it.install.clone_from(&order.install);
        it.images.clone_from(&order.images);
        it.packages.clone_from(&order.packages);
        if wanted.member || wanted.worker {
            it.cluster_id.clone_from(id);
        }
        if wanted.member {
            (it.prepared, it.finished) = (order.joined.clone(), order.joined.clone());
            it.configured_nodes.clone_from(&order.configured_nodes);
        } else if wanted.worker {
            it.worker.clone_from(&order.joined);
        }
    })?;
    Ok(Outcome::done())
}

/// A file that is missing counts as empty.
fn read_yaml<T: DeserializeOwned + Default>(file: &std::path::Path) -> Result<T, Problem> {
    let Some(bytes) = files::read_optional(file)? else {
        return Ok(T::default());
    };
    parse_yaml(&String::from_utf8_lossy(&bytes)).map_err(|reason| {
        refusal(format!("cannot read {}", file.display()))
            .because(reason)
            .next("correct the file, then adopt the cluster")
    })
}

fn refusal(what: impl Into<String>) -> Problem {
    Problem::new(Code::RefusedAdoption, what)
}
