//! Reads the fields `osRelease` and `kairosRelease`. Pure.

use api_types::osartifact::ArtifactsSpec;
use kairos_host::release::Changes;

use super::InvalidSpec;
use crate::syntax::is_word;

/// Returns the changes of /etc/os-release.
pub(crate) fn os_release(files: &ArtifactsSpec) -> Result<Option<Changes>, InvalidSpec> {
    let text = files.os_release.as_deref();
    text.map(|text| changes("osRelease", text, &["IMAGE_ID"]))
        .transpose()
}

/// Returns the changes of /etc/kairos-release.
pub(crate) fn kairos_release(files: &ArtifactsSpec) -> Result<Option<Changes>, InvalidSpec> {
    // kairos-init gives both keys the same value. The node's release label shows `KAIROS_RELEASE`.
    let keys = ["KAIROS_VERSION", "KAIROS_RELEASE"];
    let text = files.kairos_release.as_deref();
    text.map(|text| changes("kairosRelease", text, &keys))
        .transpose()
}

/// Parses lines, or one word, which is the value of `keys`.
fn changes(field: &str, text: &str, keys: &[&str]) -> Result<Changes, InvalidSpec> {
    let text = api_types::text::decode(text.as_bytes())
        .map_err(|error| InvalidSpec(format!("{field}: {error}.")))?;
    let lines = if is_word(text.trim()) {
        keys.iter()
            .flat_map(|key| [key, "=", text.trim(), "\n"])
            .collect()
    } else {
        text
    };
    Changes::parse(&lines).map_err(|error| {
        InvalidSpec(format!(
            "{field} {error}. Write lines of KEY=value, or one word of letters, digits and . _ + -"
        ))
    })
}
