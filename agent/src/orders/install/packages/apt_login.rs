//! Keeps the login of the cluster file's apt source in a file that only root can read, as apt_auth.conf(5) describes.

use crate::host::files;
use crate::paths::Paths;
use quorate_proto::v1::Problem;
use quorate_proto::withheld::split_login;

pub const SOURCES: &str = "/etc/apt/sources.list.d/quorate.sources";
const AUTH: &str = "/etc/apt/auth.conf.d/quorate.conf";

/// Stores the login of a source, and returns the source's fields without it. They keep a login that the file cannot express.
pub fn store(paths: &Paths, fields: &str) -> Result<String, Problem> {
    match split_login(fields).and_then(|(login, rest)| Some((entry(login, &rest)?, rest))) {
        Some((entry, rest)) => {
            files::write_if_changed(&paths.at(AUTH), entry.as_bytes(), 0o600).map(|_| rest)
        }
        None => files::remove(&paths.at(AUTH)).map(|()| fields.to_owned()),
    }
}

/// Removes the login together with the source, which apt could no longer read. If there is one, `before` runs first.
pub fn remove(paths: &Paths, before: impl FnOnce() -> Result<(), Problem>) -> Result<(), Problem> {
    let source = files::text_or_empty(&paths.at(SOURCES));
    if !paths.at(AUTH).exists() && split_login(&source).is_none() {
        return Ok(());
    }
    before()?;
    files::remove(&paths.at(SOURCES))?;
    files::remove(&paths.at(AUTH))
}

/// The format has no quoting, no empty values and no brackets around an IPv6 address.
fn entry(login: &str, fields: &str) -> Option<String> {
    let uri = fields.split_whitespace().find(|it| it.contains("://"))?;
    let (user, password) = login.split_once(':')?;
    let [user, password] = [percent_decode(user)?, percent_decode(password)?];
    let is_word =
        |it: &str| !it.is_empty() && !it.contains(|c: char| c.is_whitespace() || c.is_control());
    // apt matches by prefix, after it has encoded special characters.
    let mut plain = uri.split(|c: char| !c.is_ascii_alphanumeric() && !"-_.:/".contains(c));
    let prefix = plain.next()?.trim_end_matches('/');
    (is_word(&user) && is_word(&password) && !uri.contains("://["))
        .then(|| format!("machine {prefix} login {user} password {password}\n"))
}

fn percent_decode(text: &str) -> Option<String> {
    let mut parts = text.split('%');
    let mut bytes = Vec::from(parts.next()?);
    for part in parts {
        let (digits, rest) = part.split_at_checked(2)?;
        bytes.extend(hex::decode(digits).ok()?);
        bytes.extend(rest.bytes());
    }
    String::from_utf8(bytes).ok()
}

#[cfg(test)]
mod tests {
    use super::super::apt_source::configure;
    use super::*;
    use crate::testing::temp_root::{mode, temp_context};
    use quorate_proto::v1::AptSource;

    #[test]
    fn only_root_can_read_the_login_and_a_reset_removes_it() {
        let (_root, context) = temp_context();
        let [auth, sources] = [AUTH, SOURCES].map(|it| context.paths.at(it));
        for (login, expected) in [
            (
                "me:hunter2%40x",
                Some("machine http://apt:81/core:/v1 login me password hunter2@x\n"),
            ),
            ("me:hunter2%20x", None),
            ("hunter2", None),
        ] {
            let mut source = AptSource::default();
            source.line +=
                &format!("Types: deb\nURIs: http://{login}@apt:81/core:/v1+a/\nSuites: /\n");
            configure(&context, &source).unwrap();
            assert_eq!(files::read_text(&auth).ok().as_deref(), expected);
            for file in [&auth, &sources] {
                let has_login = files::read_text(file).is_ok_and(|it| it.contains("hunter2"));
                assert!(!file.exists() || mode(file) == if has_login { 0o600 } else { 0o644 });
            }
            remove(&context.paths, || Ok(())).unwrap();
            assert!(!auth.exists() && !sources.exists());
        }
    }
}
