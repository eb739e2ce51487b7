//! Tests how the worker runs a tool, and which error it reports.

use super::*;

#[test]
fn commands_run_only_if_conditions_hold() {
    let sandbox = Sandbox::new(&[("/old/file", "old")]).prepared("imageName: a");
    let old = sandbox.layout.path("/old");
    let new = sandbox.layout.path("/new");
    let old = old.display();
    let new = new.display();
    assert_eq!(sandbox.run(&format!("run --if-exists {new} -- false")), "");
    let secret = sandbox.layout.path("/secret");
    sandbox.write("/secret", "password: correct-horse");
    let hide = format!("--hide {}", secret.display());
    assert_eq!(
        sandbox.run(&format!(
            "run --clear {old} {hide} -- touch {new} --then cat {new}"
        )),
        ""
    );
    assert!(sandbox.exists("/new") && !sandbox.exists("/old/file"));
    assert_eq!(
        sandbox.run(&format!("run {hide} -- false --then true")),
        "false failed with exit status: 1"
    );
    sandbox.write("/build/rootfs/etc/kairos-release", "KAIROS_NAME=x\n");
    assert_eq!(sandbox.run("run --unless-kairos -- false"), "");
}

#[test]
fn step_reports_last_error_unless_killed() {
    let sandbox = Sandbox::new(&[]).prepared("imageName: a");
    for (script, expected) in [
        ("echo step 1; echo no such tag >&2; exit 125", "no such tag"),
        (
            "echo step 1; kill -9 $$",
            "sh failed with signal: 9 (SIGKILL)",
        ),
        ("head -c 3000000 /dev/zero; echo; echo full; false", "full"),
    ] {
        let (error, log) = sandbox.run_logged(&["run", "--", "sh", "-c", script]);
        assert_eq!(error, expected);
        assert!(log.len() < 100, "{}", log.len());
    }
}

#[test]
fn config_map_context_has_only_its_files() {
    let sandbox = Sandbox::new(&[("/kairos/context/..2026/motd", "")]).prepared("imageName: a");
    let volume = sandbox.layout.path(paths::CONTEXT_VOLUME);
    symlink("..2026", volume.join("..data")).unwrap();
    symlink("..data/motd", volume.join("motd")).unwrap();
    let (_, log) = sandbox.run_logged(&["run", "--", "ls", "-AF", paths::CONTEXT_VOLUME]);
    assert_eq!(log, "motd\n");
}

#[test]
fn daemon_holding_output_does_not_block_step() {
    let sandbox = Sandbox::new(&[("/running", "")]).prepared("imageName: a");
    // The daemon ends when the test removes its directory.
    let running = sandbox.layout.path("/running").display().to_string();
    let script = format!("while test -e {running}; do sleep 1; done & echo started");
    let (error, log) = sandbox.run_logged(&["run", "--", "sh", "-c", &script]);
    assert_eq!((&*error, &*log), ("", "started\n"));
}

#[test]
fn instruction_error_has_output_without_usage() {
    // As buildah 1.43 prints it, for the failure of kairos#3703.
    let output = "STEP 1/2: RUN true\nearlier\n[2/2] STEP 2/2: RUN /kairos-init\ninstalling k3s\n\
        Error: download failed\nUsage:\n  kairos-init [flags]\n\nFlags:\n  -h, --help\n\
        Use \"kairos-init [command] --help\" for more.\nsubprocess exited with status 1\n\
        Error: building at STEP \"RUN /kairos-init\": exit status 1\n";
    let sandbox = Sandbox::new(&[("/output", output)]).prepared("imageName: a");
    let script = format!("cat {}; false", sandbox.layout.path("/output").display());
    assert_eq!(
        sandbox.run_logged(&["run", "--", "sh", "-c", &script]).0,
        "Error: building at STEP \"RUN /kairos-init\": exit status 1, after the output: \
         installing k3s | Error: download failed"
    );
}

#[test]
fn conversion_error_starts_with_package_manager_errors() {
    // What apt 2.6 prints without a network. The update succeeds.
    let apt = r#"if [ $1 = update ]; then
  echo "Err:1 http://mirror/horse trixie InRelease"
  echo "W: Failed to fetch http://mirror/horse/InRelease  Temporary failure resolving 'mirror'"
  exit
fi
echo "Reading package lists..."
echo "E: Unable to locate package dracut"
echo "E: Unable to locate package grub2"
exit 100"#;
    let files = [
        ("/stand-in-apt-get", apt),
        ("/kairos/build-secrets/token", "horse"),
    ];
    let sandbox = Sandbox::new(&files).prepared("baseImageName: a");
    let root = format!("STAND_IN_ROOT={}", sandbox.layout.path("/").display());
    let options = api_types::osartifact::BuildOptions {
        version: "v3.6.0".into(),
        ..Default::default()
    };
    let call = crate::plan::tools::kairos_init::convert("install", &options);
    let script = include_str!("../../../../../e2e/tests/data/stand-in-kairos-init.sh");
    let args: Vec<&str> = ["run", "--", "env", &root, "sh", "-c", script]
        .into_iter()
        .chain(call.iter().map(String::as_str))
        .collect();
    let (error, log) = sandbox.run_logged(&args);
    let cause = "W: Failed to fetch http://mirror/[the value of token]/InRelease  Temporary \
        failure resolving 'mirror' | E: Unable to locate package dracut | ";
    assert!(error.starts_with(cause), "{error}");
    assert!(
        log.contains("package grub2") && !log.contains("horse"),
        "{log}"
    );
}

#[test]
fn ulimits_do_not_exceed_worker_limits() {
    let sandbox = Sandbox::new(&[]).prepared("baseImageName: a");
    let steps = crate::plan::steps::steps(&plan("baseImageName: a"));
    let build = steps[1].commands[0].iter().map(String::as_str);
    let args: Vec<&str> = ["run", "--", "echo"].into_iter().chain(build).collect();
    let (_, log) = sandbox.run_logged(&args);
    let limits = std::fs::read_to_string("/proc/self/limits").unwrap();
    for (name, row) in [("nofile", "Max open files"), ("nproc", "Max processes")] {
        let row = limits.lines().find_map(|line| line.strip_prefix(row));
        let hard = row.unwrap().split_whitespace().nth(1).unwrap();
        let limit = hard.parse().unwrap_or(u64::MAX).min(1_048_576);
        let flag = format!("--ulimit {name}={limit}:{limit} ");
        assert!(log.contains(&flag), "{log}");
    }
}
