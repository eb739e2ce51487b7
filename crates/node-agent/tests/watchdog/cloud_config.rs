//! A NodeOp that changes a cloud config, with any command and no preflight.
//!
//! [`stage_script`] imitates yip and its log. The kubelet starts before the late stages, and the
//! node joins unless a file that it reads says `broken`.

use std::fmt::Write as _;
use std::fs;
use std::os::unix::fs::{MetadataExt as _, symlink};
use std::process::Command;

use serde_json::{Value, json};

use crate::configuration::{KEPT, SETTING, assert_has_ended, node};
use crate::machine::{CONFIG, Machine, OWNER};
use crate::{LIMIT, STEP};

const FILE: &str = "oem/91_new.yaml";
/// A cloud config that the command leaves alone.
const OTHER: &str = "oem/90_custom.yaml";
const EARLY_LOG: &str = "run/immucore/immucore.log";
const TEMPLATE: &str = "var/lib/rancher/k3s/agent/etc/containerd/config.toml.tmpl";
/// The uptime at which the late stages run. The node is Ready long before.
const LATE: u32 = 420;
/// Reports the lines that the real one cannot read. It knows each key but one.
const KAIROS_AGENT: &str = r#"grep -n -e '\[\[\]\]' -e 'permissions: "' |
    grep -v -e unknown -e comands |
    while IFS=: read -r line _; do echo "  line $line: cannot unmarshal"; done"#;

fn kairos() -> Machine {
    let machine = node();
    machine.install_command("kairos-agent", KAIROS_AGENT);
    for name in ["rancher", "systemd"] {
        let state = format!("usr/local/.state/etc-{name}.bind");
        fs::create_dir_all(machine.path(&state)).unwrap();
        symlink(format!("../{state}"), machine.path(&format!("etc/{name}"))).unwrap();
    }
    machine.write(TEMPLATE, "original");
    machine.write("var/lib/kairos/sentinel", "");
    machine.write("etc/passwd", "bo:x:1000:1000::/home/bo:/bin/sh\n");
    machine
}

fn with_header(config: &str) -> String {
    format!("#cloud-config\n{config}\n")
}

fn change(machine: &Machine, text: &str) {
    assert_eq!(machine.step("arm", OWNER), Ok(()));
    machine.write(FILE, text);
}

/// Returns shell code that runs one stage in the root of the machine. The command `hang` never
/// ends.
fn stage_script(machine: &Machine, stage: &str) -> String {
    // The wording is that of yip 1.25, and the colors are those of Kairos 4.3.
    let log = |level: &str, message: &str| {
        format!("echo \"\x1b[90m2026-08-21T10:00:00Z\x1b[0m {level} \x1b[1m{message}\x1b[0m\"\n")
    };
    let items = |list: &Value| list.as_array().cloned().unwrap_or_default();
    let mut script = log("INF", &format!("Running stage: {stage}\n"));
    for path in [OTHER, FILE] {
        let text = machine.read(path);
        let config: Value = serde_saphyr::from_str(&text).unwrap_or_default();
        let mut steps = items(&config["stages"][stage]);
        let (root, source) = if text.starts_with("#cloud-config") {
            let implicit = json!({"files": config["write_files"], "commands": config["runcmd"]});
            steps.insert(0, if stage == "boot" { implicit } else { json!({}) });
            (format!("/{path}"), String::new())
        } else {
            let name = config["name"].as_str().unwrap_or_default();
            (name.to_owned(), format!("/{path}"))
        };
        let is_repeated = steps.iter().filter(|step| step["name"].is_null()).count() > 1;
        for (index, step) in steps.iter().enumerate() {
            if step["if"] == "false" {
                continue;
            }
            let name = step["name"].as_str().unwrap_or_default();
            let id = match name {
                _ if is_repeated => format!("{root}.{name}.{index}"),
                "" => format!("{root}.{index}"),
                _ => format!("{root}.{name}"),
            };
            script += &log(
                "INF",
                &format!("Processing stage step '{id}'. ( commands: 1, ... )"),
            );
            let error = format!("Error on file {source} on stage {name}: password=hunter2");
            let files = items(&step["files"]).into_iter().map(|file| {
                let [path, content] = ["path", "content"].map(|key| file[key].as_str().unwrap());
                let content = content.replace("{{ .Values.Random }}", "x1");
                format!("mkdir -p $(dirname .{path}) && printf %s '{content}' > .{path}")
            });
            let commands = items(&step["commands"]);
            let commands = commands
                .iter()
                .map(|text| text.as_str().unwrap().to_owned());
            for command in files.chain(commands) {
                write!(
                    script,
                    "{{ {command}; }} 2> /dev/null || {}",
                    log("ERR", &error)
                )
                .unwrap();
            }
        }
    }
    format!("PATH=/usr/bin:/bin; cd \"$HOST_DIR\" || exit; hang() {{ exit 1; }}\n{script}")
}

