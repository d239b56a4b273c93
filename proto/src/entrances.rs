//! The names by which Services, Ingresses and charts refer to quorate's load balancers and to its HTTPS certificate.

/// The subject of the finding `Entrance` for the link of a vendor's application.
pub const LINK: &str = "link";
/// The `loadBalancerClass` of a Service that is for quorate, whatever else gives addresses to Services.
pub const SERVICE_CLASS: &str = "quorate.dev/haproxy";
/// With the value `true`, the load balancers begin each connection with the visitor's address, in version 2 of the PROXY protocol.
pub const PROXY_PROTOCOL: &str = "quorate.dev/proxy-protocol";
/// The name of the add-on that `ingress: traefik` brings, and of its namespace, Service and IngressClass.
pub const TRAEFIK: &str = "traefik";
pub const TRAEFIK_CRDS: &str = "traefik-crds";
pub const TRAEFIK_SERVICE: &str = "traefik/traefik";
/// The annotation of its Deployment that says which nodes it is set up for.
pub const TRAEFIK_LAYOUT: &str = "quorate.dev/layout";
pub const TRAEFIK_PORTS: [u16; 2] = [80, 443];
pub const CERTIFICATE_SECRET: &str = "quorate-tls";
/// The keys of that Secret, and of the files that are sealed for it.
pub const CHAIN_FILE: &str = "tls.crt";
pub const KEY_FILE: &str = "tls.key";

/// No name in a cluster file has an underscore.
const FRONTEND_PREFIX: &str = "service_";
const DIGEST_SEPARATOR: char = '_';

pub fn frontend_name(port: u16) -> String {
    format!("{FRONTEND_PREFIX}{port}")
}

pub fn is_service_frontend(name: &str) -> bool {
    name.starts_with(FRONTEND_PREFIX)
}

/// The digest of a load balancer that publishes Services has two parts, so that a change of the Services alone can be told from others.
pub fn join_digest(base: &str, services: &str) -> String {
    format!("{base}{DIGEST_SEPARATOR}{services}")
}

pub fn split_digest(digest: &str) -> (&str, Option<&str>) {
    match digest.split_once(DIGEST_SEPARATOR) {
        Some((base, services)) => (base, Some(services)),
        None => (digest, None),
    }
}
