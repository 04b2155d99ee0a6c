//! Extracts user names from a client's certificate (`tls-auth-clients-user`).

use redoubt_config::CertificateName;
use x509_cert::der::Decode;
use x509_cert::der::asn1::ObjectIdentifier;
use x509_cert::ext::pkix::SubjectAltName;
use x509_cert::ext::pkix::name::GeneralName;

const COMMON_NAME: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.4.3");

/// Returns the user names that a client certificate may stand for, byte for byte: its common name or its URI
/// alternative names, depending on `kind`.
pub fn names(certificate: &[u8], kind: CertificateName) -> Vec<Vec<u8>> {
    let Ok(certificate) = x509_cert::Certificate::from_der(certificate) else { return Vec::new() };
    let certificate = certificate.tbs_certificate();
    match kind {
        CertificateName::None => Vec::new(),
        CertificateName::CommonName => {
            let mut parts = certificate.subject().iter();
            let name = parts.find(|part| part.oid == COMMON_NAME);
            name.map(|name| name.value.value().to_vec()).into_iter().collect()
        }
        CertificateName::Uri => {
            let others = certificate.get_extension::<SubjectAltName>().ok().flatten();
            let others = others.map(|(_, others)| others.0).unwrap_or_default();
            let uri = |name: GeneralName| match name {
                GeneralName::UniformResourceIdentifier(uri) => Some(uri.as_bytes().to_vec()),
                _ => None,
            };
            others.into_iter().filter_map(uri).collect()
        }
    }
}
