//! Keeps the default route and address that this machine gets from IPv6 router advertisements. Once forwarding is enabled for pods, the
//! kernel drops them unless the interface has `accept_ra = 2`, and the machine becomes unreachable.

use super::files::{self, write_config};
use super::routes::advertised_interfaces;
use super::sysctl::set;
use crate::context::Context;
use quorate_proto::v1::Problem;

const ROUTES: &str = "/proc/net/ipv6_route";
/// The kernel ignores advertisements. A user-space program may handle them instead.
const NEVER: &[u8] = b"0";
/// The kernel accepts advertisements even when forwarding is enabled.
const ALWAYS: &str = "2";

/// Must run before forwarding is enabled. The setting is persisted, because at boot forwarding is enabled before interfaces come up.
pub fn keep_accepting(context: &Context) -> Result<(), Problem> {
    let table = files::read_optional(&context.paths.at(ROUTES))?.unwrap_or_default();
    for interface in advertised_interfaces(&String::from_utf8_lossy(&table)) {
        let key = format!("net/ipv6/conf/{interface}/accept_ra");
        let value = files::read_optional(&context.paths.at("/proc/sys").join(&key))?;
        if value.is_none_or(|value| value.trim_ascii() == NEVER) {
            continue;
        }
        let file = format!("/etc/sysctl.d/99-quorate-{interface}.conf");
        // The key uses slashes, because an interface name may contain dots.
        let text = format!("# Written by quorate.\n{key} = {ALWAYS}\n");
        write_config(context, &file, &text)?;
        set(context, &key, ALWAYS)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::temp_root::{recorded_context, write_private};

    #[test]
    fn only_interfaces_with_kernel_learned_routes_are_changed() {
        const NONE: &str = "00000000000000000000000000000000";
        let route = |flags: &str, interface: &str| {
            let router = "fe800000000000000000000000000001";
            format!(
                "{NONE} 00 {NONE} 00 {router} 00000400 00000001 00000000 {flags} {interface:>8}\n"
            )
        };
        let (_root, context, said) = recorded_context();
        let paths = &context.paths;
        // Two routes learned by the kernel, a static route, and one on an interface that a user-space program manages.
        let table = [
            route("00450003", "eth0.7"),
            route("00450003", "eth0.7"),
            route("00000003", "eth1"),
            route("00450003", "eth2"),
        ];
        write_private(paths, ROUTES, &table.concat());
        let location = |interface: &str| format!("/proc/sys/net/ipv6/conf/{interface}/accept_ra");
        for (interface, value) in [("eth0.7", "1\n"), ("eth1", "1\n"), ("eth2", "0\n")] {
            write_private(paths, &location(interface), value);
        }
        for _ in 0..2 {
            keep_accepting(&context).expect("kept");
            assert_eq!(said.lines().len(), 2, "{:?}", said.lines());
        }
        for (interface, value) in [("eth0.7", "2"), ("eth1", "1\n"), ("eth2", "0\n")] {
            let now = files::read_text(&paths.at(&location(interface))).expect("there");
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
