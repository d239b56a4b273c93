//! What the browser sends to plan and to start a restore. A field's name repeats for each claim.

use axum::body::Bytes;
use quorate_planner::history::Point;
use quorate_planner::history::choice::Stored;
use quorate_proto::v1::{Code, Problem};
use quorate_setup::backup::import::Gaps;
use std::collections::{BTreeMap, BTreeSet};
use zeroize::{Zeroize, Zeroizing};

type Fields = Vec<(String, String)>;

pub struct Selection {
    /// The ID of the restore point.
    pub point: String,
    /// It is `None` until the person has chosen, and then all claims are meant.
    claims: Option<BTreeSet<String>>,
}

pub struct Confirmed {
    pub selection: Selection,
    pub typed: String,
    pub gaps: Gaps,
    pub key: Zeroizing<String>,
}

impl Selection {
    pub fn of_query(query: &str) -> Result<Self, Problem> {
        let mut fields = parse(query.as_bytes())?;
        let has_chosen = take(&mut fields, "chosen").is_some();
        Ok(Selection {
            point: take(&mut fields, "point").unwrap_or_default(),
            claims: Some(claims(fields)).filter(|claims| has_chosen || !claims.is_empty()),
        })
    }

    pub fn has(&self, claim: &str) -> bool {
        self.claims.as_ref().is_none_or(|it| it.contains(claim))
    }

    pub fn resolve<'a>(&self, point: &'a Point) -> Result<Vec<Stored<'a>>, Problem> {
        let copies = copies(point);
        let Some(claims) = &self.claims else {
            return Ok(copies.into_values().collect());
        };
        let find = |name: &String| {
            copies.get(name.as_str()).copied().ok_or_else(|| {
                let what = "the restore point has no data of this claim";
                Problem::new(Code::MissingBackup, what)
                    .at(name)
                    .next("choose another restore point")
            })
        };
        claims.iter().map(find).collect()
    }
}

impl Confirmed {
    /// Wipes the body, unless the connection still shares it.
    pub fn read(body: Bytes) -> Result<Self, Problem> {
        let fields = parse(&body);
        if let Ok(mut body) = body.try_into_mut() {
            body[..].zeroize();
        }
        let mut fields = fields?;
        Ok(Confirmed {
            key: Zeroizing::new(take(&mut fields, "key").unwrap_or_default()),
            typed: take(&mut fields, "typed").unwrap_or_default(),
            gaps: Gaps::of(take(&mut fields, "partial").is_some()),
            selection: Selection {
                point: take(&mut fields, "point").unwrap_or_default(),
                claims: Some(claims(fields)),
            },
        })
    }
}

/// The data of a point, by the claim's name. Where a point of version 0.5.0 has two claims of one name, it is the later one's.
pub fn copies(point: &Point) -> BTreeMap<&str, Stored<'_>> {
    let all = point.data();
    all.map(|(claim, data)| (claim.name.as_str(), Stored { point, claim, data }))
        .collect()
}

fn parse(encoded: &[u8]) -> Result<Fields, Problem> {
    serde_urlencoded::from_bytes(encoded).map_err(|_| {
        Problem::new(Code::InvalidForm, "the form cannot be read")
            .next("reload the page and try again")
    })
}

fn take(fields: &mut Fields, name: &str) -> Option<String> {
    let position = fields.iter().position(|field| field.0 == name)?;
    Some(fields.swap_remove(position).1)
}

fn claims(fields: Fields) -> BTreeSet<String> {
    let named = fields.into_iter().filter(|field| field.0 == "claim");
    named.map(|field| field.1).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_planner::history::{Data, PointClaim};

    fn chosen(selection: &Selection) -> Result<Vec<String>, String> {
        let claim = |name: &str| PointClaim {
            name: name.into(),
            data: Some(Data::default()),
            ..PointClaim::default()
        };
        let point = Point {
            claims: vec![claim("a/db"), claim("a/files")],
            ..Point::default()
        };
        let found = selection.resolve(&point).map_err(|it| it.code)?;
        Ok(found.iter().map(|it| it.claim.name.clone()).collect())
    }

    #[test]
    fn a_plan_has_all_claims_until_the_person_chooses() {
        let of = |query: &str| chosen(&Selection::of_query(query).unwrap());
        assert_eq!(of("point=1").unwrap(), ["a/db", "a/files"]);
        assert_eq!(of("point=1&chosen=true&claim=a%2Fdb").unwrap(), ["a/db"]);
        assert!(of("point=1&chosen=true").unwrap().is_empty());
        assert_eq!(of("point=1&claim=b").unwrap_err(), "missing-backup");
    }

    #[test]
    fn a_confirmation_restores_only_the_claims_that_it_names() {
        let confirmed = Confirmed::read(Bytes::from("point=1&typed=a&key=K%0AL")).unwrap();
        assert!(chosen(&confirmed.selection).unwrap().is_empty());
        assert_eq!(confirmed.key.as_str(), "K\nL");
        assert_eq!(confirmed.gaps, Gaps::Refuse);
    }
}
