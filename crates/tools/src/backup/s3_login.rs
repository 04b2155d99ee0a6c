//! Credentials for S3: keys from the environment, those that STS gives for a web identity token, or those of `s3_providers`.

use super::s3_providers::{CredentialProviders, configured_sts, variable};
use super::s3_requests::{XmlAnswer, with_retries};
use rusty_s3::Credentials;
use std::time::{Duration, SystemTime};
use ureq::Agent;

/// Age at which credentials are renewed. Those of STS last an hour.
const RENEWAL: Duration = Duration::from_secs(600);
/// Time before their end at which they are renewed in any case. An instance has new ones five minutes before.
const MARGIN: Duration = Duration::from_secs(120);

/// The source of credentials, and the last ones that it has given.
pub(super) struct S3Login {
    agent: Agent,
    /// `None` if the variables of the environment have keys or a token. No profile is read then.
    providers: Option<CredentialProviders>,
    /// The credentials, with the time of their renewal.
    current: Option<(Credentials, SystemTime)>,
}

impl S3Login {
    pub(super) fn new(agent: &Agent) -> Result<S3Login, String> {
        let has_variables =
            variable("AWS_ACCESS_KEY_ID").or_else(|| variable("AWS_WEB_IDENTITY_TOKEN_FILE")).is_some();
        let providers = (!has_variables).then(|| CredentialProviders::new(agent)).transpose()?;
        Ok(S3Login { agent: agent.clone(), providers, current: None })
    }

    /// Returns the first of these variables that is set, or else a setting of the profile.
    pub(super) fn setting(&self, variables: [&str; 2], name: &str) -> Option<String> {
        variables
            .into_iter()
            .find_map(variable)
            .or_else(|| Some(self.providers.as_ref()?.profile.get(name)?.to_owned()))
    }

    /// Returns credentials that are valid for some time.
    pub(super) fn credentials(&mut self, region: &str) -> Result<&Credentials, String> {
        let (now, mut end) = (SystemTime::now(), None);
        if self.current.as_ref().is_none_or(|(_, renewal)| *renewal <= now) {
            let fresh = match self.providers.as_ref().map(CredentialProviders::credentials).transpose()? {
                None => from_variables(&self.agent, region)?,
                Some(found) => {
                    end = found.expires_in.map(|end| end.as_system_time() - MARGIN);
                    with_token(
                        found.access_key_id.clone(),
                        found.secret_access_key.clone(),
                        found.session_token.clone(),
                    )
                }
            };
            self.current = Some((fresh, end.map_or(now + RENEWAL, |end| end.min(now + RENEWAL))));
        }
        Ok(&self.current.as_ref().expect("they have just been renewed").0)
    }
}

fn with_token(key: String, secret: String, token: Option<String>) -> Credentials {
    match token {
        Some(token) => Credentials::new_with_token(key, secret, token),
        None => Credentials::new(key, secret),
    }
}

fn needed(name: &str) -> Result<String, String> {
    variable(name).ok_or_else(|| format!("S3 needs the variable {name}"))
}

/// Returns fresh credentials. Keys come before a token, as in the tools of AWS.
fn from_variables(agent: &Agent, region: &str) -> Result<Credentials, String> {
    if let Some(key) = variable("AWS_ACCESS_KEY_ID") {
        return Ok(with_token(key, needed("AWS_SECRET_ACCESS_KEY")?, variable("AWS_SESSION_TOKEN")));
    }
    let path = needed("AWS_WEB_IDENTITY_TOKEN_FILE")?;
    let token = std::fs::read_to_string(&path)
        .map_err(|error| format!("AWS_WEB_IDENTITY_TOKEN_FILE: {path}: {error}"))?;
    let (role, session) =
        (needed("AWS_ROLE_ARN")?, variable("AWS_ROLE_SESSION_NAME").unwrap_or("redoubt".into()));
    let endpoint = configured_sts().unwrap_or_else(|| format!("https://sts.{region}.amazonaws.com"));
    let form = [
        ("Action", "AssumeRoleWithWebIdentity"),
        ("Version", "2011-06-15"),
        ("RoleArn", &role),
        ("RoleSessionName", &session),
        ("WebIdentityToken", token.trim()),
    ];
    with_retries(&format!("The login at {endpoint}"), || {
        let answer =
            XmlAnswer::read(agent.post(&endpoint).send_form(form)?, "AssumeRoleWithWebIdentityResponse")?;
        Ok(Credentials::new_with_token(
            answer.one("AccessKeyId")?,
            answer.one("SecretAccessKey")?,
            answer.one("SessionToken")?,
        ))
    })
}
