//! Scheduled backups on a mock of S3, with the errors and the credentials of real services.

mod mock;

use std::{
    collections::BTreeSet,
    fs,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering::SeqCst},
    },
};

use tokio_rustls::rustls::{
    ServerConfig,
    crypto::ring,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
};

use crate::{scheduled_backups::restores_each_time, support::shell::Shell};
use mock::{Mock, Reply, Request};

const BACK_UP: &str = "palisade backup schedule s3://bucket/p --once";

/// Returns a shell without credentials, in which each service of AWS is the mock.
fn shell_for(mock: &Mock) -> Shell {
    let (mut shell, url) = (Shell::new(), format!("http://127.0.0.1:{}", mock.port));
    let inherited = std::env::vars().map(|(name, _)| name).filter(|name| name.starts_with("AWS_"));
    for name in inherited {
        shell.export(name.leak(), "");
    }
    for name in ["AWS_ENDPOINT_URL", "AWS_EC2_METADATA_SERVICE_ENDPOINT"] {
        shell.export(name, &url);
    }
    for name in ["NO_PROXY", "no_proxy"] {
        shell.export(name, "127.0.0.1");
    }
    shell.export("HOME", ".");
    shell.export("PALISADE_CONNECT", "file:db");
    shell
}

fn shell_with_keys(mock: &Mock) -> Shell {
    let mut shell = shell_for(mock);
    shell.export("AWS_ACCESS_KEY_ID", "key");
    shell.export("AWS_SECRET_ACCESS_KEY", "secret");
    shell
}

#[test]
fn each_time_is_restored_despite_damaged_uploads_and_passing_errors() {
    let (mut tried, mut failures) = (BTreeSet::new(), 0);
    let mock = Mock::start(None, move |request| {
        let is_first_try = tried.insert((
            request.method.clone(),
            request.path.clone(),
            request.parameter("partNumber"),
            request.parameter("uploadId"),
        ));
        failures += u32::from(is_first_try);
        match &*request.method {
            _ if !is_first_try => None,
            "PUT" if failures % 2 == 0 && !request.body.is_empty() => {
                request.body[0] ^= 1;
                None
            }
            "POST" if request.parameter("uploadId").is_some() => {
                Some(Reply::ok("<Error><Code>InternalError</Code></Error>"))
            }
            "GET" if request.parameter("prefix").is_none() => Some(Reply::ok("cut")),
            _ => Some(Reply::error(400, "RequestTimeout")),
        }
    });
    restores_each_time(&mut shell_with_keys(&mock), "s3://bucket/p");
}

#[test]
fn verify_finds_a_damaged_backup_and_a_damaged_segment() {
    let mock = Mock::start(None, |_| None);
    let shell = shell_with_keys(&mock);
    shell.run(&format!("palisade put a 1; {BACK_UP}; palisade put b 2; {BACK_UP}"));
    shell.expect("palisade backup verify s3://bucket/p", 0, "complete");
    for kind in ["backup-", "feed-"] {
        let flip = || {
            let mut bucket = mock.bucket.lock();
            let (_, bytes) =
                bucket.objects.iter_mut().rfind(|(key, _)| key.contains(kind)).unwrap();
            let middle = bytes.len() / 2;
            bytes[middle] ^= 1;
        };
        flip();
        shell.expect("palisade backup verify s3://bucket/p", 1, kind);
        flip();
    }
}

#[test]
fn lasting_error_is_reported_after_one_request() {
    let requests = Arc::new(AtomicU32::new(0));
    let counted = requests.clone();
    let mock = Mock::start(None, move |_| {
        counted.fetch_add(1, SeqCst);
        Some(Reply::error(400, "ExpiredToken"))
    });
    shell_with_keys(&mock).expect("palisade backup list s3://bucket", 1, "can't be renewed");
    assert_eq!(requests.load(SeqCst), 1);
    shell_for(&mock).expect("palisade backup list s3://bucket", 2, "--instance-role");
    assert_eq!(requests.load(SeqCst), 1, "the metadata service was asked");
}

#[test]
fn bucket_moves_into_the_name_of_the_host_if_the_service_needs_that() {
    let mock = Mock::start(None, |request| {
        let is_in_host = request.header("host") == "bucket.s3.test";
        (!is_in_host).then(|| Reply::error(403, "SecondLevelDomainForbidden"))
    });
    let mut shell = shell_with_keys(&mock);
    shell.export("AWS_ENDPOINT_URL", "http://s3.test");
    shell.export("ALL_PROXY", format!("http://127.0.0.1:{}", mock.port));
    shell.run(&format!("palisade put a 1; {BACK_UP}; palisade backup verify s3://bucket/p"));
}

