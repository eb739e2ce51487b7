//! Whether a Sigstore bundle, as `cosign sign` writes it, vouches for a release. Makes no request.
//!
//! A signature covers a digest, and anyone who can push can give that digest another tag or another
//! repository: the vulnerable 1.0.0 becomes 1.99.0, or a signed web server becomes the OS. So a
//! signature counts only if it also names the release. Without a key, the certificate does that,
//! with the Git tag for which the workflow ran. With a key, an annotation does.

mod provider;
#[cfg(test)]
pub(super) mod testing;

use anyhow::{Context as _, bail, ensure};
use kairos_host::version::tag::{self, Reading};
use serde_json::Value;
use sigstore_verify::crypto::VerificationKey;
use sigstore_verify::trust_root::TrustedRoot;
use sigstore_verify::types::{Bundle, DerPublicKey, Sha256Hash, SignatureContent};
use sigstore_verify::{VerificationPolicy, verify};

use crate::registry::tags::PUBLISHER;
use crate::registry::{SIGNATURE_PREDICATE, referrers_tag};

pub(super) use sigstore_verify::trust_root::SIGSTORE_PRODUCTION_TRUSTED_ROOT as PUBLIC_ROOT;

const GITHUB: &str = "https://github.com/";
const GITHUB_ISSUER: &str = "https://token.actions.githubusercontent.com";
/// The repository whose workflows sign the images of Kairos, since v4.3.0.
const KAIROS: &str = "https://github.com/kairos-io/kairos";
const END_OF_KEY: &str = "-----END PUBLIC KEY-----";

/// Who has to sign a release.
pub(super) enum Signer {
    /// The URL of a repository on GitHub in lower case, whose workflows sign without a key.
    Repository(String),
    /// Any of these, so that a key can be replaced without a gap.
    Keys(Vec<VerificationKey>),
}

/// What a signature has to name.
pub(super) struct Claim<'a> {
    /// Only the last part of the repository, so that the signature holds in a mirror.
    pub name: &'a str,
    pub tag: &'a str,
    pub digest: &'a str,
}

impl Signer {
    /// Returns the signer that `--signed-by` names, or else the one that the image implies.
    /// `repository` is that of `spec.image`, with its registry.
    pub(super) fn choose(flag: Option<&str>, repository: &str) -> anyhow::Result<Option<Self>> {
        provider::install();
        let Some(flag) = flag else {
            let repository = repository.to_ascii_lowercase().replace(":443/", "/");
            let is_official = repository.starts_with(&format!("{PUBLISHER}/"));
            return Ok(is_official.then(|| Self::Repository(KAIROS.to_owned())));
        };
        // Helm's --set-file keeps a byte order mark and the end of the line.
        let text = api_types::text::decode(flag.as_bytes())?;
        let text = text.trim();
        let url = text.to_ascii_lowercase();
        if url == "none" {
            return Ok(None);
        }
        let url = url.trim_end_matches('/').trim_end_matches(".git");
        if url
            .strip_prefix(GITHUB)
            .is_some_and(|path| path.split('/').count() == 2)
        {
            return Ok(Some(Self::Repository(url.to_owned())));
        }
        // The error must not quote the text, which may be a private key.
        let invalid = format!(
            "--signed-by has to be {GITHUB}OWNER/REPOSITORY, the text of cosign.pub, or none"
        );
        let mut keys = Vec::new();
        for block in text.split_inclusive(END_OF_KEY) {
            // Quotes may surround the text.
            if block.contains(char::is_alphanumeric) {
                let key = DerPublicKey::from_pem(block)
                    .ok()
                    .context(invalid.clone())?;
                let key = VerificationKey::from_spki(&key);
                keys.push(key.context("--signed-by has an unusable key")?);
            }
        }
        ensure!(!keys.is_empty(), invalid);
        Ok(Some(Self::Keys(keys)))
    }

