//! Verification of peers' certificates: accepts those that OpenSSL, and therefore Redis, accepts.
//!
//! The library refuses some of them: certificates of version 1, which `openssl x509` makes without extensions, and those of authorities
//! that servers and clients show themselves, for example one certificate for everything. They are checked here ([`TrustStore::knows`]) where
//! an authority of the settings has signed them directly.

use super::files::CertificateList;
use redoubt_clock::unix_ms;
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{
    CertificateDer, ServerName, SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer, UnixTime,
};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, PeerMisbehaved, RootCertStore,
    SignatureScheme,
};
use std::sync::Arc;
use x509_cert::Certificate;
use x509_cert::der::asn1::{AnyRef, BitStringRef, ObjectIdentifier};
use x509_cert::der::{Decode, Encode, Reader, SliceReader};
use x509_cert::ext::pkix::ExtendedKeyUsage;

/// Extensions that say nothing against a certificate that an authority has signed directly.
const KNOWN_EXTENSIONS: [&str; 6] = [
    // Key usage, names, basic constraints, extended key usage, and the ids of the keys.
    "2.5.29.15",
    "2.5.29.17",
    "2.5.29.19",
    "2.5.29.37",
    "2.5.29.14",
    "2.5.29.35",
];
const NAME_CONSTRAINTS: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.30");
const FOR_SERVERS: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.6.1.5.5.7.3.1");
const FOR_CLIENTS: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.6.1.5.5.7.3.2");
const FOR_ANYTHING: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.37.0");

/// The certificates of the trusted authorities, and the signature algorithms for checking what they have signed.
#[derive(Debug)]
struct TrustStore {
    authorities: CertificateList,
    algorithms: WebPkiSupportedAlgorithms,
}

/// A certificate split for checking its signature: the signed bytes, the algorithm and the signature.
struct SignedParts<'c> {
    text: &'c [u8],
    /// Contents of the algorithm's identifier.
    algorithm: &'c [u8],
    signature: &'c [u8],
}

impl<'c> SignedParts<'c> {
    fn read(certificate: &'c [u8]) -> x509_cert::der::Result<SignedParts<'c>> {
        let whole = AnyRef::from_der(certificate)?;
        let mut parts = SliceReader::new(whole.value())?;
        let (text, algorithm) = (parts.tlv_bytes()?, parts.tlv_bytes()?);
        let signature = BitStringRef::decode(&mut parts)?.raw_bytes();
        Ok(SignedParts { text, algorithm: AnyRef::from_der(algorithm)?.value(), signature })
    }
}

impl TrustStore {
    /// Checks that whoever has shown a certificate in TLS 1.3 has its key.
    fn verify_tls13(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let signer = Certificate::from_der(certificate).map_err(|_| CertificateError::BadEncoding)?;
        let key = signer.tbs_certificate().subject_public_key_info().to_der();
        let key = SubjectPublicKeyInfoDer::from(key.map_err(|_| CertificateError::BadEncoding)?);
        verify_tls13_signature_with_raw_key(message, &key, signature, &self.algorithms)
    }

    /// True if one of these algorithms finds that the key of `signer` has signed the text.
    fn is_signed(
        signer: &Certificate,
        algorithms: &[&dyn SignatureVerificationAlgorithm],
        text: &[u8],
        signature: &[u8],
    ) -> bool {
        let key = signer.tbs_certificate().subject_public_key_info();
        let Ok(kind) = key.algorithm.to_der() else { return false };
        let Ok(kind) = AnyRef::from_der(&kind) else { return false };
        algorithms.iter().any(|algorithm| {
            algorithm.public_key_alg_id().as_ref() == kind.value()
                && algorithm.verify_signature(key.subject_public_key.raw_bytes(), text, signature).is_ok()
        })
    }

    /// True if a certificate that the library does not take is good all the same: it is in force, made for this use, and an authority
    /// has signed it directly, or it is that of an authority.
    fn knows(&self, shown: &CertificateDer<'_>, usage: ObjectIdentifier) -> bool {
        let Ok(certificate) = Certificate::from_der(shown) else { return false };
        is_in_force(shown)
            && suits(&certificate, usage)
            && (self.authorities.contains(&shown.clone().into_owned())
                || self.authorities.iter().any(|authority| self.has_signed(authority, &certificate, shown)))
    }

    fn has_signed(&self, authority: &CertificateDer<'_>, certificate: &Certificate, shown: &[u8]) -> bool {
        let (Ok(authority), Ok(signed)) = (Certificate::from_der(authority), SignedParts::read(shown)) else {
            return false;
        };
        let extensions = authority.tbs_certificate().extensions().map_or(&[][..], Vec::as_slice);
        let algorithms = self.algorithms.all.iter().copied();
        let used: Vec<_> = algorithms
            .filter(|algorithm| algorithm.signature_alg_id().as_ref() == signed.algorithm)
            .collect();
        authority.tbs_certificate().subject() == certificate.tbs_certificate().issuer()
            && !extensions.iter().any(|extension| extension.extn_id == NAME_CONSTRAINTS)
            && TrustStore::is_signed(&authority, &used, signed.text, signed.signature)
    }

