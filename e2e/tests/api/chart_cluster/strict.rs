//! Tests the rendered manifests with a strict dry run on the API server.

use std::fs;

use e2e::chart;

use super::fixture::Fixture;

#[tokio::test]
async fn api_server_accepts_all_options() {
    let fixture = Fixture::new().await;
    let monitoring = include_str!("monitoring.yaml");
    fixture.cluster.apply_yaml(monitoring).await.unwrap();
    for namespace in [
        "kairos-operator",
        "operations",
        "builds",
        "label-detection",
        "kairos-operator-detect",
    ] {
        let yaml = format!("apiVersion: v1\nkind: Namespace\nmetadata: {{name: {namespace}}}\n");
        fixture.cluster.apply_yaml(&yaml).await.unwrap();
    }
    let values = concat!(
        "--values=",
        env!("CARGO_MANIFEST_DIR"),
        "/tests/api/chart_render/all-options.yaml"
    );
    for (name, arguments) in [("default", vec![]), ("all-options", vec![values])] {
        let file = fixture.cluster.directory().join(format!("{name}.yaml"));
        fs::write(&file, chart::template(&arguments).unwrap()).unwrap();
        let path = file.display().to_string();
        let args = [
            "apply",
            "--server-side",
            "--dry-run=server",
            "--validate=strict",
            "-f",
            &path,
        ];
        fixture.kubectl(&args).await.assert_success();
    }
}