/// Runs a stage, and returns its log.
fn run_stage(machine: &Machine, stage: &str) -> String {
    let output = Command::new("sh")
        .args(["-c", &stage_script(machine, stage)])
        .env("HOST_DIR", machine.path(""))
        .output();
    String::from_utf8(output.unwrap().stdout).unwrap()
}

fn set_unit(machine: &Machine, stage: &str, properties: &str) {
    machine.write(&format!("units/cos-setup-{stage}.service"), properties);
}

/// Boots once, until the watchdog reboots, ends, or a Pod could confirm the change.
fn boot_with(machine: &Machine, api: &str, after_early_stage: impl FnOnce()) -> String {
    machine.write("rebooted", "");
    machine.start_with("active", || {
        machine.write(EARLY_LOG, &run_stage(machine, "initramfs"));
        after_early_stage();
        let read = "etc usr/local/etc var/lib/rancher var/lib/kairos/extensions/active oem/grubenv";
        let broken = Command::new("grep")
            .args(["-Rqs", "broken"])
            .args(read.split(' '))
            .current_dir(machine.path(""))
            .status();
        let api = if broken.unwrap().success() {
            "0 absent"
        } else {
            api
        };
        machine.write("api", &format!("{}\n", api.replace(", ", "\n")));

        let verdict = format!("grep -q done $HOST_DIR/{KEPT}/verdict");
        let mut event = format!("grep -q absent $HOST_DIR/api || ! {verdict} || kill -9 0\n");
        for stage in ["boot", "network"] {
            let unit = format!("cos-setup-{stage}.service");
            set_unit(machine, stage, "Job=7\nExecMainExitTimestampMonotonic=0\n");
            machine.write(&format!("journal/{unit}"), "");
            machine.write(&format!("stages/{stage}"), &stage_script(machine, stage));
            writeln!(
                event,
                "[ $now != {LATE} ] || ! sh $HOST_DIR/stages/{stage} > $HOST_DIR/journal/{unit} || \
                 echo Job= > $HOST_DIR/units/{unit}"
            )
            .unwrap();
        }
        machine.write("event", &event);
    })
}

fn boot(machine: &Machine) -> String {
    boot_with(machine, "0 claimed", || {})
}

/// Boots for as long as the watchdog reboots. Returns the number of boots, and the confirmation.
fn roll_out_with(machine: &Machine, after_early_stage: impl Fn()) -> (usize, Result<(), String>) {
    let boots = (1..=4).find(|_| {
        boot_with(machine, "0 claimed", &after_early_stage);
        machine.rebooted_at().is_none()
    });
    (boots.unwrap(), machine.step("confirm", OWNER))
}

fn roll_out(machine: &Machine) -> (usize, Result<(), String>) {
    roll_out_with(machine, || {})
}