    /// Checks that whoever has shown a certificate has its key. The library's own check takes no certificate of version 1.
    fn verify_tls12(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = self.algorithms.mapping.iter().find(|(scheme, _)| *scheme == signature.scheme);
        let (_, algorithms) = algorithms.ok_or(PeerMisbehaved::SignedHandshakeWithUnadvertisedSigScheme)?;
        let signer = Certificate::from_der(certificate).map_err(|_| CertificateError::BadEncoding)?;
        match TrustStore::is_signed(&signer, algorithms, message, signature.signature()) {
            true => Ok(HandshakeSignatureValid::assertion()),
            false => Err(CertificateError::BadSignature.into()),
        }
    }
}

fn is_in_force(certificate: &CertificateDer<'_>) -> bool {
    let now = unix_ms() / 1000;
    super::files::validity(certificate).is_some_and(|(from, to)| (from..=to).contains(&now))
}

/// True if no extension forbids this use.
fn suits(certificate: &Certificate, usage: ObjectIdentifier) -> bool {
    let certificate = certificate.tbs_certificate();
    let extensions = certificate.extensions().map_or(&[][..], Vec::as_slice);
    let is_known = |id: &ObjectIdentifier| KNOWN_EXTENSIONS.contains(&id.to_string().as_str());
    let uses = match certificate.get_extension::<ExtendedKeyUsage>() {
        Ok(uses) => uses.is_none_or(|(_, uses)| uses.0.iter().any(|id| [usage, FOR_ANYTHING].contains(id))),
        Err(_) => false,
    };
    uses && extensions.iter().all(|extension| !extension.critical || is_known(&extension.extn_id))
}

/// True if the library does not take a certificate for what it is, whoever has signed it.
fn is_of_refused_kind(error: &Error) -> bool {
    let Error::InvalidCertificate(why) = error else { return false };
    // It has no other names for them.
    let why = format!("{why:?}");
    ["UnsupportedCertVersion", "CaUsedAsEndEntity"].iter().any(|kind| why.contains(kind))
}

/// Builds the rustls root store from these CA certificates. Skips those that rustls cannot read, and fails if none is left.
pub(super) fn roots(authorities: &CertificateList) -> Result<Arc<RootCertStore>, String> {
    let (mut roots, mut refused) = (RootCertStore::empty(), None);
    for authority in authorities {
        if let Err(error) = roots.add(authority.clone()) {
            tracing::warn!("An authority for TLS cannot be used: {error}");
            refused = Some(format!("an authority cannot be used: {error}"));
        }
    }
    if roots.is_empty() {
        let none = "there is no authority: set tls-ca-cert-file or tls-ca-cert-dir, or 'tls-auth-clients no'";
        return Err(refused.unwrap_or_else(|| none.to_owned()));
    }
    Ok(Arc::new(roots))
}

/// A verifier of the TLS certificates of servers. The chain is checked if `chain` is set; otherwise every certificate
/// is accepted. As in Redis, host names are not checked by default, because servers are known by their addresses.
#[derive(Debug)]
pub(super) struct ServerVerifier {
    /// Checks that an authority has signed the certificate; without it every certificate is accepted.
    chain: Option<Arc<WebPkiServerVerifier>>,
    pub(super) checks_name: bool,
    trust: TrustStore,
}

impl ServerVerifier {
    /// A verifier that accepts certificates signed by these authorities; without authorities, all.
    pub(super) fn new(
        authorities: Option<CertificateList>,
        provider: &Arc<CryptoProvider>,
    ) -> Result<ServerVerifier, String> {
        let build = |authorities| {
            let builder =
                WebPkiServerVerifier::builder_with_provider(roots(authorities)?, Arc::clone(provider));
            builder.build().map_err(|error| error.to_string())
        };
        let chain = authorities.as_ref().map(build).transpose()?;
        let algorithms = provider.signature_verification_algorithms;
        Ok(ServerVerifier {
            chain,
            checks_name: false,
            trust: TrustStore { authorities: authorities.unwrap_or_default(), algorithms },
        })
    }
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let Some(chain) = &self.chain else { return Ok(ServerCertVerified::assertion()) };
        if self.checks_name {
            rustls::client::verify_server_name(
                &rustls::server::ParsedCertificate::try_from(certificate)?,
                name,
            )?;
        }
        match chain.verify_server_cert(certificate, intermediates, name, ocsp, now) {
            // The name comes last: the chain is good.
            Err(Error::InvalidCertificate(
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
            )) => Ok(ServerCertVerified::assertion()),
            Err(error) if is_of_refused_kind(&error) && self.trust.knows(certificate, FOR_SERVERS) => {
                Ok(ServerCertVerified::assertion())
            }
            outcome => outcome,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.trust.verify_tls12(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.trust.verify_tls13(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.trust.algorithms.supported_schemes()
    }
}

/// Verifier of clients' TLS certificates against the trusted authorities. It accepts those that OpenSSL accepts.
#[derive(Debug)]
pub(super) struct ClientVerifier {
    chain: Arc<dyn ClientCertVerifier>,
    trust: TrustStore,
}

impl ClientVerifier {
    /// A verifier that accepts certificates signed by these authorities, and no certificate at all if that is `optional`.
    pub(super) fn new(
        authorities: &CertificateList,
        provider: &Arc<CryptoProvider>,
        optional: bool,
    ) -> Result<ClientVerifier, String> {
        let builder = WebPkiClientVerifier::builder_with_provider(roots(authorities)?, Arc::clone(provider));
        let builder = if optional { builder.allow_unauthenticated() } else { builder };
        let algorithms = provider.signature_verification_algorithms;
        Ok(ClientVerifier {
            chain: builder.build().map_err(|error| error.to_string())?,
            trust: TrustStore { authorities: authorities.clone(), algorithms },
        })
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.chain.root_hint_subjects()
    }

    fn client_auth_mandatory(&self) -> bool {
        self.chain.client_auth_mandatory()
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        match self.chain.verify_client_cert(certificate, intermediates, now) {
            Err(error) if is_of_refused_kind(&error) && self.trust.knows(certificate, FOR_CLIENTS) => {
                Ok(ClientCertVerified::assertion())
            }
            outcome => outcome,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.trust.verify_tls12(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.trust.verify_tls13(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.trust.algorithms.supported_schemes()
    }
}