#[test]
fn authority_of_the_service_is_taken_from_a_bundle() {
    let issuer = Shell::new();
    issuer.run("palisade init --tls --hosts 127.0.0.1 --shards 1");
    let chain = vec![CertificateDer::from_pem_file(issuer.file("node-0.crt")).unwrap()];
    let key = PrivateKeyDer::from_pem_file(issuer.file("node-0.key")).unwrap();
    #[expect(deprecated, reason = "the program uses the same provider")]
    let tls = ServerConfig::builder_with_provider(ring::default_provider().into());
    let tls = tls.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
    let mock = Mock::start(Some(tls.with_single_cert(chain, key).unwrap().into()), |_| None);
    let mut shell = shell_with_keys(&mock);
    shell.export("AWS_ENDPOINT_URL", format!("https://127.0.0.1:{}", mock.port));
    shell.export("AWS_CA_BUNDLE", issuer.file("ca.crt").to_str().unwrap());
    shell.run(&format!("palisade put a 1; {BACK_UP}"));
    shell.expect(&format!("AWS_CA_BUNDLE=/dev/null {BACK_UP}"), 2, "no certificate");
}

/// Issues credentials, which S3 takes for two requests.
#[derive(Default)]
struct Issuer {
    number: u32,
    uses: u32,
}

impl Issuer {
    fn answer(&mut self, request: &Request) -> Option<Reply> {
        const ROLES: &str = "/latest/meta-data/iam/security-credentials/";
        let has_token = request.header("x-aws-ec2-metadata-token") == "of-instance";
        let form = String::from_utf8_lossy(&request.body);
        Some(match &*request.path {
            "/" if form.contains("WebIdentityToken=of-pod") => {
                let fields = self.issue().map(|(name, value)| format!("<{name}>{value}</{name}>"));
                Reply::ok(fields.concat())
            }
            "/container" if request.header("authorization") == "of-pod" => self.issue_json(),
            "/latest/api/token" if request.method == "PUT" => Reply::ok("of-instance"),
            ROLES if has_token => Reply::ok("backups"),
            path if has_token && path.strip_prefix(ROLES) == Some("backups") => self.issue_json(),
            _ => {
                self.uses += 1;
                let token = request.parameter("X-Amz-Security-Token");
                if token == Some(self.number.to_string()) && self.uses <= 2 {
                    return None;
                }
                Reply::error(400, "ExpiredToken")
            }
        })
    }

    fn issue(&mut self) -> [(&'static str, String); 4] {
        *self = Self { number: self.number + 1, uses: 0 };
        [
            ("AccessKeyId", "key".to_owned()),
            ("SecretAccessKey", "secret".to_owned()),
            ("SessionToken", self.number.to_string()),
            ("Expiration", "2999-01-01T00:00:00Z".to_owned()),
        ]
    }

    fn issue_json(&mut self) -> Reply {
        let json = serde_json::Value::from_iter(self.issue()).to_string();
        Reply::ok(json.replace("SessionToken", "Token"))
    }
}

#[test]
fn credentials_of_a_pod_a_container_and_an_instance_are_renewed() {
    let mut issuer = Issuer::default();
    let mock = Mock::start(None, move |request| issuer.answer(request));
    let shell = shell_for(&mock);
    shell.run("palisade put a 1; echo of-pod >token");
    for line in [
        format!("AWS_ROLE_ARN=arn AWS_WEB_IDENTITY_TOKEN_FILE=token {BACK_UP}"),
        format!(
            "AWS_CONTAINER_CREDENTIALS_FULL_URI=$AWS_ENDPOINT_URL/container \
             AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE=token {BACK_UP}"
        ),
        format!("{BACK_UP} --instance-role"),
    ] {
        shell.run(&line);
    }
}

#[test]
fn profile_has_keys_or_names_a_program_whose_credentials_are_renewed_ahead() {
    let mock = Mock::start(None, |request| {
        let scope = request.parameter("X-Amz-Credential").unwrap();
        (!scope.starts_with("key/") || !scope.contains("/eu-north-1/"))
            .then(|| Reply::error(403, "AccessDenied"))
    });
    let shell = shell_for(&mock);
    fs::create_dir(shell.file(".aws")).unwrap();
    let config = "[default]\nregion = eu-north-1\n[profile sso]\nsso_session = a\n\
        [profile vault]\nregion=eu-north-1\ncredential_process = sh -c 'echo >>calls; cat issued'";
    let keys = "[other]\naws_access_key_id = wrong\n# [sso]\n[default]\naws_access_key_id = key\n\
        aws_secret_access_key = secret";
    fs::write(shell.file(".aws/config"), config).unwrap();
    fs::write(shell.file(".aws/credentials"), keys).unwrap();
    shell.run(&format!("palisade put a 1; {BACK_UP}"));
    shell.expect(&format!("AWS_PROFILE=sso {BACK_UP}"), 2, "export-credentials");
    shell.expect(&format!("AWS_PROFILE=none {BACK_UP}"), 2, "which no file");
    // A listing of the backups and one of the segments.
    for (year, calls) in [(2999, "1"), (2001, "2")] {
        let issued = format!(
            r#"{{"AccessKeyId":"key","SecretAccessKey":"s","Expiration":"{year}-01-01T00:00:00Z"}}"#
        );
        fs::write(shell.file("issued"), issued).unwrap();
        let line = ">calls; AWS_PROFILE=vault palisade backup list s3://bucket/p >&2; wc -l <calls";
        assert_eq!(shell.run(line), [calls]);
    }
}
