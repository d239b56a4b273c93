//! Sets a kernel parameter and verifies that the value stays.

use super::files;
use crate::context::Context;
use quorate_proto::v1::{Code, Problem};

/// A missing key is skipped: it belongs to a disabled protocol, or to a module whose absence the user accepted.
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
        Problem::new(Code::Sysctl, what)
            .at(path.display().to_string())
            .because(
                "this host is not allowed to change kernel parameters, or another program resets this one",
            )
            .next(format!("set the parameter to {value} on the node"))
    };
    std::fs::write(&path, value).map_err(|error| {
        refused(format!(
            "cannot set the kernel parameter {key} to {value}: {error}"
        ))
    })?;
    match read()? {
        Some(now) if now == value.as_bytes() => {
            context.say(format!("{} = {value}", key.replace('/', ".")));
            Ok(())
        }
        Some(_) | None => Err(refused(format!(
            "the kernel parameter {key} did not keep the value {value}"
        ))),
    }
}
