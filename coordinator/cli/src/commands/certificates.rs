//! `quorate certificates`.

use super::change::Change;
use super::{Session, resolve_cluster};
use crate::args::{
    CertificatesArgs, CertificatesCommand, CertificatesListArgs, ClusterChoice, Format, IssuedArgs,
    RenewArgs, RotateKeysArgs, SetNamesArgs, word,
};
use crate::connect::Client;
use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::paging;
use crate::render::certificates::{all_ok, table};
use crate::render::key_rotation;
use quorate_proto::v1::{
    Code, ListCertificatesRequest, Problem, RenewClusterCertificatesRequest, RotateKeysRequest,
    RotationIntent, SetNamesRequest, ShowCertificatesRequest, StatusRequest,
};
use quorate_text::{clean, clean_lines};

pub async fn run(session: &Session<'_>, args: CertificatesArgs) -> Outcome<Exit> {
    if args.command.is_some() && !args.list.is_empty() {
        return Err(Failure::usage(
            "the cluster and -o must follow the subcommand",
            "for example: quorate certificates renew --cluster NAME",
        ));
    }
    match args.command {
        None => list(session, args.list).await,
        Some(CertificatesCommand::List(args)) => list(session, args).await,
        Some(CertificatesCommand::Renew(args)) => renew(session, args).await,
        Some(CertificatesCommand::Rotate(args)) => rotate(session, args).await,
        Some(CertificatesCommand::SetNames(args)) => set_names(session, args).await,
        Some(CertificatesCommand::Issued(args)) => issued(session, args).await,
        Some(CertificatesCommand::HttpsCa(cluster)) => https_ca(session, cluster).await,
    }
}

async fn https_ca(session: &Session<'_>, cluster: ClusterChoice) -> Outcome<Exit> {
    let api = &session.open().await?;
    let request = StatusRequest {
        cluster: resolve_cluster(api, cluster.name()).await?,
        page_size: 1,
        ..StatusRequest::default()
    };
    let mut status = api.call(Client::status, request).await?;
    let missing = |what: &str, next: &str| Problem::new(Code::MissingCertificate, what).next(next);
    let https = status.clusters.pop().and_then(|cluster| cluster.https);
    let https = https.ok_or_else(|| {
        let next = "set https.hostname in the cluster file; for an application: quorate application apply --hostname NAME";
        missing("the cluster has no host name", next)
    })?;
    if https.ca_pem.is_empty() {
        let what = format!(
            "quorate has not issued the certificate of {}",
            https.hostname
        );
        return Err(missing(&what, "get the CA from the issuer of your certificate").into());
    }
    session.streams.print(&clean_lines(https.ca_pem.lines()))?;
    Ok(Exit::Ok)
}

async fn list(session: &Session<'_>, args: CertificatesListArgs) -> Outcome<Exit> {
    let api = &session.open().await?;
    let request = ShowCertificatesRequest {
        cluster: args.cluster.name().unwrap_or_default(),
        node: args.node.clone().unwrap_or_default(),
        state: word(args.state),
        ..ShowCertificatesRequest::default()
    };

    let limit = args.limit.limit;
    let filtered = args.node.is_some() || args.state.is_some() || limit.is_some();
    let mut response = paging::all(api, Client::show_certificates, &request, limit).await?;
    if let Some(limit) = limit {
        // A page holds all certificates of a node, so it can exceed the limit.
        let limit = usize::try_from(limit).unwrap_or(usize::MAX);
        response.certificates.truncate(limit);
    }
    let format = args.output.output;
    match limit {
        // An explicit limit overrides the row limit for terminals.
        Some(_) if format == Format::Table && !response.certificates.is_empty() => {
            let style = session.streams.out_style(false);
            session
                .streams
                .print(&table(&response, &style, usize::MAX))?;
        }
        Some(_) | None => {
            paging::show(session.streams, format, filtered, &response)?;
        }
    }
    Ok(Exit::of_health(all_ok(&response)))
}

