//! Credentials that change. One mock is both the provider and the bucket.

use std::fs;
use std::time::Duration;

use tempfile::NamedTempFile;

use super::mock::Received;
use super::*;

const FILE: &str = include_str!("../../../testdata/s3/credentials.ini");
const CONTAINER: &str = include_str!("../../../testdata/s3/container.json");
const WEB_IDENTITY: &str = include_str!("../../../testdata/s3/web_identity.xml");

const FULL_URI: &str = "AWS_CONTAINER_CREDENTIALS_FULL_URI";

/// A reply with the key of this number, which expires after as many hours.
fn issued(reply: &str, number: u8) -> (u16, String) {
    let reply = reply.replace("key-1", &format!("key-{number}"));
    (200, reply.replace("T01", &format!("T0{number}")))
}

fn done() -> (u16, String) {
    (200, String::new())
}

fn file(contents: impl AsRef<[u8]>) -> NamedTempFile {
    let file = NamedTempFile::new().unwrap();
    fs::write(&file, contents).unwrap();
    file
}

fn path(file: &NamedTempFile) -> &str {
    file.path().to_str().unwrap()
}

struct Scenario {
    store: Repository,
    mock: Mock,
}

impl Scenario {
    fn new(variables: &[(&str, &str)]) -> Self {
        let mock = Mock::start();
        let store = mock.open(variables).unwrap();
        Self { store, mock }
    }

    fn in_container(variables: &[(&str, &str)]) -> Self {
        let mock = Mock::start();
        let uri = format!("{}/v1/credentials", mock.url);
        let store = mock
            .open(&[variables, &[(FULL_URI, &*uri)]].concat())
            .unwrap();
        Self { store, mock }
    }

    fn after_minutes(&self, minutes: u64) -> &Self {
        self.mock.clock.advance(Duration::from_mins(minutes));
        self
    }

    fn put(&self, replies: &[(u16, String)]) -> (Result<String>, Vec<Received>) {
        self.mock.answer(replies, || {
            now(self.store.change("t", Change::Put("a".into())))
        })
    }

    /// The last request is signed with the key of this number.
    fn succeeds(&self, replies: &[(u16, String)], number: u8) -> Vec<Received> {
        let (put, requests) = self.put(replies);
        put.unwrap();
        let head = &requests.last().unwrap().head;
        assert!(
            head.contains(&format!("Credential=the-key-{number}")),
            "{head}"
        );
        requests
    }

    /// All keys, secrets and tokens of these tests begin with `the`.
    fn fails(&self, replies: &[(u16, String)], cause: &str) {
        let text = self.put(replies).0.unwrap_err().to_string();
        assert!(text.contains(cause), "{text}");
        assert!(
            !["the-", "the/", "the%"]
                .iter()
                .any(|own| text.contains(own)),
            "{text}"
        );
    }
}

#[test]
fn a_credentials_file_is_read_as_people_save_it() {
    let windows = format!(
        "\u{feff}{}",
        FILE.split_once('\n').unwrap().1.replace('\n', "\r\n")
    );
    let wide = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for contents in [FILE.as_bytes().to_vec(), windows.into_bytes(), wide] {
        let saved = file(contents);
        let named = ("AWS_SHARED_CREDENTIALS_FILE", path(&saved));
        let requests = Scenario::new(&[named]).succeeds(&[done()], 1);
        assert!(!requests[0].head.contains("Security-Token"));
        let requests = Scenario::new(&[named, ("AWS_PROFILE", "other")]).succeeds(&[done()], 2);
        assert!(
            requests[0]
                .head
                .contains("Security-Token=the%23token%3D%3D&")
        );
        Scenario::new(&[named, ("AWS_PROFILE", "absent")]).fails(&[], "no section [absent]");
    }
}

#[test]
fn the_file_in_the_home_folder_is_used_only_for_a_named_profile() {
    let folder = tempfile::tempdir().unwrap();
    let home = ("HOME", folder.path().to_str().unwrap());
    let scenario = Scenario::new(&[home, ("AWS_PROFILE", "default")]);
    scenario.fails(&[], "cannot read ~/.aws/credentials");
    fs::create_dir(folder.path().join(".aws")).unwrap();
    fs::write(folder.path().join(".aws/credentials"), FILE).unwrap();
    scenario.succeeds(&[done()], 1);
    assert!(scenario.mock.open(&[home]).is_err());
}

#[test]
fn a_credentials_file_is_read_again() {
    let saved = file(FILE);
    let scenario = Scenario::new(&[("AWS_SHARED_CREDENTIALS_FILE", path(&saved))]);
    scenario.succeeds(&[done()], 1);
    fs::write(&saved, FILE.replace("key-1", "key-4")).unwrap();
    scenario.after_minutes(1).succeeds(&[done()], 4);
    fs::write(&saved, "").unwrap();
    scenario.after_minutes(1).succeeds(&[done()], 4);
    fs::write(&saved, FILE).unwrap();
    scenario.succeeds(&[error(400, "ExpiredToken", ""), done()], 1);
    scenario.fails(&[error(400, "ExpiredToken", "the-key-1")], "ExpiredToken");
}