/// Requires that the node undoes the change after this many boots, and says why.
fn assert_is_undone(machine: &Machine, boots: usize, cause: &str) {
    let text = machine.read(FILE);
    let (all_boots, result) = roll_out(machine);
    assert!(result.is_err(), "{text}");
    let message = result.unwrap_err();
    assert!(message.starts_with("FellBack; "), "{text}: {message}");
    assert!(message.contains(cause), "{text}: {message}");
    assert!(!message.contains("hunter2"), "{message}");
    assert_eq!(all_boots, boots + 1, "{text}");
    assert!(!machine.path(FILE).exists());
    assert_has_ended(machine);
}

fn is_joined(machine: &Machine) -> bool {
    machine.read("api") == "0 claimed\n"
}

/// Each of these passes one boot.
#[test]
#[ignore = "needs rsync, so `cargo xtask test model` runs it"]
fn bad_file_of_late_stage_is_undone() {
    let write = |path: &str| format!("write_files: [{{path: /{path}, content: broken}}]");
    let extension = "stages: {network: [{commands: ['(cd var/lib/kairos/extensions && \
        mkdir -p active && echo broken > x.raw && ln -sf ../x.raw active)']}]}";
    let kernel_argument = "runcmd: [echo extra_cmdline=broken >> oem/grubenv]";
    for config in [
        &write("etc/rancher/k3s/registries.yaml"),
        "runcmd: [mkdir -p etc/systemd/k3s.d, echo broken > etc/systemd/k3s.d/x.conf]",
        &write(TEMPLATE),
        &write("etc/systemd/network/10-card.network"),
        extension,
        kernel_argument,
        "stages: {boot: [{commands: [grep -q claimed api, echo broken > etc/rancher/x]}]}",
    ] {
        let machine = kairos();
        change(&machine, &with_header(config));
        assert_is_undone(&machine, 2, "has not joined its cluster");
        // The boot loader's variables are not restored, but the rollout stops at this node.
        assert_eq!(is_joined(&machine), config != kernel_argument, "{config}");
        assert_eq!(machine.read(TEMPLATE), "original");
    }
}

#[test]
#[ignore = "needs rsync, so `cargo xtask test model` runs it"]
fn failing_step_is_undone() {
    let unnamed = "An unnamed step, such as runcmd or write_files, in the stage boot of \
        /oem/91_new.yaml has failed. The node has restored";
    for (text, cause) in [
        (with_header("runcmd: ['true', 'false']"), unnamed),
        // It works only once.
        (with_header("runcmd: [mkdir once]"), unnamed),
        (
            with_header("write_files: [{path: /api/x, content: z}]"),
            unnamed,
        ),
        (
            with_header("stages: {initramfs: [{name: 'a: b', commands: ['false']}, {name: c}]}"),
            "The step \"a: b\" in the stage initramfs",
        ),
        (
            with_header("stages: {network: [{commands: ['false']}]}"),
            "An unnamed step in the stage network",
        ),
        (
            "name: site\nstages: {boot: [{name: owner, commands: ['false']}]}".to_owned(),
            "The step \"owner\" in the stage boot",
        ),
    ] {
        let machine = kairos();
        change(&machine, &text);
        assert_is_undone(&machine, 2, cause);
        let journal = format!("{KEPT}/journal");
        assert!(machine.read(&journal).contains("hunter2"));
        let mode = fs::metadata(machine.path(&journal)).unwrap().mode();
        assert_eq!(mode & 0o077, 0);
    }
}

#[test]
#[ignore = "needs rsync, so `cargo xtask test model` runs it"]
fn file_that_kairos_ignores_is_undone_in_first_boot() {
    for (step, cause) in [
        (
            "files: [{path: /a, content: b, permissions: \"0644\"}]",
            "wrong type",
        ),
        ("comands: [date]", "has a key that no boot reads in line 4"),
        ("commands: [", "is not valid YAML"),
    ] {
        let machine = kairos();
        change(
            &machine,
            &with_header(&format!("stages:\n  boot:\n  - {step}")),
        );
        assert_is_undone(&machine, 1, cause);
    }
}

