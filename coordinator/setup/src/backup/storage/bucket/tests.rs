use super::mock::{Conduct, Mock, PART_BYTES, Request, refuse};
use super::*;
use std::time::Instant;

const PATIENT: Duration = Duration::from_secs(15);
const HASTY: Duration = Duration::from_secs(2);

fn content(length: usize) -> Vec<u8> {
    Vec::from_iter((0..=250).cycle().take(length))
}

fn put(bucket: &Bucket, name: &str, length: usize) -> io::Result<()> {
    bucket.put(name, &mut |to| to.write_all(&content(length)))
}

fn get(bucket: &Bucket, name: &str) -> io::Result<Vec<u8>> {
    let mut read = Vec::new();
    bucket.get(name)?.read_to_end(&mut read)?;
    Ok(read)
}

fn is_download(request: &Request) -> bool {
    request.method == "GET" && request.query.is_empty()
}

fn is_part(request: &Request) -> bool {
    request.query.contains_key("partNumber")
}

/// A store that behaves normally, except in the requests that `applies` picks.
fn store_that(
    applies: fn(&Request) -> bool,
    conduct: impl Fn() -> Conduct + Send + 'static,
) -> Mock {
    Mock::start(move |request| match applies(request) {
        true => conduct(),
        false => Conduct::Normal,
    })
}

fn keeps_files(mock: &Mock) {
    let bucket = mock.bucket(PATIENT);
    let files = [
        ("c/a", 0),
        ("c/b", 2 * PART_BYTES),
        ("c/d/e", 3 * PART_BYTES + 1),
    ];
    for (name, length) in files {
        put(&bucket, name, length).unwrap();
        assert!(get(&bucket, name).unwrap() == content(length), "{name}");
    }
    assert_eq!(bucket.list("c/").unwrap(), ["a", "b", "d"]);
    bucket.delete("c/b").unwrap();
    assert_eq!(get(&bucket, "c/b").unwrap_err().kind(), ErrorKind::NotFound);
    assert!(mock.content().objects.keys().eq(["p/c/a", "p/c/d/e"]));
}

#[test]
fn a_strict_store_keeps_files_of_any_size() {
    keeps_files(&Mock::start(|_| Conduct::Normal));
    const { assert!(LIMITS.part_bytes * 10_000 >= 484 << 30) };
}

#[test]
fn a_store_may_require_virtual_hosted_names() {
    let is_path_style = |it: &Request| !it.headers["host"].starts_with("b.");
    keeps_files(&store_that(is_path_style, || {
        refuse(403, "SecondLevelDomainForbidden")
    }));
}

#[test]
fn a_key_need_not_be_allowed_to_list_the_whole_prefix() {
    let is_above = |it: &Request| it.query.get("prefix").is_some_and(|it| it == "p/");
    keeps_files(&store_that(is_above, || refuse(403, "AccessDenied")));
}

#[test]
fn nothing_is_written_to_a_store_that_ignores_the_host_name() {
    let mock = Mock::start(|request| match request.path.as_str() {
        "/b" => refuse(404, "NoSuchBucket"),
        "/" => Conduct::Answer(200, "<ListAllMyBucketsResult/>".to_owned()),
        _ => Conduct::Normal,
    });
    let error = put(&mock.bucket(PATIENT), "a", 1).unwrap_err();
    assert_eq!(error.to_string(), "404 Not Found: NoSuchBucket");
    assert!(mock.content().objects.is_empty());
}

#[test]
fn every_kind_of_request_is_repeated_for_a_busy_store() {
    let mut statuses = [Some(429), None, Some(503), None].into_iter().cycle();
    keeps_files(&Mock::start(move |_| match statuses.next().flatten() {
        Some(status) => refuse(status, "Busy"),
        None => Conduct::Normal,
    }));
}

#[test]
fn a_list_is_read_only_whole() {
    let truncated = "<ListBucketResult><IsTruncated>true</IsTruncated></ListBucketResult>";
    for wrong in [truncated, "<html></html>"] {
        let mock = Mock::start(move |_| Conduct::Answer(200, wrong.to_owned()));
        let error = mock.bucket(PATIENT).list("").unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidData);
    }
}

#[test]
fn a_download_goes_on_when_it_is_cut_stalled_or_slow() {
    let is_first = |it: &Request| is_download(it) && !it.headers.contains_key("range");
    for mock in [
        store_that(is_download, || Conduct::Cut(1_000)),
        store_that(is_first, || Conduct::Stall(1_000)),
        store_that(is_download, || Conduct::Slow(HASTY / 6)),
    ] {
        let bucket = mock.bucket(HASTY);
        put(&bucket, "a", 15_000).unwrap();
        assert!(get(&bucket, "a").unwrap() == content(15_000));
    }
}

#[test]
fn a_slow_answer_is_awaited_while_it_arrives() {
    let is_completion = |it: &Request| it.method == "POST" && it.query.contains_key("uploadId");
    let mock = store_that(is_completion, || Conduct::Slow(HASTY / 6));
    put(&mock.bucket(HASTY), "a", PART_BYTES + 1).unwrap();
}

#[test]
fn a_silent_store_fails_each_call_in_time() {
    let late_gateway = || {
        std::thread::sleep(HASTY / 2);
        refuse(504, "")
    };
    let mocks = [
        store_that(|_| true, || Conduct::Silent),
        store_that(is_part, || Conduct::Silent),
        store_that(is_part, late_gateway),
        store_that(is_download, || Conduct::Stall(0)),
    ];
    std::thread::scope(|scope| {
        for mock in &mocks {
            scope.spawn(move || {
                let bucket = mock.bucket(HASTY);
                let start = Instant::now();
                let result = put(&bucket, "a", 2 * PART_BYTES).and_then(|()| get(&bucket, "a"));
                assert_eq!(result.unwrap_err().kind(), ErrorKind::TimedOut);
                assert!(start.elapsed() < HASTY * 2);
            });
        }
    });
    assert!(LIMITS.patience * 5 / 4 < Duration::from_secs(100));
}

#[test]
fn a_failed_upload_is_aborted() {
    let mock = Mock::start(|_| Conduct::Normal);
    let failed = mock.bucket(PATIENT).put("a", &mut |to| {
        to.write_all(&content(2 * PART_BYTES + 1))?;
        Err(ErrorKind::BrokenPipe.into())
    });
    assert_eq!(failed.unwrap_err().kind(), ErrorKind::BrokenPipe);
    assert!(mock.content().upload.is_none() && mock.content().objects.is_empty());

    let is_completion = |it: &Request| it.method == "POST" && it.query.contains_key("uploadId");
    let mock = store_that(is_completion, || refuse(200, "InvalidPart"));
    let error = put(&mock.bucket(PATIENT), "a", PART_BYTES + 1).unwrap_err();
    assert_eq!(error.to_string(), "200 OK: InvalidPart");
    assert!(mock.content().upload.is_none());
}

#[test]
fn a_full_bucket_is_named_at_once() {
    for (status, code) in [
        (403, "QuotaExceeded"),
        (400, "XMinioAdminBucketQuotaExceeded"),
        (507, "XMinioStorageFull"),
    ] {
        let mock = store_that(|it| it.method == "PUT", move || refuse(status, code));
        let error = put(&mock.bucket(PATIENT), "a", 1).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::StorageFull, "{code}");
        assert!(!quorate_text::error_chain(&error).contains("hunter2"));
        assert_eq!(mock.content().requests, 2);
    }
}
