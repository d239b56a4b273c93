//! `quorate user list`. The coordinator stores no users, only the certificates that it has issued.

use super::Show;
use quorate_proto::v1::IssuedCertificate;
use quorate_text::units::{ms, rfc3339};
use quorate_text::{Style, Table};
use serde::Serialize;

#[derive(Serialize)]
pub struct Users {
    users: Vec<User>,
}

#[derive(Serialize)]
struct User {
    name: String,
    role: String,
    expires_unix: i64,
}

impl Users {
    /// Each user once for each role, with the valid certificate that lasts longest.
    pub fn of(issued: &[IssuedCertificate], now_unix: i64) -> Self {
        let user = |one: &IssuedCertificate| {
            let (role, name) = one.identity.split_once('/')?;
            let is_valid = !one.revoked && one.expires_unix > now_unix;
            (is_valid && ["admin", "operator", "viewer"].contains(&role)).then(|| User {
                name: name.to_owned(),
                role: role.to_owned(),
                expires_unix: one.expires_unix,
            })
        };
        let mut users = Vec::from_iter(issued.iter().filter_map(user));
        users.sort_by_key(|user| (user.name.clone(), user.role.clone(), -user.expires_unix));
        users.dedup_by(|one, other| one.name == other.name && one.role == other.role);
        Users { users }
    }
}

impl Show for Users {
    fn table(&self, style: &Style) -> String {
        Table::of(&self.users)
            .column("NAME", |user| &user.name)
            .column("ROLE", |user| &user.role)
            .column("EXPIRES", |user| style.when(ms(user.expires_unix)))
            .wide("EXPIRES AT", |user| rfc3339(ms(user.expires_unix)))
            .render_or("No users. Create one: quorate user create NAME", style)
    }

    fn names(&self) -> Vec<String> {
        self.users.iter().map(|user| user.name.clone()).collect()
    }
}