#[test]
fn a_web_identity_is_exchanged_with_the_current_token() {
    let token = file("the.first\n");
    let scenario = Scenario::new(&[
        ("AWS_WEB_IDENTITY_TOKEN_FILE", path(&token)),
        ("AWS_ROLE_ARN", "arn:aws:iam::1:role/a"),
    ]);
    let requests = scenario.succeeds(&[issued(WEB_IDENTITY, 1), done()], 1);
    assert!(requests[0].head.starts_with("POST / "));
    assert_eq!(
        requests[0].body,
        "Action=AssumeRoleWithWebIdentity&Version=2011-06-15\
         &RoleArn=arn%3Aaws%3Aiam%3A%3A1%3Arole%2Fa&RoleSessionName=kelp&WebIdentityToken=the%2Efirst"
    );
    assert!(requests[1].head.contains("Security-Token=the%2Ftoken"));
    fs::write(&token, "the-second").unwrap();
    scenario.after_minutes(49).succeeds(&[done()], 1);
    let requests = scenario
        .after_minutes(2)
        .succeeds(&[issued(WEB_IDENTITY, 2), done()], 2);
    assert!(requests[0].body.ends_with("=the%2Dsecond"));
    let refusal = |status, code| {
        let error = error(status, code, "the-second the%2Dsecond").1;
        (status, format!("<ErrorResponse>{error}</ErrorResponse>"))
    };
    let replies = [
        refusal(400, "IDPCommunicationError"),
        refusal(400, "InvalidIdentityToken"),
        refusal(403, "AccessDenied"),
    ];
    scenario
        .after_minutes(70)
        .fails(&replies, "403 AccessDenied; check AWS_ROLE_ARN");
    let invalid = || refusal(400, "InvalidIdentityToken");
    scenario.fails(&vec![invalid(); 4], "400 InvalidIdentityToken; check");
    scenario.succeeds(&[invalid(), issued(WEB_IDENTITY, 3), done()], 3);
}

#[test]
fn a_container_sends_its_token_and_prefers_the_file() {
    let (token, fixed) = (
        file("the-first\n"),
        ("AWS_CONTAINER_AUTHORIZATION_TOKEN", "the-fixed"),
    );
    let check = |scenario: &Scenario, number, token: &str| {
        let requests = scenario.succeeds(&[issued(CONTAINER, number), done()], number);
        let (head, header) = (&requests[0].head, format!("authorization: {token}"));
        assert!(
            head.starts_with("GET /v1/credentials ") && head.lines().any(|line| line == header)
        );
        assert!(!requests[1].head.contains(token));
    };
    check(&Scenario::in_container(&[fixed]), 1, "the-fixed");
    let scenario = Scenario::in_container(&[
        fixed,
        ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", path(&token)),
    ]);
    check(&scenario, 1, "the-first");
    fs::write(&token, "the-second").unwrap();
    check(scenario.after_minutes(55), 2, "the-second");
    fs::write(&token, "the-one\nthe-other").unwrap();
    scenario.after_minutes(70).fails(&[], "not one line");
}

#[test]
fn old_credentials_stay_in_use_until_they_expire() {
    let (scenario, down) = (Scenario::in_container(&[]), || {
        (500, "the-secret".to_owned())
    });
    scenario.succeeds(&[down(), issued(CONTAINER, 1), done()], 1);
    scenario.after_minutes(55).succeeds(&[down(), done()], 1);
    scenario.succeeds(&[done()], 1);
    scenario.after_minutes(1).succeeds(&[down(), done()], 1);
    scenario
        .after_minutes(4)
        .fails(&vec![down(); 4], "cannot get credentials from 127.0.0.1");
    scenario.succeeds(&[issued(CONTAINER, 2), done()], 2);
}

#[test]
fn rejected_credentials_are_replaced_once_for_a_request() {
    let scenario = Scenario::in_container(&[]);
    let expired = |quoted| error(400, "ExpiredToken", quoted);
    scenario.succeeds(
        &[
            issued(CONTAINER, 1),
            expired(""),
            issued(CONTAINER, 2),
            done(),
        ],
        2,
    );
    let replies = [
        expired(""),
        issued(CONTAINER, 3),
        expired("the-key-3 the-secret the/token"),
    ];
    scenario.fails(&replies, "ExpiredToken");
}

#[test]
fn a_reply_without_credentials_is_neither_followed_nor_shown() {
    let scenario = Scenario::in_container(&[]);
    for reply in [
        (302, CONTAINER.to_owned()),
        (200, CONTAINER.replace("AccessKeyId", "Other")),
        (200, CONTAINER.replace("1970-01-01T", "")),
        (
            200,
            CONTAINER.replace("\"AccountId\":\"1\"", "\"Code\":\"the-secret\""),
        ),
        (200, CONTAINER.replace('}', "")),
    ] {
        scenario.fails(&[reply], "without credentials");
    }
}

#[test]
fn a_removal_does_not_follow_a_slow_refresh() {
    let scenario = Scenario::in_container(&[]);
    let remove = || now(scenario.store.change("t", Change::Remove));
    scenario.succeeds(&[issued(CONTAINER, 1), done()], 1);
    scenario
        .after_minutes(55)
        .mock
        .answer(&[done()], remove)
        .0
        .unwrap();
    scenario
        .after_minutes(5)
        .mock
        .delay_replies(Duration::from_secs(8));
    let (removed, _) = scenario.mock.answer(&[issued(CONTAINER, 2)], remove);
    assert!(matches!(removed, Err(RepositoryError::Unavailable(_))));
}

#[test]
fn keys_in_variables_come_first_and_an_incomplete_source_is_refused() {
    let keys = [("AWS_ACCESS_KEY_ID", "the-key-7"), SECRETS[1]];
    let scenario = Scenario::in_container(&keys);
    scenario.succeeds(&[done()], 7);
    for (variable, cause) in [
        (keys[0], "only one of them"),
        (
            ("AWS_WEB_IDENTITY_TOKEN_FILE", "token"),
            "needs AWS_ROLE_ARN",
        ),
        (("AWS_PROFILE", "a"), "HOME is not set"),
    ] {
        let opened = scenario
            .mock
            .open(&[variable, (FULL_URI, &scenario.mock.url)]);
        assert!(opened.err().unwrap().to_string().contains(cause), "{cause}");
    }
}
