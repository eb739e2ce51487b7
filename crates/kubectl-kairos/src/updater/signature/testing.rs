//! A Sigstore of its own for tests: a certificate authority, its log, and a log of signatures.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, CustomExtension, ExtendedKeyUsagePurpose,
    IsCa, KeyPair, PublicKeyData as _, SanType, SigningKey as _,
};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use crate::registry::SIGNATURE_PREDICATE;

const PAYLOAD_TYPE: &str = "application/vnd.in-toto+json";
/// The time of every signature, in seconds since 1970.
const TIME: u64 = 1_700_000_000;

/// Returns a valid digest that differs for each number.
pub(in crate::updater) fn digest(number: u8) -> String {
    format!("sha256:{number:064}")
}

/// Returns what `cosign sign` signs, with the annotation `release`.
pub(in crate::updater) fn statement(digest: &str, release: &str) -> Value {
    let digest = json!({"sha256": digest.trim_start_matches("sha256:")});
    json!({
        "_type": "https://in-toto.io/Statement/v1",
        "subject": [{"digest": digest, "annotations": {"release": release}}],
        "predicateType": SIGNATURE_PREDICATE,
        "predicate": {},
    })
}

/// Returns a bundle without a certificate and a log entry.
pub(in crate::updater) fn signed_with_key(statement: &Value, key: &KeyPair) -> Value {
    let payload = statement.to_string();
    let signed = format!(
        "DSSEv1 {} {PAYLOAD_TYPE} {} {payload}",
        PAYLOAD_TYPE.len(),
        payload.len()
    );
    json!({
        "mediaType": "application/vnd.dev.sigstore.bundle.v0.3+json",
        "verificationMaterial": {"publicKey": {"hint": base64(key_id(key))}},
        "dsseEnvelope": {
            "payload": base64(&payload),
            "payloadType": PAYLOAD_TYPE,
            "signatures": [{"sig": base64(key.sign(signed.as_bytes()).unwrap())}],
        },
    })
}

pub(in crate::updater) struct Sigstore {
    authority: CertifiedIssuer<'static, KeyPair>,
    certificate_log: KeyPair,
    signature_log: KeyPair,
}

impl Sigstore {
    pub(in crate::updater) fn new() -> Self {
        let mut parameters = CertificateParams::default();
        parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        Self {
            authority: CertifiedIssuer::self_signed(parameters, new_key()).unwrap(),
            certificate_log: new_key(),
            signature_log: new_key(),
        }
    }

    /// Returns the root of trust as JSON.
    pub(in crate::updater) fn root(&self) -> String {
        let validity = json!({"start": "2020-01-01T00:00:00Z"});
        let log = |key: &KeyPair| {
            json!({
                "baseUrl": "https://log.example.com",
                "hashAlgorithm": "SHA2_256",
                "publicKey": {
                    "rawBytes": base64(key.subject_public_key_info()),
                    "keyDetails": "PKIX_ECDSA_P256_SHA_256",
                    "validFor": validity,
                },
                "logId": {"keyId": base64(key_id(key))},
            })
        };
        let root = json!({
            "mediaType": "application/vnd.dev.sigstore.trustedroot+json;version=0.1",
            "certificateAuthorities": [{
                "subject": {"organization": "test", "commonName": "test"},
                "uri": "https://ca.example.com",
                "certChain": {"certificates": [{"rawBytes": base64(self.authority.der())}]},
                "validFor": validity,
            }],
            "ctlogs": [log(&self.certificate_log)],
            "tlogs": [log(&self.signature_log)],
            "timestampAuthorities": [],
        });
        root.to_string()
    }

