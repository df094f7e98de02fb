//! Tests the client for buckets against a mock HTTP server with scripted answers.

use super::*;
use crate::probe;
use crate::store::objects::ObjectLog;
use cman_config::Location;
use std::{
    io::{self, BufRead, BufReader, Read, Write},
    net::TcpListener,
    thread::JoinHandle,
};

const TIMEOUT: Duration = Duration::from_secs(60);
const S3_KEYS: [(&str, &str); 2] =
    [(credentials::KEY_ID, "hush1"), (credentials::SECRET_KEY, "hush2")];
const NO_SUCH_KEY: (&str, &str) = ("404 Absent", "<Error><Code>NoSuchKey</Code></Error>");

/// A server that gives these statuses and bodies in turn. Returns its URL, and its thread, which
/// returns the heads of the requests.
fn serve(answers: Vec<(&'static str, &'static str)>) -> (String, JoinHandle<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let serve = move |(status, body): (&str, &str)| {
        let (client, _) = listener.accept().unwrap();
        let mut reader = BufReader::new(&client);
        let lines = reader.by_ref().lines().map(Result::unwrap);
        let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
        let body_length =
            head.iter().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
        io::copy(&mut reader.take(body_length.unwrap_or(0)), &mut io::sink()).unwrap();

        let answer = format!(
            "HTTP/1.1 {status}\r\nETag: \"1\"\r\nLast-Modified: Thu, 01 Jan 2026 00:00:00 GMT\r\n\
             Content-Length: {}\r\nConnection: close\r\n\r\n{body}",
            body.len()
        );
        (&client).write_all(answer.as_bytes()).unwrap();
        head.join("\n") + "\n"
    };
    (url, thread::spawn(move || answers.into_iter().map(serve).collect()))
}

/// Opens the bucket at `url` on the server `endpoint`, for a witness with the id `a1`. The id is a
/// part of each object's path.
fn open(url: &str, endpoint: &str, settings: &[(&str, &str)]) -> Result<Bucket, String> {
    let location = Location::parse(url)?;
    let settings = settings.iter().map(|&(name, value)| (name.into(), value.into())).collect();
    let credentials = Keys::new(location.kind, settings)?.encode().ok();
    let witness = WitnessConfig {
        location,
        endpoint: Some(endpoint.to_owned()),
        id: "a1".into(),
        credentials,
        poll: TIMEOUT,
        ping: None,
        trial: None,
        slots: Vec::new(),
        fenced_disks: Vec::new(),
    };
    Bucket::new(&witness, TIMEOUT)
}

#[test]
fn writes_to_google_are_conditional_and_never_retried() {
    let account = r#"{"private_key":"","private_key_id":"","client_email":"",
                      "disable_oauth":true}"#;
    let (url, server) =
        serve(vec![("200 OK", ""), ("412 Failed", ""), ("503 Busy", ""), NO_SUCH_KEY]);
    let bucket =
        open("gs://bucket/alpha", &url, &[(credentials::SERVICE_ACCOUNT, account)]).unwrap();

    // The first creation succeeds, the second finds that the object exists, and the third fails. A
    // retry of the third would use up the answer that is meant for the read.
    assert_eq!((bucket.create("x", b""), bucket.create("x", b"")), (Ok(true), Ok(false)));
    assert!(bucket.create("x", b"").unwrap_err().text.contains("503"));
    assert_eq!(bucket.read("x"), Ok(None));

    // Each of the three writes had the condition that the object does not exist.
    let requests = server.join().unwrap();
    assert_eq!(requests.matches("x-goog-if-generation-match: 0").count(), 3, "{requests}");
    assert!(requests.contains("GET /bucket/alpha%2Fa1%2Fx "), "{requests}");
}

/// A node keeps its vote as long as the next record is absent. So a 404 from a proxy, or for a
/// missing bucket, must be an error (W-03).
#[test]
fn only_the_store_itself_reports_an_absent_object() {
    let others = ["", "404 page not found", "<Error><Code>NoSuchBucket</Code></Error>"];
    let mut answers = vec![NO_SUCH_KEY];
    answers.extend(others.map(|body| ("404 Absent", body)));
    let (url, _) = serve(answers);
    let bucket = open("s3://bucket", &url, &S3_KEYS).unwrap();
    assert_eq!(bucket.read("x"), Ok(None));
    for body in others {
        assert!(bucket.read("x").expect_err(body).text.contains("404"));
    }
}

/// The *probe* is the regular test that the bucket accepts writes. It must pass with an Azure token
/// that may neither overwrite nor delete, and warn if that token expires soon (W-09).
#[test]
fn a_token_that_may_only_create_passes_the_probe_until_it_is_about_to_expire() {
    let content = std::str::from_utf8(probe::CONTENT).unwrap();
    let denied = ("403 Forbidden", "<Error><Code>UnauthorizedBlobOverwrite</Code></Error>");
    for (days, warning) in [(100, None), (1, Some(ProblemKind::KeysExpire))] {
        // A probe creates an object, reads it, tries to create it again, and deletes it.
        let (url, _) = serve(vec![("201 Created", ""), ("200 OK", content), denied, denied]);
        let end = Timestamp::now() + SignedDuration::from_hours(days * 24);
        // `sp` lists the permissions (read, create, list), and `se` is the expiry.
        let token = format!("sp=rcl&se={end}&sig=x");
        let keys = [(credentials::ACCOUNT, "a"), (credentials::SAS, &token)];

        // Only shared disks have marks of other nodes to compare.
        let no_marks = [];
        let outcome =
            probe::run(&ObjectLog(open("az://bucket", &url, &keys).unwrap()), TIMEOUT, &no_marks);
        assert_eq!((outcome.failure, outcome.warning.map(|problem| problem.kind)), (None, warning));
    }
}

#[test]
fn requests_go_through_the_configured_proxy() {
    let (url, _) = serve(Vec::new());
    let (proxy, server) = serve(vec![NO_SUCH_KEY]);
    let keys = [S3_KEYS[0], S3_KEYS[1], (credentials::PROXY, &proxy)];
    assert_eq!(open("s3://bucket", &url, &keys).unwrap().read("x"), Ok(None));
    assert!(server.join().unwrap().starts_with(&format!("GET {url}/bucket/a1/x ")));
}

#[test]
fn a_malformed_endpoint_is_an_error() {
    for endpoint in ["http://127.0.0.1:90000", "http://[::1", "http://127.0.0.256"] {
        assert!(
            open("s3://bucket", endpoint, &S3_KEYS).is_err_and(|error| error.contains("endpoint"))
        );
    }
}

#[test]
fn errors_contain_no_keys() {
    let explained = |text: &str| {
        explain(&Error::Generic { store: "S3", source: text.into() }, &["hush".to_owned()]).text
    };
    let answer = "Server returned non-2xx status code: 403 Forbidden: <Error><Code>Denied\
                  </Code><Id>hush</Id><Signature>abc</Signature></Error>";
    assert_eq!(explained(answer), "the server answers 403 Forbidden (Denied)");
    assert_eq!(explained("no way to http://h/x?sig=abc"), "no way to http://h/x");
    assert_eq!(explained("the key hush is wrong"), "the key *** is wrong");
}
