//! The objects with which Traefik sends the visitors of the host name from port 80 to HTTPS (pure).

use super::settings::Settings;
use crate::https::Https;
use quorate_proto::entrances::TRAEFIK;
use serde_json::json;

const NAME: &str = "quorate-https";
/// An apply deletes no object, so a redirect is turned off by giving it a name that no site has.
const NO_HOST: &str = "no-redirect.invalid";
/// The highest priority that Traefik leaves to users on a 32-bit machine. An Ingress's is by default the length of its rule.
const PRIORITY: i32 = i32::MAX - 1000;
/// Leaves out the visitors who have reached a trusted proxy over TLS. Traefik removes that header from the requests of anyone else.
const UNLESS_ENCRYPTED: &str = " && !HeaderRegexp(`X-Forwarded-Proto`, `(?i)^(https|wss)`)";

/// The host name that is to be redirected.
pub fn host(https: Option<&Https>) -> Option<&str> {
    let https = https.filter(|https| https.redirect != Some(false))?;
    Some(&https.hostname)
}

/// The redirect is temporary, because browsers would remember a permanent one after it has been turned off.
pub fn objects(https: Option<&Https>, settings: &Settings) -> String {
    let mut rule = rule(host(https).unwrap_or(NO_HOST));
    if !settings.trusted_proxies.is_empty() {
        rule += UNLESS_ENCRYPTED;
    }
    let middleware = json!({
        "apiVersion": "traefik.io/v1alpha1",
        "kind": "Middleware",
        "metadata": {"name": NAME, "namespace": TRAEFIK},
        "spec": {"redirectScheme": {"scheme": "https"}},
    });
    let route = json!({
        "apiVersion": "traefik.io/v1alpha1",
        "kind": "IngressRoute",
        "metadata": {"name": NAME, "namespace": TRAEFIK},
        "spec": {
            "entryPoints": ["web"],
            "routes": [{
                "kind": "Rule",
                "match": rule,
                "priority": PRIORITY,
                "middlewares": [{"name": NAME}],
                "services": [{"kind": "TraefikService", "name": "noop@internal"}],
            }],
        },
    });
    format!("---\n{middleware}\n---\n{route}\n")
}

/// Whether the text of Traefik's add-on has these objects at all. Releases up to 0.5.0 have stored it without them.
pub fn has_objects(objects: &str) -> bool {
    objects.contains(&json!(NAME).to_string())
}

/// Whether the text of Traefik's add-on redirects this host name.
pub fn is_in(objects: &str, host: &str) -> bool {
    objects.contains(&rule(host))
}

fn rule(host: &str) -> String {
    format!("Host(`{host}`)")
}