/// Trusted Boot may have no log of the early stages.
#[test]
#[ignore = "needs rsync, so `cargo xtask test model` runs it"]
fn without_log_only_files_are_evidence() {
    let file = |path| format!("files: [{{path: {path}, content: new}}]");
    for (step, is_overwritten, is_confirmed) in [
        (file("/opt/x"), false, true),
        (file("/opt/x"), true, false),
        (file("/api/x"), false, false),
        ("commands: ['false']".to_owned(), false, true),
    ] {
        let machine = kairos();
        change(
            &machine,
            &with_header(&format!("stages: {{initramfs: [{{{step}}}]}}")),
        );
        let (_, result) = roll_out_with(&machine, || {
            fs::remove_file(machine.path(EARLY_LOG)).unwrap();
            if is_overwritten {
                machine.write("opt/x", "old");
            }
        });
        assert_eq!(result.is_ok(), is_confirmed, "{step}: {result:?}");
        assert!(
            result
                .err()
                .is_none_or(|message| message.contains("has other content"))
        );
    }
}

#[test]
#[ignore = "needs rsync, so `cargo xtask test model` runs it"]
fn good_file_is_confirmed_in_second_boot() {
    let file = "{path: /opt/x, content: a}";
    for config in [
        format!("write_files: [{file}]\nk3s: {{enabled: true}}"),
        "runcmd: ['mkdir once || true']".to_owned(),
        "write_files: [{path: /opt/x, content: '{{ .Values.Random }}'}]".to_owned(),
        format!("write_files: [{file}]\nruncmd: [echo b > opt/x]"),
        format!("write_files: [{file}, {{path: /opt/x, content: b}}]"),
        format!("stages: {{boot: [{{if: 'false', files: [{file}]}}]}}"),
        format!(
            "stages: {{initramfs: [{{files: [{file}]}}], network: [{{commands: [rm opt/x]}}]}}"
        ),
        format!("stages: {{rootfs: [{{files: [{file}]}}], reconcile: [{{files: [{file}]}}]}}"),
        // The other file appends to this one, and removes that one.
        "stages: {initramfs: [{files: [{path: /opt/log, content: a}, {path: /tmp/x, content: a}]}]}"
            .to_owned(),
    ] {
        let machine = kairos();
        let other = "runcmd: ['false', echo more >> opt/log, rm tmp/x]\n\
            stages: {network: [{commands: ['false']}]}";
        machine.write(OTHER, &with_header(other));
        change(&machine, &with_header(&config));
        assert_eq!(roll_out(&machine), (2, Ok(())), "{config}");
        machine.watch();
        assert!(machine.path(FILE).exists());
        assert_has_ended(&machine);
    }
}

/// yip starts the steps of two files at once if a file between them has none in that stage.
#[test]
#[ignore = "needs rsync, so `cargo xtask test model` runs it"]
fn error_of_parallel_step_goes_by_name() {
    for (failed, is_confirmed) in [("ours", false), ("theirs", true)] {
        for order in [["ours", "theirs"], ["theirs", "ours"]] {
            let machine = kairos();
            change(&machine, &with_header("stages: {rootfs: [{name: ours}]}"));
            let [first, second] = order.map(|name| {
                let file = if name == "ours" { FILE } else { OTHER };
                format!("INF [1] Processing stage step '/{file}.{name}'. ( commands: 1, ... )")
            });
            let error = format!("ERR [1] Error on file  on stage {failed}: 1 error occurred:");
            let log = format!("INF [1] Running stage: rootfs\n\n{first}\n{second}\n{error}\n");
            let (_, result) = roll_out_with(&machine, || machine.write(EARLY_LOG, &log));
            assert_eq!(result.is_ok(), is_confirmed, "{log}");
        }
    }
}

