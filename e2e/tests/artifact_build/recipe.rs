//! Runs the recipe with a converted base image and a thin image on top of it.

use serde_json::{Value, json};

use super::fixture::Fixture;
use super::outputs::is_reused;
use super::servers::PUSHED;

const BASE: &str = include_str!("../../../deploy/examples/base-image.yaml");
const THIN: &str = include_str!("../../../deploy/examples/build-and-push.yaml");

/// Returns the spec of an example, with the registry of the test.
fn spec(example: &str) -> Value {
    let text = example.replace("registry.example.com", PUSHED);
    let mut spec = serde_saphyr::from_str::<Value>(&text).unwrap()["spec"].take();
    spec["image"]["pullInsecureRegistry"] = json!(true);
    spec["image"]["pushInsecureRegistry"] = json!(true);
    spec
}

pub(crate) async fn thin_image_edit_skips_conversion(fixture: &Fixture) {
    let name = "node-image";
    for (name, example) in [("base-image", BASE), (name, THIN)] {
        fixture.create(name, spec(example)).await;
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
}
