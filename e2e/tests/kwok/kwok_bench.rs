//! Runs the benchmark at its smallest size, so that it cannot break unnoticed. Its figures are not
//! checked, because they depend on the machine. It starts eight clusters, so it runs only nightly.

use std::process::Command;

#[test]
fn every_scenario_reports_figures() {
    let bench = Command::new(env!("CARGO_BIN_EXE_bench"))
        .arg("--tiny")
        .output();
    let output = bench.unwrap();
    let report = String::from_utf8_lossy(&output.stdout);
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{report}{errors}");
    for (figure, count) in [
        ("times as long", 2),
        ("of them for Events", 2),
        ("requests per node and minute", 1),
        ("requests per minute", 3),
    ] {
        assert_eq!(report.matches(figure).count(), count, "{figure}:\n{report}");
    }
}
