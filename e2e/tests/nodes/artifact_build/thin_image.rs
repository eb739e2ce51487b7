//! Builds a converted base image and a thin image on top of it, as
//! docs/reference/osartifact.md advises.

use serde_json::{Value, json};

use super::outputs::is_reused;
use super::servers::PUSHED;
use super::site::Load::FewBuilds;
use super::site::shared;

const BASE: &str = "
buildOptions:
  baseImage: ubuntu:24.04
  version: v4.7.0
  kubernetesDistro: k3s
  kubernetesVersion: v1.34.8+k3s1
buildImage: {registry: registry.example.com, repository: kairos/base, tag: stable}
";
const THIN: &str = "
ociSpec:
  inline: |
    FROM registry.example.com/kairos/base:stable
    RUN apt-get update && apt-get install -y --no-install-recommends smartmontools
buildImage: {registry: registry.example.com, repository: kairos/ubuntu, tag: stable}
";

/// Returns a spec that pushes this image to the registry of the test.
fn spec(image: &str) -> Value {
    let text = image.replace("registry.example.com", PUSHED);
    let mut image: Value = serde_saphyr::from_str(&text).unwrap();
    for field in ["push", "pullInsecureRegistry", "pushInsecureRegistry"] {
        image[field] = json!(true);
    }
    json!({"image": image})
}

#[test]
fn thin_image_edit_skips_conversion() {
    shared(FewBuilds, async |site| {
        let fixture = &site.fixture;
        let name = "node-image";
        for (name, image) in [("base-image", BASE), (name, THIN)] {
            fixture.create(name, spec(image)).await;
            assert_eq!(fixture.end_ready(name).await.warnings, []);
        }
        let edited = fixture
            .edit(name, spec(&THIN.replace("smartmontools", "nvme-cli")))
            .await;
        assert!(!is_reused(&edited));
        let steps: Vec<&str> = edited.steps.iter().map(|step| &*step.name).collect();
        assert_eq!(steps, ["prepare", "build-image", "collect", "push-image"]);
        let log = fixture.log(name, "build-image").await;
        assert!(
            log.contains("nvme-cli") && !log.contains("kairos-init"),
            "{log}"
        );

        let with_iso = fixture
            .edit(name, json!({"artifacts": {"iso": true}}))
            .await;
        assert_eq!(with_iso.image, edited.image, "{with_iso:#?}");
        let log = fixture.log(name, "convert-image").await;
        assert!(log.contains("already a Kairos image"), "{log}");
    });
}