    /// Returns the bundle of a run of Kairos' reusable workflow in this repository.
    pub(in crate::updater) fn sign(
        &self,
        statement: &Value,
        issuer: &str,
        repository: &str,
        git_ref: &str,
    ) -> Value {
        let key = new_key();
        let mut parameters = CertificateParams::default();
        let workflow = "https://github.com/kairos-io/kairos/.github/workflows/a.yaml@refs/tags/v1";
        parameters.subject_alt_names = vec![SanType::URI(workflow.try_into().unwrap())];
        parameters.extended_key_usages = vec![ExtendedKeyUsagePurpose::CodeSigning];
        // <https://github.com/sigstore/fulcio/blob/main/docs/oid-info.md>
        for (number, text) in [(8, issuer), (12, repository), (14, git_ref)] {
            let oid = [1, 3, 6, 1, 4, 1, 57264, 1, number];
            let utf8_string = [&[12][..], &with_length(1, text.as_bytes())].concat();
            let extension = CustomExtension::from_oid_content(&oid, utf8_string);
            parameters.custom_extensions.push(extension);
        }
        let preliminary = parameters.signed_by(&key, &self.authority).unwrap();
        let timestamp = self.certificate_timestamp(preliminary.der());
        parameters.custom_extensions.push(timestamp);
        let certificate = parameters.signed_by(&key, &self.authority).unwrap();

        let mut bundle = signed_with_key(statement, &key);
        let hash = |text: String| {
            let hex = hex::encode(Sha256::digest(text));
            json!({"algorithm": "sha256", "value": hex})
        };
        let envelope = &bundle["dsseEnvelope"];
        let body = json!({"apiVersion": "0.0.1", "kind": "dsse", "spec": {
            "envelopeHash": hash(envelope.to_string()),
            "payloadHash": hash(statement.to_string()),
            "signatures": [{
                "signature": envelope["signatures"][0]["sig"],
                "verifier": base64(certificate.pem()),
            }],
        }});
        bundle["verificationMaterial"] = json!({
            "certificate": {"rawBytes": base64(certificate.der())},
            "tlogEntries": [self.log_entry(&body.to_string())],
        });
        bundle
    }

    /// Returns the extension that proves that a certificate is in the log. RFC 6962, section 3.2.
    fn certificate_timestamp(&self, certificate: &[u8]) -> CustomExtension {
        // The certificate and its signed part each start with a tag and a length of three bytes.
        let length = usize::from(u16::from_be_bytes([certificate[6], certificate[7]]));
        let time = (TIME * 1000).to_be_bytes();
        let signed = [
            &[0, 0][..],
            &time,
            &[0, 1],
            &key_id(self.authority.key()),
            &with_length(3, &certificate[4..8 + length]),
            &[0, 0],
        ];
        let signature = self.certificate_log.sign(&signed.concat()).unwrap();
        let timestamp = [
            &[0][..],
            &key_id(&self.certificate_log),
            &time,
            &[0, 0, 4, 3],
            &with_length(2, &signature),
        ];
        let list = with_length(2, &with_length(2, &timestamp.concat()));
        let octet_string = [&[4][..], &with_length(1, &list)].concat();
        CustomExtension::from_oid_content(&[1, 3, 6, 1, 4, 1, 11129, 2, 4, 2], octet_string)
    }

    /// Returns the only entry of a Rekor log.
    fn log_entry(&self, body: &str) -> Value {
        let key = &self.signature_log;
        let id = Sha256::digest(key.subject_public_key_info());
        let encoded = base64(body);
        let promise = format!(
            r#"{{"body":"{encoded}","integratedTime":{TIME},"logID":"{}","logIndex":0}}"#,
            hex::encode(id)
        );
        let root_hash = base64(Sha256::digest(format!("\0{body}")));
        let checkpoint = format!("log.example.com - 1\n1\n{root_hash}\n");
        let signature = base64([&id[..4], &key.sign(checkpoint.as_bytes()).unwrap()].concat());
        let envelope = format!("{checkpoint}\n— log.example.com {signature}\n");
        json!({
            "logIndex": "0",
            "logId": {"keyId": base64(id)},
            "kindVersion": {"kind": "dsse", "version": "0.0.1"},
            "integratedTime": TIME.to_string(),
            "inclusionPromise": {
                "signedEntryTimestamp": base64(key.sign(promise.as_bytes()).unwrap()),
            },
            "inclusionProof": {
                "logIndex": "0", "rootHash": root_hash, "treeSize": "1", "hashes": [],
                "checkpoint": {"envelope": envelope},
            },
            "canonicalizedBody": encoded,
        })
    }
}

fn new_key() -> KeyPair {
    KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap()
}

fn key_id(key: &KeyPair) -> Vec<u8> {
    Sha256::digest(key.subject_public_key_info()).to_vec()
}

/// Returns the bytes after their length, which takes `width` bytes.
fn with_length(width: usize, bytes: &[u8]) -> Vec<u8> {
    [&(bytes.len() as u64).to_be_bytes()[8 - width..], bytes].concat()
}

fn base64(bytes: impl AsRef<[u8]>) -> String {
    BASE64_STANDARD.encode(bytes)
}
