//! Credentials for S3 from a profile, from the agent of a container (ECS, EKS Pod Identity) or from the role of an EC2 instance. The
//! library `reqsign` knows these sources. This module gives it files, HTTP and programs, and sets their order.
//!
//! The library's own chain goes on to the next source after an error. A backup would then be written with the rights of another identity,
//! or fail for a reason that hides the first one. Here a source that is configured and fails ends the search.

use super::s3_requests::{ObjectStoreError, with_retries};
use aws_lc_rs::{digest, hmac};
use bytes::Bytes;
use reqsign_aws_core::{
    AssumeRoleWithWebIdentityCredentialProvider, Credential, DefaultCredentialProvider,
    ECSCredentialProvider, IMDSv2CredentialProvider, ProcessCredentialProvider, Profile,
    ProfileCredentialProvider, SharedConfig,
};
use reqsign_core::crypto::CryptoProvider;
use reqsign_core::{
    CommandExecute, CommandOutput, Context, Error, FileRead, HttpSend, OsEnv, ProvideCredential,
};
use std::task::{Poll, Waker};
use std::time::Duration;
use ureq::Agent;
use ureq::http::{Request, Response};

/// Time for a service on this machine. Outside of AWS nothing answers at the address of the instance's.
const LOCAL_TIMEOUT: Duration = Duration::from_secs(2);
/// Settings of a profile with which it takes a role, or logs in through IAM Identity Center.
const INDIRECT: [&str; 3] = ["role_arn", "sso_session", "sso_start_url"];
/// The other settings that make a profile a source of credentials.
const DIRECT: [&str; 3] = ["aws_access_key_id", "credential_process", "region"];

/// Returns a variable of the environment, unless it is blank.
pub(super) fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().map(|value| value.trim().to_owned()).filter(|value| !value.is_empty())
}

/// Returns the endpoint of STS, if the environment names one.
pub(super) fn configured_sts() -> Option<String> {
    variable("AWS_ENDPOINT_URL_STS").or_else(|| variable("AWS_ENDPOINT_URL"))
}

/// The sources of credentials beyond the variables of the environment.
pub(super) struct CredentialProviders {
    context: Context,
    pub(super) profile: Profile,
}

impl CredentialProviders {
    /// Reads the profile. `agent` is for the services of AWS.
    pub(super) fn new(agent: &Agent) -> Result<CredentialProviders, String> {
        // A proxy would answer with the credentials of its own machine.
        let local = Agent::config_builder().proxy(None).timeout_global(Some(LOCAL_TIMEOUT));
        let machine = ThisMachine { remote: agent.clone(), local: crate::https::agent(local, None) };
        let context =
            Context::new().with_env(OsEnv).with_file_read(machine.clone()).with_http_send(machine.clone());
        let context = context.with_command_execute(machine.clone()).with_crypto(machine);
        let profile =
            finish(SharedConfig::new().load(&context)).map_err(|error| explained("the profile", &error))?;
        if variable("AWS_PROFILE").is_some()
            && INDIRECT.iter().chain(&DIRECT).all(|name| profile.get(name).is_none())
        {
            return Err(format!(
                "the profile '{}' of AWS_PROFILE is missing or empty",
                profile.name().escape_debug()
            ));
        }
        Ok(CredentialProviders { context, profile })
    }

    /// Returns the credentials of the first source that has any, in the order of the tools of AWS.
    pub(super) fn credentials(&self) -> Result<Credential, String> {
        let ask = |name: &str, found: Result<Option<Credential>, Error>| {
            found.map_err(|error| explained(name, &error)).transpose()
        };
        let (context, profile) =
            (&self.context, format!("the profile '{}'", self.profile.name().escape_debug()));
        if INDIRECT.iter().any(|name| self.profile.get(name).is_some()) {
            let found = match self.profile.get("web_identity_token_file") {
                Some(_) => {
                    finish(AssumeRoleWithWebIdentityCredentialProvider::new().provide_credential(context))
                }
                None => finish(DefaultCredentialProvider::new().provide_credential(context)),
            };
            return ask(&profile, found).unwrap_or_else(|| Err(format!("{profile} gives no credentials")));
        }
        let configured = ask(&profile, finish(ProfileCredentialProvider::new().provide_credential(context)))
            .or_else(|| ask(&profile, finish(ProcessCredentialProvider::new().provide_credential(context))))
            .or_else(|| {
                ask("the container's role", finish(ECSCredentialProvider::new().provide_credential(context)))
            });
        configured.unwrap_or_else(|| {
            let found = ask("the instance's role", finish(IMDSv2CredentialProvider::new().provide_credential(context)));
            found.unwrap_or_else(|| Err("the instance's role is switched off".into())).map_err(|why| {
                format!("S3 needs the variable AWS_ACCESS_KEY_ID or AWS_WEB_IDENTITY_TOKEN_FILE, a profile or a role; {why}")
            })
        })
    }
}

