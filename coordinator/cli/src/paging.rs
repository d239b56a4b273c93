//! Fetches and joins paged responses.

use super::args::Format;
use super::connect::{Api, Method};
use super::exit::Exit;
use super::failure::Outcome;
use super::output;
use super::render::Show;
use super::streams::Streams;
use quorate_proto::v1::{
    ListCertificatesRequest, ListCertificatesResponse, ListNodesRequest, ListNodesResponse,
    ListTokensRequest, ListTokensResponse, ShowCertificatesRequest, ShowCertificatesResponse,
    StatusRequest, StatusResponse,
};

pub trait Paged {
    type Request;
    /// The request for one page.
    fn page(request: &Self::Request, size: u32, token: &str) -> Self::Request;
    /// The token of the next page. Empty on the last page.
    fn next(&self) -> &str;

    /// Appends the next page.
    fn join(&mut self, next: Self);

    fn count(&self) -> usize;
}

/// Fetches pages until the last one or until `limit`.
pub async fn all<T: Paged<Request = R>, R>(
    api: &Api<'_>,
    method: impl Method<R, T>,
    request: &R,
    limit: Option<u32>,
) -> Outcome<T> {
    // The coordinator caps the page size. A size of 0 would turn paging off.
    let mut remaining = limit.unwrap_or(u32::MAX);
    let mut response = api.call(method, T::page(request, remaining, "")).await?;
    while !response.next().is_empty() {
        if let Some(limit) = limit {
            remaining = limit.saturating_sub(u32::try_from(response.count()).unwrap_or(u32::MAX));
        }
        if remaining == 0 {
            break;
        }
        let page = T::page(request, remaining, response.next());
        response.join(api.call(method, page).await?);
    }
    Ok(response)
}

/// Prints a list. An empty filtered list must not read as if nothing existed at all.
pub fn show<T: Paged + Show>(
    streams: &Streams,
    format: Format,
    filtered: bool,
    response: &T,
) -> Outcome<Exit> {
    if filtered && response.count() == 0 && matches!(format, Format::Table | Format::Wide) {
        streams.print("No matching resources found.\n")?;
        return Ok(Exit::Ok);
    }
    output::show(streams, format, response)
}

macro_rules! list {
    ($request:ty, $response:ty, $items:ident) => {
        impl Paged for $response {
            type Request = $request;

            fn page(request: &Self::Request, size: u32, token: &str) -> Self::Request {
                let mut page = request.clone();
                (page.page_size, page.page_token) = (size, token.to_owned());
                page
            }

            fn next(&self) -> &str {
                &self.next_page_token
            }

            fn join(&mut self, next: Self) {
                self.$items.extend(next.$items);
                self.next_page_token = next.next_page_token;
            }

            fn count(&self) -> usize {
                self.$items.len()
            }
        }
    };
}

// Joining keeps the counts of the first page.
list!(ListNodesRequest, ListNodesResponse, nodes);
list!(ListTokensRequest, ListTokensResponse, tokens);
list!(
    ListCertificatesRequest,
    ListCertificatesResponse,
    certificates
);
list!(
    ShowCertificatesRequest,
    ShowCertificatesResponse,
    certificates
);

impl Paged for StatusResponse {
    type Request = StatusRequest;

    fn page(request: &Self::Request, size: u32, token: &str) -> Self::Request {
        let mut page = request.clone();
        (page.page_size, page.page_token) = (size, token.to_owned());
        page
    }

    fn next(&self) -> &str {
        &self.next_page_token
    }

    /// The nodes of one cluster can span several pages.
    fn join(&mut self, next: Self) {
        for cluster in next.clusters {
            match self.clusters.last_mut() {
                Some(last) if last.name == cluster.name => last.nodes.extend(cluster.nodes),
                Some(_) | None => self.clusters.push(cluster),
            }
        }
        self.next_page_token = next.next_page_token;
    }

    fn count(&self) -> usize {
        self.clusters.iter().map(|it| it.nodes.len()).sum()
    }
}
