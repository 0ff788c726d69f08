//! Ordinary certificates, for tools that know nothing of our keys.
//!
//! The cluster's key signs them, so a tool that trusts the certificate of [`Authority::pem`] trusts
//! all allocators of the cluster. They name what the tool asked for, are made when they are needed,
//! and stand nowhere but in memory: nobody has to renew them.

use crate::{Fingerprint, Key};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer,
    KeyUsagePurpose, SanType,
};
use rustls::{
    pki_types::{CertificateDer, pem::PemObject as _},
    server::ParsedCertificate,
    sign::CertifiedKey,
};
use std::{
    net::IpAddr,
    sync::Arc,
    time::{Duration, SystemTime},
};

/// How long a certificate is valid. Apple's systems refuse those of more than 825 days.
pub(crate) const LIFETIME: Duration = Duration::from_secs(365 * DAY);
/// For tools whose clocks are behind.
const EARLIER: Duration = Duration::from_secs(7 * DAY);
const DAY: u64 = 86_400;

/// Signs certificates with the cluster's key.
#[derive(Clone, Debug)]
pub struct Authority {
    cluster: Key,
    /// The key of all these certificates.
    server: Key,
    advertised: Option<IpAddr>,
}

impl Authority {
    /// # Errors
    /// The system has no random numbers.
    pub fn new(cluster: Key) -> Result<Self, crate::KeyError> {
        Ok(Self { cluster, server: Key::new()?, advertised: None })
    }

    /// Has all certificates name this address too. A connection that is forwarded does not show it.
    #[must_use]
    pub fn advertising(self, advertised: Option<IpAddr>) -> Self {
        Self { advertised, ..self }
    }

    /// Its own certificate, which never ends: the file for `curl --cacert`.
    ///
    /// # Errors
    /// The key can't sign.
    pub fn pem(&self) -> Result<String, rcgen::Error> {
        Ok(self.own().self_signed(&*self.cluster.0)?.pem())
    }

    fn own(&self) -> CertificateParams {
        let mut own = CertificateParams::default();
        let name = format!("Headroom cluster {}", &self.cluster.fingerprint().to_string()[..8]);
        own.distinguished_name = rcgen::DistinguishedName::new();
        own.distinguished_name.push(DnType::CommonName, name);
        own.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        own.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        own
    }

    /// A certificate for the name or address at which a tool looks for this machine.
    ///
    /// # Errors
    /// It is no name, or the key can't sign.
    pub(crate) fn certify(
        &self,
        name: &str,
        now: SystemTime,
    ) -> Result<CertifiedKey, rustls::Error> {
        let failed = |error: rcgen::Error| rustls::Error::General(error.to_string());
        let mut asked = CertificateParams::default();
        asked.distinguished_name = rcgen::DistinguishedName::new();
        asked.distinguished_name.push(DnType::CommonName, "Headroom allocator");
        asked.subject_alt_names = vec![match name.parse::<IpAddr>() {
            Ok(address) => SanType::IpAddress(address),
            Err(_) => SanType::DnsName(name.try_into().map_err(failed)?),
        }];
        asked.subject_alt_names.extend(self.advertised.map(SanType::IpAddress));
        asked.not_before = (now - EARLIER).into();
        asked.not_after = (now + LIFETIME).into();
        asked.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        asked.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        asked.use_authority_key_identifier_extension = true;
        let own = self.own();
        let issuer = Issuer::from_params(&own, &*self.cluster.0);
        let signed = asked.signed_by(&*self.server.0, &issuer).map_err(failed)?;
        let chain: Vec<CertificateDer<'static>> = vec![signed.der().clone()];
        Ok(CertifiedKey::new(chain, self.server.signer()?))
    }

    /// The cluster's key.
    #[must_use]
    pub const fn cluster(&self) -> &Key {
        &self.cluster
    }
}

/// The fingerprint of the key of a certificate, such as [`Authority::pem`] gives.
///
/// # Errors
/// The text holds no certificate.
pub fn fingerprint_of_certificate(pem: &str) -> Result<Fingerprint, String> {
    let certificate = CertificateDer::from_pem_slice(pem.as_bytes());
    let certificate = certificate.map_err(|error| error.to_string())?;
    let parsed = ParsedCertificate::try_from(&certificate).map_err(|error| error.to_string())?;
    Ok(Fingerprint::of(&parsed.subject_public_key_info()))
}

/// Certificates by name, so that not each connection needs a signature.
pub(crate) type Certified = Arc<CertifiedKey>;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_certificate_for_tools_names_the_clusters_key() {
        let cluster = Key::new().expect("a key");
        let authority = Authority::new(cluster.clone()).expect("an authority");
        let pem = authority.pem().expect("a certificate");
        assert_eq!(fingerprint_of_certificate(&pem), Ok(cluster.fingerprint()));
        assert!(fingerprint_of_certificate("hello").is_err());
        for name in ["10.0.0.1", "::1", "node1.example.com"] {
            assert!(authority.certify(name, SystemTime::now()).is_ok(), "{name}");
        }
    }
}
