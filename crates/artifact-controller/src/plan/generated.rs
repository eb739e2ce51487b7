//! Generates the Dockerfile that converts an image to Kairos, and the iPXE script.

use anyhow::{Result, anyhow};
use api_types::osartifact::BuildOptions;
use minijinja::value::{Value, ValueKind};
use minijinja::{Environment, Error, ErrorKind, UndefinedBehavior, context};
use operator_runtime::names::is_image_reference;

use super::tools::kairos_init::{self, BINARY};
use crate::syntax::{is_word, with_registry};

const CONVERT: &str = include_str!("generated/convert.dockerfile.j2");
const KAIROS_INIT: &str = include_str!("generated/kairos-init.dockerfile.j2");

/// Returns the Dockerfile that converts the image `base`, after the user's instructions. They can
/// use the same build arguments and stage names as with the Go operator.
pub(crate) fn convert_dockerfile(
    base: &str,
    options: &BuildOptions,
    instructions: Option<&str>,
) -> Result<String> {
    let arguments = instructions.map_or_else(Vec::new, |_| Vec::from(arguments(options)));
    let init_image = options.kairos_init_image.as_deref().unwrap_or_default();
    let header = context! {
        base => with_registry(base), kairos_init => with_registry(init_image), arguments,
    };
    let stage = |stage| kairos_init::convert(stage, options);
    let footer = context! { program => BINARY, install => stage("install"), init => stage("init") };
    let mut text = render(CONVERT, header)?;
    if let Some(instructions) = instructions {
        text.push_str(instructions);
        text.push('\n');
    }
    text.push_str(&render(KAIROS_INIT, footer)?);
    Ok(text)
}

/// Returns the build arguments that show the options of a conversion to the user's instructions.
pub(crate) fn arguments(options: &BuildOptions) -> [(&'static str, Option<String>); 6] {
    let optional = |text: &Option<String>| text.clone();
    let flag = |is: bool, yes: &str, no: &str| Some(if is { yes } else { no }.to_owned());
    let model = options.model.as_deref().unwrap_or("generic");
    [
        ("MODEL", Some(model.to_owned())),
        ("TRUSTED_BOOT", flag(options.trusted_boot, "true", "false")),
        ("FIPS", flag(options.fips, "fips", "no-fips")),
        ("VERSION", Some(options.version.clone())),
        ("KUBERNETES_DISTRO", optional(&options.kubernetes_distro)),
        ("KUBERNETES_VERSION", optional(&options.kubernetes_version)),
    ]
}

/// Returns the iPXE script that boots the files of `name` at `url`, which the plan has validated.
///
/// Unlike AuroraBoot's script, it uses `install-mode` instead of `nodepair.enable`, which would
/// wait for pairing. The root file system is a plain squashfs, which needs
/// `rd.live.overlay.overlayfs`. As in the ISO, `selinux=0` and `net.ifnames=1` keep Fedora from
/// hanging (kairos#1867, kairos#2573).
pub(crate) fn ipxe(url: &str, name: &str) -> String {
    format!(
        "#!ipxe\nkernel {url}/{name}-kernel initrd={name}-initrd rd.live.overlay.overlayfs \
         rd.neednet=1 ip=dhcp rd.cos.disable root=live:{url}/{name}.squashfs netboot install-mode \
         selinux=0 net.ifnames=1 console=tty1 console=ttyS0\n\
         initrd {url}/{name}-initrd\nboot\n"
    )
}

fn render(text: &str, values: Value) -> Result<String> {
    let mut environment = Environment::new();
    environment.set_undefined_behavior(UndefinedBehavior::Strict);
    environment.set_formatter(|output, _, value| Ok(output.write_str(&escape(value)?)?));
    let rendered = environment
        .render_str(text, values)
        .map_err(|error| anyhow!("failed to generate the Dockerfile: {error:#}"))?;
    // Rendering drops the last newline.
    Ok(rendered + "\n")
}

/// Writes a list in exec form, in which neither a shell nor Docker replaces anything. A single word
/// must be an image reference, an absolute path or a version, which contain no special characters.
fn escape(value: &Value) -> Result<String, Error> {
    if value.kind() == ValueKind::Seq {
        let words: Vec<String> = value.try_iter()?.map(|word| word.to_string()).collect();
        return serde_json::to_string(&words)
            .map_err(|error| Error::new(ErrorKind::BadSerialization, error.to_string()));
    }
    match value.as_str() {
        Some(word) if is_word(word) || is_image_reference(word.trim_start_matches('/')) => {
            Ok(word.to_owned())
        }
        _ => Err(Error::new(
            ErrorKind::InvalidOperation,
            format!("{value:?} cannot be used in a Dockerfile"),
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn options() -> BuildOptions {
        BuildOptions {
            version: "v3.6.0".into(),
            kairos_init_image: Some("quay.io/kairos/kairos-init:v0.16.1".into()),
            ..BuildOptions::default()
        }
    }

    #[test]
    fn conversion_runs_and_removes_kairos_init() {
        let text = convert_dockerfile("opensuse/leap:15.6", &options(), None);
        insta::assert_snapshot!(text.unwrap());
    }

    #[test]
    fn instructions_run_before_conversion() {
        let options = BuildOptions {
            model: Some("rpi4".into()),
            trusted_boot: true,
            fips: true,
            kubernetes_distro: Some("k3s".into()),
            kubernetes_version: Some("v1.35.2+k3s1".into()),
            ..options()
        };
        let instructions = Some("RUN echo ${MODEL} > /etc/model");
        insta::assert_snapshot!(convert_dockerfile("debian:13", &options, instructions).unwrap());
    }

    #[test]
    fn injection_through_image_name_is_rejected() {
        for base in ["a\nRUN reboot", "$HOME", "--platform=x a", "a b"] {
            let error = convert_dockerfile(base, &options(), None).unwrap_err();
            let message = error.to_string();
            assert!(
                message.contains("cannot be used in a Dockerfile"),
                "{message}"
            );
        }
    }

    #[test]
    fn ipxe_script_has_all_urls() {
        insta::assert_snapshot!(ipxe("http://example.com/netboot", "net"));
    }
}
