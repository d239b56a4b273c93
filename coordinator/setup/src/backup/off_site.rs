//! Whether a location outlasts the machine.

use super::storage::is_on_this_machine;
use quorate_proto::v1::{Code, Problem};
use quorate_spec::backups::Location;

/// A directory that cannot be examined passes, because the first backup names that cause. It blocks.
pub fn ensure_away(location: &Location, is_copied_elsewhere: bool) -> Result<(), Problem> {
    if is_copied_elsewhere || !is_on_this_machine(location).unwrap_or(false) {
        return Ok(());
    }
    let what = "the location of the backups is on this machine's own disk, and is lost with it";
    Err(Problem::new(Code::RefusedLocation, what)
        .at(location.to_string())
        .next(
            "mount a share there, or use a bucket\n\
             if something else copies the directory away, say so: the checkbox in the console, --copied-elsewhere, or `copiedElsewhere: true` under `backups`",
        ))
}
