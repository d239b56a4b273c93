//! Reads the credentials that `helm registry login` and `docker login` have stored in their files. Credential helpers are not run.

use data_encoding::BASE64;
use oci_client::secrets::RegistryAuth;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::path::PathBuf;

/// All of these names lead to Docker Hub.
const DOCKER_HUB: [&str; 3] = ["docker.io", "index.docker.io", "registry-1.docker.io"];

#[derive(Deserialize)]
struct File {
    /// A key is a host, or a URL such as `https://index.docker.io/v1/`.
    auths: BTreeMap<String, Login>,
}

#[derive(Deserialize)]
struct Login {
    /// `USER:PASSWORD` in Base64. It is absent if a credential helper has the password.
    auth: Option<String>,
}

/// Helm's file comes first, as it does for Helm.
pub fn stored(host: &str) -> Option<RegistryAuth> {
    let mut files = [helm_file(), docker_file()].into_iter().flatten();
    files.find_map(|file| find(&std::fs::read(file).ok()?, host))
}

fn path_in(variable: &str) -> Option<PathBuf> {
    let value = std::env::var_os(variable).filter(|it| !it.is_empty());
    value.map(PathBuf::from)
}

fn helm_file() -> Option<PathBuf> {
    let settings =
        path_in("XDG_CONFIG_HOME").or_else(|| Some(std::env::home_dir()?.join(".config")));
    let folder = path_in("HELM_CONFIG_HOME").or_else(|| Some(settings?.join("helm")));
    path_in("HELM_REGISTRY_CONFIG").or_else(|| Some(folder?.join("registry/config.json")))
}

fn docker_file() -> Option<PathBuf> {
    let folder = path_in("DOCKER_CONFIG").or_else(|| Some(std::env::home_dir()?.join(".docker")));
    Some(folder?.join("config.json"))
}

fn find(file: &[u8], host: &str) -> Option<RegistryAuth> {
    let File { auths } = serde_json::from_slice(file).ok()?;
    let mut logins = auths.iter().filter(|(key, _)| is_for(key, host));
    let encoded = logins.find_map(|(_, login)| login.auth.as_ref())?;
    let pair = String::from_utf8(BASE64.decode(encoded.as_bytes()).ok()?).ok()?;
    let (user, password) = pair.split_once(':')?;
    Some(RegistryAuth::Basic(user.to_owned(), password.to_owned()))
}

fn is_for(key: &str, host: &str) -> bool {
    let own = quorate_spec::split_url(key).map_or(key, |(host, _)| host);
    own == host || (DOCKER_HUB.contains(&own) && DOCKER_HUB.contains(&host))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_login_serves_its_own_registry_under_each_of_its_names() {
        for (key, host, is_found) in [
            ("ghcr.io", "ghcr.io", true),
            ("https://a.example:5000", "a.example:5000", true),
            ("https://index.docker.io/v1/", "registry-1.docker.io", true),
            ("registry-1.docker.io", "docker.io", true),
            ("a.example:5000", "a.example", false),
            ("https://index.docker.io/v1/", "ghcr.io", false),
        ] {
            let auth = BASE64.encode(b"ann:a:b");
            let file = serde_json::json!({"auths": {key: {"auth": auth}}}).to_string();
            let login = RegistryAuth::Basic("ann".to_owned(), "a:b".to_owned());
            assert!(
                find(file.as_bytes(), host) == is_found.then_some(login),
                "{key} {host}"
            );
        }
    }
}
