//! Orders the issuers of a leaf.

use crate::error::{Error, Result};
use crate::parsed::{Link, Parsed};

const MAX_LENGTH: usize = 10;

/// The leaf, then each issuer that was given.
pub(crate) fn build<'a>(
    leaf: &'a Parsed<'a>,
    given: &'a [Parsed<'a>],
) -> Result<Vec<&'a Parsed<'a>>> {
    let mut chain = vec![leaf];
    let mut last = leaf;
    while !last.is_self_signed() {
        let Some(issuer) = issuer_of(last, &chain, given)? else {
            if chain.len() == 1 {
                check_no_gap(leaf, given)?;
            }
            break;
        };
        if chain.len() == MAX_LENGTH {
            return Err(Error::too_much(format!(
                "the chain has more than {MAX_LENGTH} certificates"
            )));
        }
        chain.push(issuer);
        last = issuer;
    }
    Ok(chain)
}

fn issuer_of<'a>(
    child: &Parsed<'_>,
    chain: &[&Parsed<'_>],
    given: &'a [Parsed<'a>],
) -> Result<Option<&'a Parsed<'a>>> {
    // By name and key, so that two CAs that signed each other do not form a loop.
    let is_used = |it: &Parsed<'_>| {
        chain.iter().any(|used| {
            used.info.subject == it.info.subject && used.public_key() == it.public_key()
        })
    };
    let best = given
        .iter()
        .filter(|it| !is_used(it))
        .map(|it| (child.link_to(it), it))
        // Another leaf of the same name is no failed issuer.
        .filter(|(link, it)| *link == Link::Verified || (*link != Link::OtherName && it.may_sign()))
        .max_by_key(|(link, it)| (*link, it.may_sign(), it.info.not_after, it.der));
    let Some((link, issuer)) = best else {
        return Ok(None);
    };
    let name = issuer.subject();
    let child = child.subject();
    if link == Link::OtherKey {
        return Err(Error::new(
            format!(
                "the certificate \"{name}\" has the name of the issuer of \"{child}\", but did not sign it"
            ),
            "download the chain (CA bundle) that belongs to this certificate from your certificate authority, and give that instead",
        ));
    }
    if !issuer.may_sign() {
        return Err(Error::new(
            format!("\"{name}\" signed \"{child}\", but is not a certificate authority"),
            "have the certificate issued by a certificate authority",
        ));
    }
    Ok(Some(issuer))
}

/// A CA certificate beside a leaf without an issuer was meant as its chain. Further up a chain, one that is left over
/// cannot be told from an unrelated one, and the missing issuer is usually a root that clients have.
fn check_no_gap(leaf: &Parsed<'_>, given: &[Parsed<'_>]) -> Result<()> {
    // `openssl req -x509` marks a site's self-signed certificate as a CA, but that one has host names.
    let stray = given
        .iter()
        .filter(|it| it.der != leaf.der && it.may_sign() && it.info.names.is_empty());
    let Some(stray) = stray.map(Parsed::subject).min() else {
        return Ok(());
    };
    let issuer = leaf.issuer();
    Err(Error::new(
        format!(
            "the chain has a gap: the certificate was issued by \"{issuer}\", which is missing, and \"{stray}\" was given instead"
        ),
        format!(
            "download the intermediate certificate \"{issuer}\" from your certificate authority, and give it too"
        ),
    ))
}
