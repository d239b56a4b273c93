//! Keeps the default route and address that this machine gets from IPv6 router advertisements. Once forwarding is enabled for pods, the
//! kernel drops them unless the interface has `accept_ra = 2`, and the machine becomes unreachable.

use super::files::{self, write_config};
use super::routes::advertised;
use super::sysctl::set;
use crate::context::Context;
use quorate_proto::v1::Problem;

const ROUTES: &str = "/proc/net/ipv6_route";
/// The kernel does not listen; a program may do so in its place.
const NEVER: &[u8] = b"0";
/// It listens although it forwards.
const ALWAYS: &str = "2";

/// Ahead of the first packet that is forwarded. Holds for later boots too, where forwarding comes before the interfaces.
pub fn keep(context: &Context) -> Result<(), Problem> {
    let table = files::read_optional(&context.paths.at(ROUTES))?.unwrap_or_default();
    for interface in advertised(&String::from_utf8_lossy(&table)) {
        let key = format!("net/ipv6/conf/{interface}/accept_ra");
        let value = files::read_optional(&context.paths.at("/proc/sys").join(&key))?;
        if value.is_none_or(|value| value.trim_ascii() == NEVER) {
            continue;
        }
        let file = format!("/etc/sysctl.d/99-quorate-{interface}.conf");
        // With slashes, as an interface may have dots in its name.
        let text = format!("# Written by quorate.\n{key} = {ALWAYS}\n");
        write_config(context, &file, &text)?;
        set(context, &key, ALWAYS)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::paths::Paths;
    use crate::testing::context::{Folder, context_under};

    #[test]
    fn only_what_the_kernel_learns_from_routers_is_kept() {
        const NONE: &str = "00000000000000000000000000000000";
        let route = |flags: &str, interface: &str| {
            let router = "fe800000000000000000000000000001";
            format!(
                "{NONE} 00 {NONE} 00 {router} 00000400 00000001 00000000 {flags} {interface:>8}\n"
            )
        };
        let root = tempfile::tempdir().expect("folder");
        let paths = Paths::under(root.path());
        let write = |path: &str, text: &str| {
            files::write_atomic(&paths.at(path), text.as_bytes(), 0o644).expect("written");
        };
        // By the kernel itself, twice; by hand; by a program that listens for it.
        let table = [
            route("00450003", "eth0.7"),
            route("00450003", "eth0.7"),
            route("00000003", "eth1"),
            route("00450003", "eth2"),
        ];
        write(ROUTES, &table.concat());
        let place = |interface: &str| format!("/proc/sys/net/ipv6/conf/{interface}/accept_ra");
        for (interface, value) in [("eth0.7", "1\n"), ("eth1", "1\n"), ("eth2", "0\n")] {
            write(&place(interface), value);
        }
        let (context, said) = context_under(paths.clone(), Folder::of(&[]));
        for _ in 0..2 {
            keep(&context).expect("kept");
            assert_eq!(said.lines().len(), 2, "{:?}", said.lines());
        }
        for (interface, value) in [("eth0.7", "2"), ("eth1", "1\n"), ("eth2", "0\n")] {
            let now = files::read_text(&paths.at(&place(interface))).expect("there");
            assert_eq!(now, value, "{interface}");
        }
        let kept = files::read_text(&paths.at("/etc/sysctl.d/99-quorate-eth0.7.conf"));
        let kept = kept.expect("for later boots");
        assert!(
            kept.ends_with("\nnet/ipv6/conf/eth0.7/accept_ra = 2\n"),
            "{kept}"
        );
    }
}
