//! Compares the watchdog with the script that it replaces, on generated stories of several boots.
//! Run it with `STORIES=0..200 cargo test --test watchdog comparison -- --nocapture`.

use std::fmt::Write as _;

use fastrand::Rng;

use crate::configuration::changed;
use crate::machine::{ASSESSMENT, CONFIG, Machine, OWNER, SECOND_CONFIG};
use crate::{LIMIT, upgraded};

fn timeline(random: &mut Rng, start: u32, pending: &str) -> String {
    let states = [
        "silent", "broken", "absent", "starting", pending, pending, "joined",
    ];
    let pace = [300, 900, 3000][random.usize(..3)];
    let mut lines = String::new();
    let mut from = 0;
    for _ in 0..random.usize(1..7) {
        writeln!(lines, "{from} {}", states[random.usize(..states.len())]).unwrap();
        from = from.max(start) + random.u32(100..pace);
    }
    lines
}

fn events(random: &mut Rng, start: u32, is_image: bool) -> String {
    let state = "$HOST_DIR/run/initramfs/cos-state";
    let marker = "$HOST_DIR/usr/local/.kairos/configuration/marker";
    let mut events = vec![
        "kill -9 0".to_owned(),
        "kill -9 0".to_owned(),
        ": > $HOST_DIR/terminated".to_owned(),
        ": > $HOST_DIR/terminated".to_owned(),
        format!("/bin/rm -f $HOST_DIR/{CONFIG}"),
        "echo > $HOST_DIR/proc/net/arp".to_owned(),
        "cat $HOST_DIR/arp > $HOST_DIR/proc/net/arp".to_owned(),
    ];
    if is_image {
        events.push(": > $HOST_DIR/run/rollback-watchdog/rollback".to_owned());
        events.push(format!(
            "echo '/dev/vda3 /run/initramfs/cos-state ext4 rw,a 0 0' > $HOST_DIR/proc/mounts; \
             : > {state}/cOS/transition.img"
        ));
        events.push(format!(
            "tr n x < {state}/cOS/active.img > $HOST_DIR/x; mv $HOST_DIR/x {state}/cOS/active.img"
        ));
    } else {
        events.push(format!(
            "[ ! -e {marker}/armed ] || mv {marker}/armed {marker}/confirmed"
        ));
    }
    let mut script = format!("[ $now -lt {} ] || kill -9 0\n", start + 6000);
    for _ in 0..random.usize(..3) {
        let horizon = [400, 2400][random.usize(..2)];
        let at = start + random.u32(0..horizon);
        let event = &events[random.usize(..events.len())];
        writeln!(
            script,
            "if [ $now -ge {at} ] && [ $now -lt {} ]; then {event}; fi",
            at + 120
        )
        .unwrap();
    }
    script
}

/// Returns what each boot of the story has printed and left behind.
fn story(seed: u64, is_script: bool) -> Vec<String> {
    let mut random = Rng::with_seed(seed);
    let is_image = random.u8(..3) > 0;
    let machine: Machine = if is_image {
        upgraded("0 joined")
    } else {
        changed("0 claimed")
    };
    machine.is_faulty.set(true);
    if is_script {
        machine.write("script", "");
        if is_image {
            machine.arm(LIMIT);
        } else {
            machine.write("api", "0 claimed\n");
            machine.arm_script_for_configuration();
        }
    }
    machine.write("arp", &machine.read("proc/net/arp"));
    let pending = if is_image { "unverified" } else { "claimed" };
    let mut boots = Vec::new();
    for boot in 0..4 {
        let is_boot_of_command = !is_image && boot == 0;
        let start = if is_boot_of_command { 9000 } else { 60 };
        machine.write("api", &timeline(&mut random, start, pending));
        machine.write("event", &events(&mut random, start, is_image));
        machine.write("rebooted", "");
        let (system, output) = if is_boot_of_command {
            (None, machine.watch())
        } else {
            let (system, output) = machine.boot();
            (Some(system), output)
        };
        // The two messages for a watchdog without a task now depend on the cause.
        let output: Vec<&str> = output
            .lines()
            .map(|line| {
                if line.contains("armed for") || line.contains("was stopped") {
                    "obsolete"
                } else {
                    line
                }
            })
            .collect();
        let hooks = [CONFIG, SECOND_CONFIG].map(|hook| machine.path(hook).exists());
        let mut assessment: Vec<String> = machine
            .read(ASSESSMENT)
            .lines()
            .map(str::to_owned)
            .collect();
        assessment.sort();
        let files = [
            "oem/91_added.yaml",
            "oem/grubenv",
            "usr/local/.state/etc-rancher.bind/k3s/config.yaml",
            "usr/local/.kairos/rollback-watchdog/boots",
            "usr/local/.kairos/rollback-watchdog/verification",
            "usr/local/.kairos/configuration/saved/oem/grubenv",
            "usr/local/.kairos/configuration/problem",
        ]
        .map(|path| machine.read(path));
        let marker = ["armed", "confirmed", "restoring", "restored"].map(|name| {
            machine.read(&format!("usr/local/.kairos/configuration/marker/{name}")) == OWNER
        });
        let saved = machine
            .path("usr/local/.kairos/configuration/saved")
            .exists();
        boots.push(format!(
            "{system:?} {:?} {hooks:?} {assessment:?} {files:?} {marker:?} {saved} {output:?}",
            machine.rebooted_at()
        ));
    }
    boots
}

#[test]
fn agrees_with_script() {
    let stories = std::env::var("STORIES").unwrap_or("0..3".to_owned());
    let (from, to) = stories.split_once("..").unwrap();
    let mut differences = 0;
    let mut fallbacks = 0;
    for seed in from.parse().unwrap()..to.parse().unwrap() {
        let [script, port] = [true, false].map(|is_script| story(seed, is_script));
        fallbacks += usize::from(port.iter().any(|boot| boot.contains(" now\"")));
        if let Some(boot) = (0..4).find(|boot| script[*boot] != port[*boot]) {
            println!(
                "seed {seed}, boot {boot}:\n  script {}\n  port   {}",
                script[boot], port[boot]
            );
            differences += 1;
        }
    }
    println!("{differences} differences, {fallbacks} stories with a fallback");
    assert!(differences == 0 || stories != "0..3");
}