    /// Returns `true` for the signer of the official images.
    pub(super) fn is_kairos(&self) -> bool {
        matches!(self, Self::Repository(url) if url == KAIROS)
    }

    /// Returns who has signed the release, if one of the bundles is valid, or else the error of the
    /// first. `root` is the root of trust for signatures without a key, as JSON.
    pub(super) fn check(
        &self,
        bundles: &[Vec<u8>],
        claim: &Claim<'_>,
        root: &str,
    ) -> anyhow::Result<String> {
        let root = TrustedRoot::from_json(root)?;
        bundles
            .iter()
            .map(|bundle| self.check_one(bundle, claim, &root))
            .min_by_key(Result::is_err)
            .with_context(|| {
                format!(
                    "it has no signature. Sign it with cosign 3 or later. A mirror also needs the \
                     tag {}",
                    referrers_tag(claim.digest)
                )
            })?
    }

    fn check_one(
        &self,
        bundle: &[u8],
        claim: &Claim<'_>,
        root: &TrustedRoot,
    ) -> anyhow::Result<String> {
        let bundle = str::from_utf8(bundle)
            .ok()
            .and_then(|text| Bundle::from_json(text).ok())
            .context("its signature is malformed")?;
        let SignatureContent::DsseEnvelope(envelope) = &bundle.content else {
            bail!("its signature is that of a file");
        };
        let statement: Value =
            serde_json::from_slice(envelope.payload.as_bytes()).unwrap_or_default();
        ensure!(
            statement["predicateType"] == SIGNATURE_PREDICATE,
            "it has an attestation instead of a signature"
        );
        let subject = &statement["subject"][0];
        let hex = claim
            .digest
            .strip_prefix("sha256:")
            .filter(|hex| subject["digest"]["sha256"] == *hex)
            .context("its signature is that of another image")?;
        match self {
            // `verify` would demand a timestamp or a log entry, which an air gap cannot get.
            Self::Keys(keys) => {
                let signature = &envelope.signature.sig;
                ensure!(
                    keys.iter()
                        .any(|key| key.verify(envelope.pae(), signature).is_ok()),
                    "it is not signed with the configured key"
                );
                let release = format!("{}:{}", claim.name, claim.tag);
                ensure!(
                    subject["annotations"]["release"] == release,
                    "it was not signed with `--annotations release={release}`"
                );
                Ok(format!("the configured key, as {release}"))
            }
            // The identity is the file of a workflow, which other repositories can call too.
            Self::Repository(url) => {
                ensure!(
                    bundle.signing_certificate().is_some(),
                    "it is signed with a key, and not by a workflow of {url}"
                );
                let policy = VerificationPolicy::any_identity().require_issuer(GITHUB_ISSUER);
                let verified = verify(Sha256Hash::from_hex(hex)?, &bundle, &policy, root)
                    .context("its signature is not valid")?;
                let run = &verified.certificate().context("no certificate")?.ci_claims;
                let repository = run.source_repository_uri.as_deref().unwrap_or_default();
                let git_ref = run.source_repository_ref.as_deref().unwrap_or_default();
                ensure!(
                    repository.eq_ignore_ascii_case(url) && is_release_of(git_ref, claim.tag),
                    "it was signed by {repository} for {git_ref}, and not by {url} for the Git tag \
                     of its version"
                );
                Ok(format!("{repository} for {git_ref}"))
            }
        }
    }
}

