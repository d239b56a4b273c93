//! Describes the sizes that a chart changes, and the changes that Kubernetes would refuse (pure).
//!
//! `before` is the preview of the stored chart. Without it, a smaller size is not refused, and the claim keeps the one that it has.

use quorate_proto::v1::{ChartPreview, ClaimSize, Code, Problem, RefusedChange};
use quorate_proto::volumes::quantity;
use quorate_text::units::bytes;

pub fn may_shrink(preview: &ChartPreview) -> bool {
    preview.upgrades
        && preview
            .sizes
            .iter()
            .any(|it| it.wanted_bytes < it.live_bytes)
}

/// Whether the size is no quantity, or the change itself lowers it.
fn is_refused(size: &ClaimSize, before: Option<&ChartPreview>) -> bool {
    size.wanted_bytes == 0
        || before.filter(|it| it.rendered).is_some_and(|before| {
            let earlier = before.sizes.iter().find(|it| it.name == size.name);
            let earlier = earlier.map_or(size.live_bytes, |it| it.wanted_bytes);
            size.wanted_bytes < earlier.min(size.live_bytes)
        })
}

pub fn changes(preview: &ChartPreview, before: Option<&ChartPreview>) -> Vec<String> {
    let describe = |size: &ClaimSize| {
        let (name, live, wanted) = (&size.name, bytes(size.live_bytes), bytes(size.wanted_bytes));
        match size.wanted_bytes > size.live_bytes {
            true => {
                format!("The size of {name} grows from {live} to {wanted}. It cannot shrink again.")
            }
            false => {
                format!("The size of {name} stays at {live}, although the chart asks for {wanted}.")
            }
        }
    };
    let sizes = preview.sizes.iter().filter(|it| !is_refused(it, before));
    sizes.map(describe).collect()
}

/// An approximate preview refuses nothing, because a hook or a lookup may avoid the change.
pub fn refusals(
    preview: &ChartPreview,
    before: Option<&ChartPreview>,
) -> impl Iterator<Item = Problem> {
    obstacles(preview, before).filter(|_| !preview.approximate)
}

/// What an exact preview would have refused.
pub fn warnings(chart: &str, preview: &ChartPreview, before: Option<&ChartPreview>) -> Vec<String> {
    let doubtful = obstacles(preview, before).filter(|_| preview.approximate);
    let warning = |it: Problem| {
        format!(
            "the update of the chart {chart} may fail, unless a hook or a lookup of the chart avoids this: {}",
            it.what
        )
    };
    doubtful.map(warning).collect()
}

fn obstacles(
    preview: &ChartPreview,
    before: Option<&ChartPreview>,
) -> impl Iterator<Item = Problem> {
    let lowered = preview
        .sizes
        .iter()
        .filter(move |it| is_refused(it, before));
    lowered
        .map(refused_size)
        .chain(preview.refused.iter().map(refused))
}

fn refused_size(size: &ClaimSize) -> Problem {
    if size.wanted_bytes == 0 {
        let what = format!("the new size of {} is invalid", size.name);
        return Problem::new(Code::RefusedChange, what)
            .next("write it as Kubernetes does, such as 500Mi or 20Gi");
    }
    let (name, live, wanted) = (&size.name, bytes(size.live_bytes), bytes(size.wanted_bytes));
    Problem::new(
        Code::RefusedChange,
        format!("the size of {name} cannot shrink from {live} to {wanted}"),
    )
    .because("Kubernetes only lets a claim grow")
    .next(format!(
        "set the size to at least {}",
        quantity(size.live_bytes)
    ))
}

fn refused(change: &RefusedChange) -> Problem {
    let object = &change.object;
    if change.cannot_grow {
        return Problem::new(Code::RefusedChange, format!("{object} cannot grow"))
            .because(
                "its storage class or a quota does not allow that, or it is not bound to a volume",
            )
            .next("keep the previous size");
    }
    let what = format!(
        "Kubernetes does not allow a change of {} in {object}",
        change.fields.join(", ")
    );
    Problem::new(Code::RefusedChange, what)
        .because("that is immutable, so the update would fail after its migrations have run")
        .next("if a setting is the cause, keep its previous value; otherwise ask the chart's author for a version that keeps it")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The claim has 5 GiB.
    fn asking_for(gib: u64) -> ChartPreview {
        let size = ClaimSize {
            name: "PersistentVolumeClaim a/files".to_owned(),
            live_bytes: 5 << 30,
            wanted_bytes: gib << 30,
        };
        ChartPreview {
            rendered: true,
            upgrades: true,
            sizes: Vec::from_iter((gib != 5).then_some(size)),
            ..ChartPreview::default()
        }
    }

    #[test]
    fn an_approximate_preview_only_warns() {
        let mut preview = asking_for(5);
        preview.refused.push(RefusedChange {
            object: "Secret a/keys".to_owned(),
            fields: vec!["data".to_owned()],
            cannot_grow: false,
        });
        assert_eq!(refusals(&preview, None).count(), 1);
        assert!(warnings("web", &preview, None).is_empty());
        preview.approximate = true;
        assert_eq!(refusals(&preview, None).count(), 0);
        assert!(warnings("web", &preview, None)[0].contains("data in Secret a/keys"));
    }

    #[test]
    fn only_a_change_that_lowers_the_size_is_refused() {
        for (before, now, expected) in [
            (Some(5), 4, "cannot shrink from"),
            (Some(2), 1, "cannot shrink from"),
            (Some(2), 2, "stays at"),
            (Some(2), 3, "stays at"),
            (None, 4, "stays at"),
            (None, 0, "is invalid"),
            (Some(9), 6, "grows from"),
        ] {
            let (before, now) = (before.map(asking_for), asking_for(now));
            let mut said = changes(&now, before.as_ref());
            said.extend(refusals(&now, before.as_ref()).map(|it| it.what));
            assert!(said.len() == 1 && said[0].contains(expected), "{said:?}");
        }
    }
}
