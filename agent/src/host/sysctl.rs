//! Sets a kernel parameter and verifies that the value stays.

use super::files;
use crate::context::Context;
use quorate_proto::v1::Problem;

/// A key that is not there belongs to a protocol that is off, or to a module whose absence was accepted.
pub fn set(context: &Context, key: &str, value: &str) -> Result<(), Problem> {
    let path = context.paths.at("/proc/sys").join(key);
    let read =
        || Ok::<_, Problem>(files::read_optional(&path)?.map(|text| text.trim_ascii().to_vec()));
    match read()? {
        None => return Ok(()),
        Some(current) if current == value.as_bytes() => return Ok(()),
        Some(_) => {}
    }
    let refused = |what: String| {
        Problem::new("sysctl", what)
            .at(path.display().to_string())
            .because(
                "this host may not change the kernel's settings, or something else holds this one",
            )
            .next(format!("set it to {value} on the node"))
    };
    std::fs::write(&path, value)
        .map_err(|error| refused(format!("cannot set it to {value}: {error}")))?;
    match read()? {
        Some(now) if now == value.as_bytes() => {
            context.say(format!("{} = {value}", key.replace('/', ".")));
            Ok(())
        }
        Some(_) | None => Err(refused(format!("it does not stay at {value}"))),
    }
}