/// The file of the installation may have had a misspelled key for years.
#[test]
#[ignore = "needs rsync, so `cargo xtask test model` runs it"]
fn only_new_unknown_key_undoes_edit() {
    let config = |steps: &str| with_header(&format!("stages:\n boot:\n{steps}"));
    for (steps, is_confirmed) in [
        (" - name: new\n - {comands: [a], name: renamed}", true),
        (" - {comands: [a], name: old}\n - comands: [b]", false),
        (" - {comands: [a, b], name: old}", false),
    ] {
        let machine = kairos();
        machine.write(FILE, &config(" - {comands: [a], name: old}"));
        change(&machine, &config(steps));
        let (_, result) = roll_out(&machine);
        assert_eq!(result.is_ok(), is_confirmed, "{steps}: {result:?}");
    }
}

/// The error of an unnamed step tells neither its file nor its step, but it quotes a command.
#[test]
#[ignore = "needs rsync, so `cargo xtask test model` runs it"]
fn error_of_parallel_unnamed_step_goes_by_command() {
    let config = |step: &str| with_header(&format!("stages: {{rootfs: [{{{step}}}]}}"));
    let (gap, no_gap) = ("name: nothing", "stages: {rootfs: [{name: a}]}");
    for (between, order, cause, is_confirmed) in [
        (gap, [OTHER, FILE], "failed to run theirs: exit 1", true),
        (gap, [OTHER, FILE], "open /a: read-only file system", true),
        (gap, [FILE, OTHER], "failed to run ours: exit 1", false),
        (gap, [OTHER, FILE], "failed to run ours: exit 1", false),
        (no_gap, [OTHER, FILE], "open /a: read-only", false),
    ] {
        let machine = kairos();
        machine.write(OTHER, &config("commands: [theirs]"));
        machine.write("oem/90_gap.yaml", between);
        change(&machine, &config("commands: [ours]"));
        let [first, second] =
            order.map(|file| format!("INF Processing stage step '/{file}.0'. ( commands: 1 )"));
        let error = format!("ERR Error on file  on stage : 1 error occurred:\n\t* {cause}");
        let log = format!("INF Running stage: rootfs\n\n{first}\n{second}\n{error}\n");
        let (_, result) = roll_out_with(&machine, || machine.write(EARLY_LOG, &log));
        assert_eq!(result.is_ok(), is_confirmed, "{log}");
    }
}

/// A timer runs the stage `reconcile` every hour, also while a pause holds the reboot back.
#[test]
#[ignore = "needs rsync, so `cargo xtask test model` runs it"]
fn file_written_before_reboot_is_restored() {
    let machine = kairos();
    let file = format!("{{path: /{TEMPLATE}, content: new}}");
    change(
        &machine,
        &format!("stages: {{reconcile: [{{files: [{file}]}}]}}"),
    );
    machine.write("event", &format!("echo new > $HOST_DIR/{TEMPLATE}\n"));
    machine.write("api", "0 claimed\n9600 joined\n");
    machine.watch();
    assert_has_ended(&machine);
    assert_eq!(machine.read(TEMPLATE), "original");
}

#[test]
#[ignore = "needs rsync, so `cargo xtask test model` runs it"]
fn restore_names_failing_service_and_command_for_log() {
    for (properties, is_named) in [
        ("NRestarts=12\nActiveState=activating\n", true),
        ("NRestarts=0\nActiveState=failed\n", true),
        ("NRestarts=1\nActiveState=activating\n", false),
        ("NRestarts=12\nActiveState=active\n", false),
    ] {
        let machine = kairos();
        let unit = format!("Id=k3s-agent.service\n{properties}");
        machine.write("units/k3s-agent", &unit);
        machine.write(
            "units/k3s",
            "Id=k3s.service\nNRestarts=0\nActiveState=inactive\n",
        );
        change(
            &machine,
            &with_header("stages: {initramfs: [{commands: [echo broken > etc/rancher/x]}]}"),
        );
        let message = roll_out(&machine).1.unwrap_err();
        let command = format!(
            "`kubectl kairos run -n default -l kubernetes.io/hostname=node-1 -- cat \
             /host/{KEPT}/journal`"
        );
        assert!(message.contains(&command), "{message}");
        assert!(message.contains("has not joined its cluster"), "{message}");
        assert_eq!(message.contains("k3s-agent"), is_named, "{message}");
    }
}

