//! Runs the benchmark at its smallest size, so that it cannot break unnoticed. Its figures are not
//! checked, because they depend on the machine. It starts eight clusters, so it runs only nightly.

use std::process::Command;

use e2e::command::Run as _;

#[test]
fn every_scenario_reports_figures() {
    let report = Command::new(env!("CARGO_BIN_EXE_bench"))
        .arg("--tiny")
        .read()
        .unwrap();
    for (figure, count) in [
        ("times as long", 2),
        ("of them for Events", 2),
        ("requests per node and minute", 1),
        ("requests per minute", 3),
    ] {
        assert_eq!(report.matches(figure).count(), count, "{figure}:\n{report}");
    }
}