/// Returns an error with its causes, on one line.
fn explained(source: &str, error: &Error) -> String {
    let causes = std::iter::successors(Some(error as &dyn std::error::Error), |error| error.source());
    let text = Vec::from_iter(causes.map(ToString::to_string)).join(": ");
    format!("{source}: {}", String::from_iter(text.replace(char::is_control, " ").chars().take(500)))
}

/// Runs a future of the library. All that it awaits is done by `ThisMachine`, which blocks instead.
fn finish<T>(work: impl Future<Output = T>) -> T {
    let mut work = std::pin::pin!(work);
    loop {
        if let Poll::Ready(outcome) = work.as_mut().poll(&mut std::task::Context::from_waker(Waker::noop())) {
            return outcome;
        }
    }
}

/// The means that the library uses.
#[derive(Clone, Debug)]
struct ThisMachine {
    remote: Agent,
    /// For plain HTTP, which only the services of the container and of the instance speak.
    local: Agent,
}

impl FileRead for ThisMachine {
    async fn file_read(&self, path: &str) -> Result<Vec<u8>, Error> {
        let bytes = std::fs::read(path)?;
        Ok(bytes.strip_prefix("\u{feff}".as_bytes()).map(<[u8]>::to_vec).unwrap_or(bytes))
    }
}

/// Sends a request for the STS of AWS to the endpoint that the environment names. The library overlooks that for the role of a profile.
/// The header `Host` stays, because it is signed.
fn at_configured_sts(mut request: Request<Bytes>) -> Result<Request<Bytes>, Error> {
    let is_for_sts =
        request.uri().host().is_some_and(|host| host.starts_with("sts.") && host.contains(".amazonaws."));
    if let Some(endpoint) = configured_sts().filter(|_| is_for_sts) {
        let path = request.uri().path_and_query().map_or("/", |path| path.as_str());
        *request.uri_mut() = format!("{}{path}", endpoint.trim_end_matches('/')).parse()?;
    }
    Ok(request)
}

impl HttpSend for ThisMachine {
    async fn http_send(&self, request: Request<Bytes>) -> Result<Response<Bytes>, Error> {
        let request = at_configured_sts(request)?;
        let is_local = request.uri().scheme_str() == Some("http");
        let what = format!("The login at {}", request.uri().authority().map_or("", |host| host.as_str()));
        let answer = with_retries(&what, || {
            let request = request.clone().map(Vec::from);
            let sent = match is_local {
                true => self.local.run(request).map_err(|error| ObjectStoreError::Lasting(error.to_string())),
                false => self.remote.run(request).map_err(ObjectStoreError::Network),
            };
            let (head, mut body) = sent?.into_parts();
            match head.status.as_u16() {
                status @ (429 | 500..) => Err(ObjectStoreError::Refused {
                    status,
                    code: String::new(),
                    message: String::new(),
                    retry_after: Duration::ZERO,
                }),
                _ => Ok(Response::from_parts(head, Bytes::from(body.read_to_vec()?))),
            }
        });
        answer.map_err(Error::unexpected)
    }
}

impl CommandExecute for ThisMachine {
    async fn command_execute<'a>(
        &'a self,
        program: &'a str,
        arguments: &'a [&'a str],
    ) -> Result<CommandOutput, Error> {
        let output = std::process::Command::new(program).args(arguments).output()?;
        Ok(CommandOutput {
            status: output.status.code().unwrap_or(-1),
            stdout: output.stdout,
            stderr: output.stderr,
        })
    }
}

fn sized<const BYTES: usize>(hash: impl AsRef<[u8]>) -> Result<[u8; BYTES], Error> {
    hash.as_ref().try_into().map_err(|_| Error::unexpected("a hash has the wrong size"))
}

impl CryptoProvider for ThisMachine {
    fn sha1(&self, input: &[u8]) -> Result<[u8; 20], Error> {
        sized(digest::digest(&digest::SHA1_FOR_LEGACY_USE_ONLY, input))
    }

    fn sha256(&self, input: &[u8]) -> Result<[u8; 32], Error> {
        sized(digest::digest(&digest::SHA256, input))
    }

    fn hmac_sha1(&self, key: &[u8], input: &[u8]) -> Result<[u8; 20], Error> {
        sized(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, key), input))
    }

    fn hmac_sha256(&self, key: &[u8], input: &[u8]) -> Result<[u8; 32], Error> {
        sized(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), input))
    }
}
