//! `quorate user` and `quorate audit`. A new user's private key never leaves this machine.

use super::Session;
use crate::args::{AuditArgs, UserCommand, UserRole, word};
use crate::connect::Client;
use crate::exit::Exit;
use crate::failure::Outcome;
use crate::output::show;
use crate::render::users::Users;
use crate::{confirm, files, paging};
use quorate_pki::KeyRequest;
use quorate_proto::v1::{
    Code, CreateUserRequest, ListAuditRequest, ListCertificatesRequest, Problem, RevokeUserRequest,
};
use quorate_setup::context_file::ContextFile;
use quorate_system::clock;
use quorate_text::{clean, clean_path, units};
use std::path::Path;
use std::time::Duration;

pub async fn run(session: &Session<'_>, command: UserCommand) -> Outcome<Exit> {
    match command {
        UserCommand::Create {
            name,
            role,
            ttl,
            output,
            force,
        } => {
            // Check first, so that no certificate is issued that cannot be saved.
            if output.exists() && !force {
                return Err(files::exists(&output).into());
            }
            create(session, &name, role, ttl, &output, force).await
        }
        UserCommand::List(args) => {
            let api = &session.open().await?;
            let all = ListCertificatesRequest::default();
            let issued = paging::all(api, Client::list_certificates, &all, None).await?;
            let users = Users::of(&issued.certificates, clock::unix());
            show(api.streams, args.output, &users)
        }
        UserCommand::Revoke { name, yes } => revoke(session, name, yes).await,
    }
}

async fn revoke(session: &Session<'_>, name: String, yes: bool) -> Outcome<Exit> {
    let warning = format!(
        "This revokes all certificates and join tokens of {}.",
        clean(&name)
    );
    confirm::typed(session.streams, &warning, &name, yes)?;
    let api = &session.open().await?;
    let request = RevokeUserRequest { name: name.clone() };
    api.call(Client::revoke_user, request).await?;
    let name = clean(&name);
    session.streams.note(format!("user {name} revoked"));
    Ok(Exit::Ok)
}

async fn create(
    session: &Session<'_>,
    name: &str,
    role: UserRole,
    ttl: Duration,
    output: &Path,
    force: bool,
) -> Outcome<Exit> {
    let api = &session.open().await?;
    let key = make_key()?;
    let role = word(Some(role));
    let request = CreateUserRequest {
        name: name.to_owned(),
        role: role.clone(),
        csr_pem: key.csr_pem.clone(),
        validity_seconds: units::seconds(ttl),
    };
    let response = api.call(Client::create_user, request).await?;
    let created = ContextFile {
        name: name.to_owned(),
        server: api.context.server.clone(),
        ca_pem: response.ca_bundle_pem,
        cert_pem: response.certificate_pem,
        key_pem: key.key_pem,
    };
    files::write_private(output, created.to_file_text().as_bytes(), force)?;
    session.streams.note(format!(
        "User {} created with role {role}, valid for {}.\n\
         Use it with `quorate --context {} status`, or save it as ~/.config/quorate/context.yaml.",
        clean(name),
        units::duration(ttl),
        clean_path(output),
    ));
    Ok(Exit::Ok)
}

pub fn make_key() -> Result<KeyRequest, Problem> {
    KeyRequest::generate().map_err(|error| Problem::new(Code::KeyFailed, error.to_string()))
}

pub async fn audit(session: &Session<'_>, args: AuditArgs) -> Outcome<Exit> {
    let api = &session.open().await?;
    let request = ListAuditRequest { limit: args.limit };
    let response = api.call(Client::list_audit, request).await?;
    show(session.streams, args.output.output, &response)
}
