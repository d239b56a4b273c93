//! Runs kubectl with admin.conf against this node's API server, bypassing the cluster endpoint.

use super::client::local_endpoint;
use crate::host::tool::Tool;
use crate::net::http::authority;
use crate::paths::Paths;
use quorate_proto::v1::Problem;

pub fn kubectl<'a>(paths: &Paths) -> Result<Tool<'a>, Problem> {
    let (host, port) = local_endpoint(paths)?;
    let admin = paths.kubernetes("admin.conf");
    Ok(Tool::new("kubectl").env("PATH", paths.search_path()).args([
        "--kubeconfig".to_owned(),
        admin.display().to_string(),
        "--server".to_owned(),
        format!("https://{}", authority(&host, port)),
    ]))
}
