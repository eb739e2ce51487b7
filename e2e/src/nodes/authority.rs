//! The certificate authority of a cluster's nodes. Each kubelet has an identity of its own, so that
//! the Node authorizer and the `NodeRestriction` admission plugin treat it like a real one.

use anyhow::Context;
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa,
    KeyPair, KeyUsagePurpose,
};

/// A CA that lives as long as its cluster. The API server trusts it for client certificates,
/// kubelets trust it for the API server's client certificate, and all trust it for serving
/// certificates.
pub struct Authority {
    issuer: CertifiedIssuer<'static, KeyPair>,
}

/// A certificate and its key, both in PEM. A server and a client can use them.
#[derive(Clone)]
pub struct Credentials {
    /// The certificate.
    pub certificate: String,
    /// Its private key.
    pub key: String,
}

impl Authority {
    /// Creates a CA with a new key.
    pub fn new() -> anyhow::Result<Self> {
        let failed = "failed to make the cluster's certificate authority";
        let mut parameters = CertificateParams::default();
        parameters
            .distinguished_name
            .push(DnType::CommonName, "kairos-operator-e2e");
        parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        parameters.key_usages = vec![
            KeyUsagePurpose::KeyCertSign,
            KeyUsagePurpose::CrlSign,
            KeyUsagePurpose::DigitalSignature,
        ];
        let issuer = CertifiedIssuer::self_signed(parameters, KeyPair::generate().context(failed)?)
            .context(failed)?;
        Ok(Self { issuer })
    }

    /// Returns the CA certificate in PEM.
    pub fn certificate(&self) -> String {
        self.issuer.pem()
    }

    /// Returns the CA's private key in PEM.
    pub fn key(&self) -> String {
        self.issuer.key().serialize_pem()
    }

    /// Returns the CA certificate in DER.
    pub fn certificate_der(&self) -> Vec<u8> {
        self.issuer.der().to_vec()
    }

    /// Issues a certificate. As a client certificate, it authenticates as `user` in `group`. As a
    /// serving certificate, it is valid for `hosts`, which are DNS names or IP addresses.
    pub fn issue(
        &self,
        user: &str,
        group: Option<&str>,
        hosts: &[String],
    ) -> anyhow::Result<Credentials> {
        let failed = || format!("failed to issue a certificate for {user}");
        let mut parameters = CertificateParams::new(hosts).with_context(failed)?;
        parameters.distinguished_name.push(DnType::CommonName, user);
        if let Some(group) = group {
            parameters
                .distinguished_name
                .push(DnType::OrganizationName, group);
        }
        parameters.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        parameters.extended_key_usages = vec![
            ExtendedKeyUsagePurpose::ClientAuth,
            ExtendedKeyUsagePurpose::ServerAuth,
        ];
        let key = KeyPair::generate().with_context(failed)?;
        let certificate = parameters
            .signed_by(&key, &self.issuer)
            .with_context(failed)?;
        Ok(Credentials {
            certificate: certificate.pem(),
            key: key.serialize_pem(),
        })
    }
}
