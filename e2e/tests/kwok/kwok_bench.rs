//! Runs the benchmark at its smallest size, so that it cannot break unnoticed. Its figures are not
//! checked, because they depend on the machine. It takes minutes, so it runs only nightly.

use std::process::Command;

use e2e::command::Run as _;

/// Returns the cells of the table, without its heading. The benchmark fails if any row does.
fn table(arguments: &str) -> Vec<Vec<String>> {
    Command::new(env!("CARGO_BIN_EXE_bench"))
        .args(arguments.split(' '))
        .read()
        .unwrap()
        .lines()
        .skip(2)
        .map(|line| {
            line.split('|')
                .skip(1)
                .map(|cell| cell.trim().to_owned())
                .collect()
        })
        .collect()
}

#[test]
fn every_row_reports_figures() {
    let table = table("--sizes=12:40 --window=2");
    for (feature, program) in [
        ("status", "plugin"),
        ("logs of all nodes", "plugin"),
        ("the middle of an upgrade, per node", "controllers"),
        ("upgrade --preview", "controllers"),
        ("upgrade --preview", "plugin"),
        ("2 drains at once", "controllers"),
    ] {
        let row = table.iter().find(|row| row[..2] == [feature, program]);
        let row = row.unwrap_or_else(|| panic!("no {feature} in {table:?}"));
        assert!(row[5].parse::<u32>().unwrap() > 0, "no requests: {row:?}");
    }
}

#[test]
fn second_shape_reports_growth() {
    let table = table("--sizes=12:60,24:120 --shape=stateful-sets drain");
    let sizes: Vec<&str> = table.iter().map(|row| &*row[2]).collect();
    assert_eq!(sizes, ["12:60", "24:120", "growth"]);
}