/// Returns `true` if a Git reference is the tag of the version in an image's tag. A tag such as
/// `stable` may name any version.
fn is_release_of(git_ref: &str, tag: &str) -> bool {
    let Some(Reading::Version(signed)) = git_ref.strip_prefix("refs/tags/").map(tag::read) else {
        return false;
    };
    match tag::read(tag) {
        Reading::Version(image) => {
            (signed.release.kairos, signed.is_prerelease)
                == (image.release.kairos, image.is_prerelease)
        }
        Reading::Moving => !signed.is_prerelease,
        Reading::Unordered => false,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::testing::{Sigstore, digest, signed_with_key, statement};
    use super::*;
    use crate::testing::seeded;

    const TAG: &str = "v0.6.3-standard-amd64-generic-v4.7.0-k3s-v1.37.2-k3s1";
    const RELEASE: &str = "refs/tags/v4.7.0";

    fn check(flag: &str, bundle: &Value, tag: &str, root: &str) -> Result<String, String> {
        let signer = Signer::choose(Some(flag), "quay.io/kairos/hadron");
        let claim = Claim {
            name: "hadron",
            tag,
            digest: &digest(1),
        };
        let bundles = [bundle.to_string().into_bytes()];
        let checked = signer.unwrap().unwrap().check(&bundles, &claim, root);
        checked.map_err(|error| format!("{error:#}"))
    }

    #[test]
    fn only_official_images_imply_signer() {
        for (flag, repository, expected) in [
            (None, "quay.io/kairos/hadron", Some(true)),
            (None, "Quay.io:443/kairos/hadron", Some(true)),
            (Some("none"), "quay.io/kairos/hadron", None),
            (None, "quay.io/kairos-fans/hadron", None),
            (None, "example.com/kairos/hadron", None),
            (
                Some("https://github.com/Kairos-io/kairos.git/\n"),
                "a.io/b",
                Some(true),
            ),
            (
                Some("https://github.com/me/os"),
                "quay.io/kairos/hadron",
                Some(false),
            ),
        ] {
            let signer = Signer::choose(flag, repository).unwrap();
            let found = signer.as_ref().map(Signer::is_kairos);
            assert_eq!(found, expected, "{flag:?} {repository}");
        }
    }

    #[test]
    fn invalid_signer_is_not_quoted() {
        let private = rcgen::KeyPair::generate().unwrap().serialize_pem();
        let pair = rcgen::KeyPair::generate().unwrap().public_key_pem() + &private;
        // A shell passes an empty text for `$(cat MISSING)`.
        for flag in [
            "false",
            "cosign.pub",
            "https://github.com/me",
            &private,
            &pair,
            "",
            "\n",
        ] {
            let error = Signer::choose(Some(flag), "a.io/b").err().unwrap();
            let error = format!("{error:#}");
            assert!(
                error.ends_with("the text of cosign.pub, or none"),
                "{error}"
            );
        }
    }

    #[test]
    fn keyless_signature_needs_repository_and_git_tag() {
        let sigstore = Sigstore::new();
        let signature = statement(&digest(1), "");
        for (issuer, repository, git_ref, tag, is_valid) in [
            (GITHUB_ISSUER, KAIROS, RELEASE, TAG, true),
            (GITHUB_ISSUER, KAIROS, RELEASE, "stable", true),
            (
                GITHUB_ISSUER,
                KAIROS,
                "refs/tags/2026.07.2",
                "2026.07.2-gpu",
                true,
            ),
            ("https://gitlab.com", KAIROS, RELEASE, TAG, false),
            // A stranger has called the workflow of Kairos.
            (
                GITHUB_ISSUER,
                "https://github.com/kairos-io/kairos2",
                RELEASE,
                TAG,
                false,
            ),
            (GITHUB_ISSUER, KAIROS, "refs/tags/v4.6.0", TAG, false),
            (GITHUB_ISSUER, KAIROS, "refs/tags/v4.7.0-rc1", TAG, false),
            (GITHUB_ISSUER, KAIROS, "refs/heads/v4.7.0", TAG, false),
            (GITHUB_ISSUER, KAIROS, "refs/heads/master", "stable", false),
        ] {
            let bundle = sigstore.sign(&signature, issuer, repository, git_ref);
            let checked = check(KAIROS, &bundle, tag, &sigstore.root());
            assert_eq!(
                checked.is_ok(),
                is_valid,
                "{repository} {git_ref}: {checked:?}"
            );
        }
    }

    #[test]
    fn keyless_signature_needs_root_of_trust_and_log() {
        let sigstore = Sigstore::new();
        let sign = |statement: &Value| sigstore.sign(statement, GITHUB_ISSUER, KAIROS, RELEASE);
        let bundle = sign(&statement(&digest(1), ""));
        let signer = check(KAIROS, &bundle, TAG, &sigstore.root());
        assert_eq!(signer, Ok(format!("{KAIROS} for {RELEASE}")));
        for root in [PUBLIC_ROOT, &Sigstore::new().root()] {
            assert!(check(KAIROS, &bundle, TAG, root).is_err());
        }
        let mut unlogged = bundle.clone();
        unlogged["verificationMaterial"]["tlogEntries"] = json!([]);
        let mut forged = sign(&statement(&digest(2), ""));
        forged["dsseEnvelope"]["payload"] = bundle["dsseEnvelope"]["payload"].clone();
        for bundle in [unlogged, forged] {
            assert!(check(KAIROS, &bundle, TAG, &sigstore.root()).is_err());
        }
    }

    #[test]
    fn signature_with_key_names_digest_and_release() {
        let [ours, theirs] = [(); 2].map(|()| rcgen::KeyPair::generate().unwrap());
        let from_windows = format!("\u{feff}{}", ours.public_key_pem().replace('\n', "\r\n"));
        let valid = statement(&digest(1), "hadron:1.0.0");
        let mut scan = valid.clone();
        scan["predicateType"] = json!("https://cosign.sigstore.dev/attestation/vuln/v1");
        for (key, statement, expected) in [
            (&ours, valid.clone(), "key, as hadron:1.0.0"),
            (&theirs, valid, "not signed with the configured key"),
            (&ours, scan, "attestation"),
            (
                &ours,
                statement(&digest(2), "hadron:1.0.0"),
                "another image",
            ),
            (
                &ours,
                statement(&digest(1), "hadron:0.9.0"),
                "release=hadron:1.0.0",
            ),
            (
                &ours,
                statement(&digest(1), "web:1.0.0"),
                "release=hadron:1.0.0",
            ),
        ] {
            let bundle = signed_with_key(&statement, key);
            let checked = check(&from_windows, &bundle, "1.0.0", PUBLIC_ROOT);
            assert_eq!(checked.is_ok(), expected.starts_with("key"), "{checked:?}");
            assert!(format!("{checked:?}").contains(expected), "{checked:?}");
        }
    }

    #[test]
    fn each_of_several_keys_may_sign() {
        let [old, new, other] = [(); 3].map(|()| rcgen::KeyPair::generate().unwrap());
        let both = format!("{}\n{}", old.public_key_pem(), new.public_key_pem());
        for (key, is_valid) in [(&old, true), (&new, true), (&other, false)] {
            let bundle = signed_with_key(&statement(&digest(1), "hadron:1.0.0"), key);
            let checked = check(&both, &bundle, "1.0.0", PUBLIC_ROOT);
            assert_eq!(checked.is_ok(), is_valid, "{checked:?}");
        }
    }

    #[test]
    fn signature_with_key_is_no_signature_of_repository() {
        let key = rcgen::KeyPair::generate().unwrap();
        let bundle = signed_with_key(&statement(&digest(1), "hadron:1.0.0"), &key);
        let expected = format!("it is signed with a key, and not by a workflow of {KAIROS}");
        assert_eq!(check(KAIROS, &bundle, "1.0.0", PUBLIC_ROOT), Err(expected));
    }

    proptest! {
        #![proptest_config(seeded())]

        #[test]
        fn any_text_is_signer_or_error(
            flag in "(https://github.com/|-----BEGIN PUBLIC KEY-----|[-a/=\n é]){0,8}",
        ) {
            let is_unchecked = matches!(Signer::choose(Some(&flag), "quay.io/kairos/a"), Ok(None));
            prop_assert!(!is_unchecked);
        }
    }
}
