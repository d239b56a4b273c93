//! `quorate adopt`.

use super::Session;
use super::change::Change;
use crate::args::AdoptArgs;
use crate::connect::{Client, LONG};
use crate::exit::Exit;
use crate::failure::Outcome;
use crate::files::PrivateFile;
use quorate_proto::v1::AdoptRequest;
use quorate_text::{clean, clean_path};

pub async fn run(session: &Session<'_>, args: AdoptArgs) -> Outcome<Exit> {
    let streams = session.streams;
    let dry_run = args.plan.dry_run();
    let output = dry_run
        .is_none()
        .then(|| PrivateFile::create(&args.write, args.force))
        .transpose()?;
    let mut request = AdoptRequest {
        cluster: args.cluster,
        from: args.from,
        forgotten: args.forgotten,
        file: String::new(),
    };
    let api = &session.open().await?;
    let plan = api.long(Client::plan_adoption, request.clone()).await?;
    let mut change = Change::planned(api, &args.plan);
    change.present_plan(&plan, &plan.refusals)?;
    let Some(mut output) = output else {
        return Ok(Exit::Ok);
    };
    let name = clean(&plan.cluster);
    let path = clean_path(&args.write);
    change.confirm(&format!("Adopt {name} and write {path}?"))?;
    output.write(plan.file.as_bytes())?;
    request.file.clone_from(&plan.file);
    let response = change.start(LONG, Client::adopt, request).await?;
    output.commit().map_err(|it| {
        it.next(format!(
            "the cluster is adopted; to get its file: quorate cluster export {name}"
        ))
    })?;
    streams.note(format!("Wrote {path}."));
    change.follow(response).await
}
