//! Credentials for S3: keys from the environment, or those that STS gives for a web identity token.

use super::s3_requests::{XmlAnswer, with_retries};
use rusty_s3::Credentials;
use ureq::Agent;

/// Returns a variable of the environment, unless it is blank.
pub(super) fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().map(|value| value.trim().to_owned()).filter(|value| !value.is_empty())
}

fn needed(name: &str) -> Result<String, String> {
    variable(name).ok_or_else(|| format!("S3 needs the variable {name}"))
}

/// Returns fresh credentials. Keys come before a token, as in the tools of AWS.
pub(super) fn credentials(agent: &Agent, region: &str) -> Result<Credentials, String> {
    if let Some(key) = variable("AWS_ACCESS_KEY_ID") {
        let secret = needed("AWS_SECRET_ACCESS_KEY")?;
        return Ok(match variable("AWS_SESSION_TOKEN") {
            Some(token) => Credentials::new_with_token(key, secret, token),
            None => Credentials::new(key, secret),
        });
    }
    let path = variable("AWS_WEB_IDENTITY_TOKEN_FILE")
        .ok_or("S3 needs the variable AWS_ACCESS_KEY_ID or AWS_WEB_IDENTITY_TOKEN_FILE")?;
    let token = std::fs::read_to_string(&path)
        .map_err(|error| format!("AWS_WEB_IDENTITY_TOKEN_FILE: {path}: {error}"))?;
    let (role, session) =
        (needed("AWS_ROLE_ARN")?, variable("AWS_ROLE_SESSION_NAME").unwrap_or("redoubt".into()));
    let endpoint = variable("AWS_ENDPOINT_URL_STS")
        .or_else(|| variable("AWS_ENDPOINT_URL"))
        .unwrap_or_else(|| format!("https://sts.{region}.amazonaws.com"));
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