#[test]
#[ignore = "needs rsync, so `cargo xtask test model` runs it"]
fn removed_file_needs_two_boots_and_other_changes_one() {
    for (path, boots) in [(OTHER, 2), (SETTING, 1)] {
        let machine = kairos();
        machine.write(OTHER, &with_header("runcmd: ['false']"));
        assert_eq!(machine.step("arm", OWNER), Ok(()));
        fs::remove_file(machine.path(path)).unwrap();
        assert_eq!(roll_out(&machine), (boots, Ok(())));
    }
}

#[test]
#[ignore = "needs rsync, so `cargo xtask test model` runs it"]
fn confirmation_waits_for_late_stages_of_second_boot() {
    let machine = kairos();
    change(&machine, &with_header("runcmd: ['true']"));
    boot(&machine);
    assert!(machine.rebooted_at() > Some(LATE));
    assert!(machine.step("confirm", OWNER).is_err());
    // The power fails before the late stages.
    set_unit(&machine, "network", "Job=7\n");
    machine.write("event", "kill -9 0\n");
    machine.start("active");
    assert!(machine.step("confirm", OWNER).is_err());
    assert_eq!(roll_out(&machine), (1, Ok(())));
}

#[test]
#[ignore = "needs rsync, so `cargo xtask test model` runs it"]
fn removing_hook_allows_confirmation() {
    let machine = kairos();
    change(&machine, &with_header("runcmd: ['false']"));
    fs::remove_file(machine.path(CONFIG)).unwrap();
    assert_eq!(machine.step("confirm", OWNER), Ok(()));
}

#[test]
#[ignore = "needs rsync, so `cargo xtask test model` runs it"]
fn further_pod_starts_both_boots_again() {
    let machine = kairos();
    change(&machine, &with_header("runcmd: ['true']"));
    boot(&machine);
    boot(&machine);
    change(&machine, &with_header("runcmd: ['false']"));
    assert_is_undone(&machine, 2, "has failed");
}

#[test]
#[ignore = "needs rsync, so `cargo xtask test model` runs it"]
fn planned_boot_counts_neither_as_crash_nor_for_timer() {
    let count = "oem/.rollback-watchdog/configuration/timed-boots";
    let machine = kairos();
    change(&machine, &with_header("runcmd: ['true']"));
    machine.write(count, "1\n");
    boot(&machine);
    assert_eq!(machine.read(count), "");
    machine.write("event", "kill -9 0\n");
    let has_change = [(); 3].map(|()| {
        machine.start("active");
        machine.path(FILE).exists()
    });
    assert_eq!(has_change, [true, true, false]);
}

#[test]
#[ignore = "needs rsync, so `cargo xtask test model` runs it"]
fn node_restores_instead_of_booting_again_without_claim() {
    let cancelled = |machine: &Machine| drop(machine.step("cancel", OWNER));
    for (api, is_cancelled) in [("0 claimed, 600 joined", false), ("0 claimed", true)] {
        let machine = kairos();
        let config = format!("write_files: [{{path: /{TEMPLATE}, content: new}}]");
        change(&machine, &with_header(&config));
        boot_with(&machine, api, || {
            if is_cancelled {
                cancelled(&machine);
            }
        });
        assert_eq!(machine.rebooted_at(), None, "{api}");
        assert_eq!(machine.read(TEMPLATE), "original");
        assert_has_ended(&machine);
    }
}

