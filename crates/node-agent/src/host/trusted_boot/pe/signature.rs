//! Verifies the Authenticode signatures of an EFI binary, as a firmware does for Secure Boot.

use std::io::{BufRead as _, BufReader};

use anyhow::{Context as _, anyhow, ensure};
use authenticode::AuthenticodeSignature;
use cms::cert::x509::Certificate;
use cms::cert::x509::der::oid::db::rfc6268::ID_MESSAGE_DIGEST;
use cms::cert::x509::der::{Decode as _, Encode as _, SliceReader};
use cms::cert::{CertificateChoices, IssuerAndSerialNumber};
use cms::content_info::ContentInfo;
use cms::signed_data::{SignedData, SignerIdentifier};
use ring::digest::{self, Digest, SHA256};
use ring::signature::{RSA_PKCS1_2048_8192_SHA256, UnparsedPublicKey};

use super::PeFile;

/// Each signature in the certificate table has a header of this size, and is aligned to it.
const HEADER_BYTES: usize = 8;
const BUFFER_BYTES: usize = 1 << 20;

/// Who has signed a file. A firmware that accepts one file of a signer accepts all of them, unless
/// it has revoked their hash.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Signer {
    certificate: Certificate,
    /// All certificates in the signature. The firmware may trust only an issuer of `certificate`.
    chain: Vec<Certificate>,
}

impl Signer {
    /// Returns the subject of the certificate, such as `CN=Example DB`.
    pub(crate) fn name(&self) -> String {
        self.certificate.tbs_certificate.subject.to_string()
    }
}

/// A file whose signatures are all valid.
#[derive(Clone, Debug)]
pub(crate) struct Verified {
    /// Its Authenticode hash, with SHA-256.
    pub(crate) hash: Vec<u8>,
    /// The signers. There is at least one.
    pub(crate) signers: Vec<Signer>,
}

impl PeFile {
    /// Hashes the file, and verifies each signature against the certificate that it contains. The
    /// caller decides whether to trust the signers. Errors are clauses about the file, such as "it
    /// is not signed".
    pub(crate) fn verify(&self) -> anyhow::Result<Verified> {
        let table = self.load(&self.certificate_table)?;
        ensure!(!table.is_empty(), "it is not signed");
        let hash = self.hash()?;
        let mut signers = Vec::new();
        let mut rest = &table[..];
        while let Some(length) = rest.first_chunk() {
            let length = usize::try_from(u32::from_le_bytes(*length))?;
            let signature = rest.get(HEADER_BYTES..length).context("it is truncated")?;
            signers.push(verify_signature(signature, &hash)?);
            rest = rest
                .get(length.next_multiple_of(HEADER_BYTES)..)
                .unwrap_or_default();
        }
        ensure!(!signers.is_empty(), "it is not signed");
        let hash = hash.as_ref().to_vec();
        Ok(Verified { hash, signers })
    }

    fn hash(&self) -> std::io::Result<Digest> {
        let mut hash = digest::Context::new(&SHA256);
        for range in &self.signed {
            let mut reader = BufReader::with_capacity(BUFFER_BYTES, self.reader(range)?);
            while let data @ [_, ..] = reader.fill_buf()? {
                hash.update(data);
                let length = data.len();
                reader.consume(length);
            }
        }
        Ok(hash.finish())
    }
}

/// Follows the signature from the file's hash to the key: the content has the hash, the attributes
/// have the content's hash, and the key signs the attributes (RFC 5652, section 5.4).
fn verify_signature(der: &[u8], hash: &Digest) -> anyhow::Result<Signer> {
    let signature = AuthenticodeSignature::from_bytes(der).context("its signature is malformed")?;
    ensure!(
        signature.digest().len() == SHA256.output_len(),
        "its signature does not use SHA-256"
    );
    ensure!(
        signature.digest() == hash.as_ref(),
        "it was changed or damaged after it was signed"
    );
    let info = signature.signer_info();
    let signer = signer(der, &info.sid).context("its signature lacks the certificate")?;
    let invalid = || anyhow!("its signature is not a valid RSA signature");
    let content = signature.encapsulated_content().unwrap_or_default();
    let message = match &info.signed_attrs {
        None => content.to_vec(),
        Some(attributes) => {
            let attribute = attributes
                .iter()
                .find(|attribute| attribute.oid == ID_MESSAGE_DIGEST);
            let value = attribute.and_then(|attribute| attribute.values.get(0));
            if value.is_none_or(|value| value.value() != digest::digest(&SHA256, content).as_ref())
            {
                return Err(invalid());
            }
            attributes.to_der()?
        }
    };
    let key = &signer.certificate.tbs_certificate.subject_public_key_info;
    UnparsedPublicKey::new(
        &RSA_PKCS1_2048_8192_SHA256,
        key.subject_public_key.raw_bytes(),
    )
    .verify(&message, signature.signature())
    .map_err(|_| invalid())?;
    Ok(signer)
}

/// Reads the certificates. `AuthenticodeSignature::certificates` would panic if there are none.
fn signer(der: &[u8], id: &SignerIdentifier) -> Option<Signer> {
    // Padding may follow the signature.
    let content = ContentInfo::decode(&mut SliceReader::new(der).ok()?)
        .ok()?
        .content;
    let choices = content.decode_as::<SignedData>().ok()?.certificates?.0;
    let chain: Vec<Certificate> = choices
        .into_vec()
        .into_iter()
        .filter_map(|choice| match choice {
            CertificateChoices::Certificate(certificate) => Some(certificate),
            CertificateChoices::Other(_) => None,
        })
        .collect();
    let certificate = chain.iter().find(|certificate| {
        *id == SignerIdentifier::IssuerAndSerialNumber(IssuerAndSerialNumber {
            issuer: certificate.tbs_certificate.issuer.clone(),
            serial_number: certificate.tbs_certificate.serial_number.clone(),
        })
    });
    let certificate = certificate?.clone();
    Some(Signer { certificate, chain })
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    /// The other files were signed by sbsign. This one was signed once, with a discarded key, by
    /// github.com/foxboron/go-uefi at d29549a4, the library with which AuroraBoot signs.
    #[test]
    fn auroraboot_signature_is_valid() {
        let data = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/trusted-boot");
        let file = PeFile::open(&data.join("v2-by-go-uefi.efi")).unwrap();
        let signers = file.verify().unwrap().signers;
        assert_eq!(
            signers.iter().map(Signer::name).collect::<Vec<_>>(),
            ["CN=db"]
        );
    }
}