async fn issued(session: &Session<'_>, args: IssuedArgs) -> Outcome<Exit> {
    let api = &session.open().await?;
    let request = ListCertificatesRequest {
        identity: args.identity.clone().unwrap_or_default(),
        state: word(args.state),
        ..ListCertificatesRequest::default()
    };
    let limit = args.limit.limit;
    let filtered = args.identity.is_some() || args.state.is_some() || limit.is_some();
    let response = paging::all(api, Client::list_certificates, &request, limit).await?;
    paging::show(session.streams, args.output.output, filtered, &response)
}

async fn renew(session: &Session<'_>, args: RenewArgs) -> Outcome<Exit> {
    let api = &session.open().await?;
    let cluster = resolve_cluster(api, args.cluster.name()).await?;
    let nodes = match args.nodes.as_slice() {
        [] => "every node".to_owned(),
        nodes => nodes.join(", "),
    };
    let summary = format!(
        "This renews the certificates of {} in {}. The CAs and SANs do not change.\n\
         Nodes are renewed one at a time, and the affected components restart.",
        clean(&nodes),
        clean(&cluster)
    );
    let change = Change::new(api, args.change);
    change.present(&summary);
    change.confirm("Renew the certificates?")?;
    let request = RenewClusterCertificatesRequest {
        cluster,
        nodes: args.nodes,
    };
    change
        .run_when_idle(Client::renew_cluster_certificates, request)
        .await
}

async fn rotate(session: &Session<'_>, args: RotateKeysArgs) -> Outcome<Exit> {
    let api = &session.open().await?;
    let intent = args.intent.intent();
    let cluster = resolve_cluster(api, args.cluster.name()).await?;
    let mut request = RotateKeysRequest {
        cluster,
        keys: args.keys,
        intent: intent.into(),
        expected_revision: 0,
    };
    let mut change = Change::planned(api, &args.plan);
    let plan = loop {
        let plan = api.long(Client::plan_key_rotation, request.clone()).await?;
        if !change.wait_if_busy(&plan.refusals).await? {
            break plan;
        }
    };
    change.present_plan(&plan, &plan.refusals)?;
    if plan.nothing_to_do {
        return Ok(Exit::Ok);
    }
    match intent {
        RotationIntent::Unspecified => {
            change.confirm(&format!("Rotate the keys of {}?", clean(&plan.cluster)))
        }
        RotationIntent::Complete => change.confirm_typed(
            "Whatever still depends on the old keys stops working. This cannot be undone.",
            &plan.cluster,
        ),
        RotationIntent::RollBack => change.confirm("Discard the new keys?"),
    }?;
    request.expected_revision = plan.revision;
    let exit = change.run(Client::rotate_cluster_keys, request).await?;
    if exit == Exit::Ok && plan.pauses && !args.plan.change.no_wait {
        session.streams.note(format!(
            "\nThe rotation is paused. Old and new keys are both trusted.\n{}",
            key_rotation::next_steps(&plan).trim_end()
        ));
    }
    Ok(exit)
}

async fn set_names(session: &Session<'_>, args: SetNamesArgs) -> Outcome<Exit> {
    if let Some(both) = args.add.iter().find(|name| args.drop.contains(name)) {
        let what = format!("{} is given to both --add and --drop", clean(both));
        let problem = Problem::new(Code::NamesUnclear, what);
        return Err(Failure::new(Exit::Usage, problem));
    }

    let api = &session.open().await?;
    let cluster = resolve_cluster(api, args.cluster.name()).await?;
    let mut summary = format!(
        "This reissues the serving certificates of {}, one node at a time:\n",
        clean(&cluster)
    );
    for (mark, names) in [("+", &args.add), ("-", &args.drop)] {
        for name in names {
            summary.push_str(&format!("  {mark} {}\n", clean(name)));
        }
    }
    let change = Change::new(api, args.change);
    change.present(&summary);
    change.confirm("Change the SANs?")?;
    let request = SetNamesRequest {
        cluster,
        add: args.add,
        drop: args.drop,
    };
    change.run_when_idle(Client::set_names, request).await
}