#[test]
#[ignore = "needs rsync, so `cargo xtask test model` runs it"]
fn only_old_hang_of_other_file_is_excused() {
    let hangs = with_header("runcmd: [hang]");
    let good = with_header("write_files: [{path: /opt/x, content: z}]");
    let slow = format!(
        "Job=\nExecMainExitTimestampMonotonic={}000000\n",
        LIMIT + STEP
    );
    let quick = "Job=\nExecMainExitTimestampMonotonic=90000000\n";
    for (before, other, new, is_confirmed) in [
        ("Job=7\n", &hangs, &good, true),
        (&*slow, &hangs, &good, true),
        (quick, &hangs, &good, false),
        ("Job=7\n", &good, &hangs, false),
    ] {
        let machine = kairos();
        machine.write(OTHER, other);
        set_unit(&machine, "boot", before);
        change(&machine, new);
        if is_confirmed {
            assert_eq!(roll_out(&machine), (2, Ok(())), "{before}");
        } else {
            assert_is_undone(&machine, 1, "has not finished the stages of its boot");
        }
    }
}

/// Since v4.3.0, systemd kills the stage `fs` after 90 seconds, and the boot continues. yip logs no
/// error for that.
#[test]
#[ignore = "needs rsync, so `cargo xtask test model` runs it"]
fn step_of_killed_stage_is_undone() {
    let config = |step: &str| with_header(&format!("stages: {{fs: [{{{step}}}]}}"));
    let [hangs, ends] = ["hang", "'true'"].map(|command| config(&format!("commands: [{command}]")));
    let skipped = config("if: 'false', commands: [hang]");
    let then_hangs = with_header("stages: {fs: [{name: a}, {name: b, commands: [hang]}]}");
    let other_stage = with_header("runcmd: ['true']");
    let unnamed = "An unnamed step in the stage fs of /oem/91_new.yaml has not finished";
    for (result, other, new, cause) in [
        ("timeout", &ends, &hangs, Some(unnamed)),
        ("oom-kill", &ends, &hangs, Some(unnamed)),
        ("timeout", &ends, &then_hangs, Some("The step \"b\"")),
        // The step of the change never starts.
        ("timeout", &hangs, &ends, Some(unnamed)),
        ("timeout", &hangs, &skipped, None),
        ("timeout", &hangs, &other_stage, None),
        ("success", &ends, &ends, None),
    ] {
        let machine = kairos();
        machine.write(OTHER, other);
        change(&machine, new);
        let (_, outcome) = roll_out_with(&machine, || {
            let log = run_stage(&machine, "fs");
            machine.write("journal/cos-setup-fs.service", &log);
            set_unit(&machine, "fs", &format!("Result={result}\n"));
        });
        match cause {
            Some(cause) => assert!(outcome.unwrap_err().contains(cause), "{new}"),
            None => assert_eq!(outcome, Ok(()), "{new}"),
        }
    }
}

/// The step of another file hangs after that of the change, or the journal has lost the log.
#[test]
#[ignore = "needs rsync, so `cargo xtask test model` runs it"]
fn killed_stage_alone_is_no_evidence() {
    let started = |file| format!("INF Processing stage step '/{file}.0'. ( commands: 1 )\n");
    let [ours, theirs] = [FILE, "oem/99_later.yaml"].map(started);
    for log in [&format!("INF Running stage: fs\n{ours}{theirs}"), ""] {
        let machine = kairos();
        change(&machine, &with_header("stages: {fs: [{commands: [date]}]}"));
        machine.write("journal/cos-setup-fs.service", log);
        set_unit(&machine, "fs", "Result=timeout\n");
        assert_eq!(roll_out(&machine), (2, Ok(())), "{log}");
    }
}

/// Since v4.4.0, each boot takes the name from this file, to which Kairos copies a new one.
#[test]
#[ignore = "needs rsync, so `cargo xtask test model` runs it"]
fn persistent_host_name_is_restored() {
    let name = "usr/local/etc/hostname";
    let machine = kairos();
    machine.write(name, "node-1\n");
    let config = format!("runcmd: [echo broken > {name}]");
    change(&machine, &with_header(&config));
    assert_is_undone(&machine, 2, "has not joined its cluster");
    assert_eq!(machine.read(name), "node-1\n");
    assert!(is_joined(&machine));
}

#[test]
fn check_waits_only_for_stages_of_recent_boot() {
    for (stage, uptime, seconds) in [
        ("network", 90, 300),
        ("reconcile", 90, 0),
        ("boot", 9000, 0),
    ] {
        let machine = kairos();
        machine.write("etc/kairos-release", "KAIROS_VERSION=v1\n");
        machine.write("usr/bin/sh", "");
        machine.write("proc/uptime", &format!("{uptime}.00 0.00\n"));
        let command = format!("/usr/bin/kairos-agent\0run-stage\0{stage}\0");
        machine.write("proc/412/cmdline", &command);
        assert_eq!(machine.step("check", OWNER), Ok(()));
        assert_eq!(machine.read("waited").lines().count() * 5, seconds);
    }
}

#[test]
fn check_can_leave_other_systems_to_preflight() {
    assert_eq!(kairos().step("check --only-kairos", OWNER), Ok(()));
}

#[test]
#[ignore = "needs rsync, so `cargo xtask test model` runs it"]
fn extension_link_is_restored_but_no_image() {
    let directory = "var/lib/kairos/extensions";
    let machine = kairos();
    let enable = |image: &str| {
        let links = machine.path(directory).join("active");
        fs::remove_dir_all(&links).ok();
        fs::create_dir_all(&links).unwrap();
        symlink(format!("../{image}"), links.join(image)).unwrap();
    };
    machine.write(&format!("{directory}/v1.raw"), "good");
    enable("v1.raw");
    assert_eq!(machine.step("arm", OWNER), Ok(()));
    assert!(
        !machine
            .path(&format!("{KEPT}/saved/{directory}/v1.raw"))
            .exists()
    );
    machine.write(&format!("{directory}/v2.raw"), "broken");
    enable("v2.raw");
    assert_is_undone(&machine, 1, "has not joined its cluster");
    assert!(is_joined(&machine));
    assert_eq!(machine.read(&format!("{directory}/active/v1.raw")), "good");
    assert_eq!(machine.read(&format!("{directory}/v2.raw")), "broken");
}

/// The command of a NodeConfig removes what the old version has declared.
#[test]
#[ignore = "needs rsync, so `cargo xtask test model` runs it"]
fn declared_files_and_keys_are_restored() {
    let removed = [
        "opt/dropped",
        "home/bo/.ssh/authorized_keys",
        "usr/local/.kairos/node-configs/original",
    ];
    let machine = kairos();
    let old = "stages: {reconcile: [{files: [{path: /opt/dropped, content: old}]}]}";
    machine.write(OTHER, old);
    for path in removed {
        machine.write(path, "old");
    }
    let early = "stages: {initramfs.before: [{files: [{path: /opt/new, content: x}]}]}";
    change(
        &machine,
        &with_header(&format!("runcmd: ['false']\n{early}")),
    );
    fs::remove_file(machine.path(OTHER)).unwrap();
    for path in removed {
        fs::remove_file(machine.path(path)).unwrap();
    }
    // systemd stops the watchdog, and in the next boot the step runs before the hook.
    machine.write("api", "0 claimed\n");
    machine.write("terminated", "");
    machine.watch();
    machine.write("opt/new", "x");
    machine.write("opt/data", "later");
    assert_is_undone(&machine, 2, "has failed");
    assert_eq!(removed.map(|path| machine.read(path)), ["old"; 3]);
    assert!(!machine.path("opt/new").exists());
    assert_eq!(machine.read("opt/data"), "later");
}
