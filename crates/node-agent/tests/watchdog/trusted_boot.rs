//! The watchdog on a node with Trusted Boot, with signed files and a simulated systemd-boot.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use crate::machine::{CONFIG, Machine};
use crate::{LIMIT, STEP};

const ENTRIES: &str = "efi/loader/entries";
const PASSIVE: &str = "efi/EFI/kairos/passive.efi";
const FALLEN_BACK: &str = "active+0-3 passive recovery+3 statereset+3";
const CRASH: &str = "[ $now -lt 180 ] || kill -9 0\n";

fn put(machine: &Machine, path: &str, name: &str) {
    let data = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/trusted-boot");
    machine.write(path, "");
    fs::copy(data.join(format!("{name}.efi")), machine.path(path)).unwrap();
}

/// Returns a node as an upgrade from v1 to v2 leaves it.
fn upgraded(api: &str) -> Machine {
    let machine = Machine::upgraded(LIMIT, api);
    let slots = [
        ("active", "+3", "v2"),
        ("passive", "", "v1"),
        ("recovery", "+3", "v1"),
        ("statereset", "+3", "v1"),
    ];
    for (key, (slot, counter, version)) in (1..).zip(slots) {
        put(&machine, &format!("efi/EFI/kairos/{slot}.efi"), version);
        let entry = format!("sort-key 000{key}\nefi /EFI/kairos/{slot}.efi\n");
        machine.write(&format!("{ENTRIES}/{slot}{counter}.conf"), &entry);
    }
    fs::remove_dir_all(machine.path("run/initramfs")).unwrap();
    machine.arm(LIMIT);
    machine.write("api", &format!("{}\n", api.replace(", ", "\n")));
    machine
}

fn entries(machine: &Machine) -> String {
    let mut names: Vec<String> = fs::read_dir(machine.path(ENTRIES))
        .unwrap()
        .map(|file| file.unwrap().file_name().into_string().unwrap())
        .filter_map(|name| Some(name.strip_suffix(".conf")?.to_owned()))
        .collect();
    names.sort();
    names.join(" ")
}

fn rename_entry(machine: &Machine, from: &str, to: &str) {
    let [from, to] = [from, to].map(|name| machine.path(&format!("{ENTRIES}/{name}.conf")));
    fs::rename(from, to).unwrap();
}

/// Boots the first entry that has tries left, as a boot that systemd goes on to mark as good.
/// Returns its slot, and the output of the watchdog.
fn boot(machine: &Machine) -> (String, String) {
    let entries = entries(machine);
    let entry = entries.split(' ').find(|name| !name.contains("+0"));
    let entry = entry.unwrap();
    let slot = entry.split('+').next().unwrap();
    rename_entry(machine, entry, slot);
    let version = if slot == "active" { "v2" } else { "v1" };
    let policy = format!("policy of {version}\0");
    machine.write("run/systemd/tpm2-pcr-signature.json", &policy);
    (slot.to_owned(), machine.start(slot))
}

#[test]
fn node_falls_back_unless_it_joins_and_is_verified() {
    for (api, due) in [("0 absent", LIMIT), ("0 unverified", 60 + LIMIT)] {
        let machine = upgraded(api);
        let (_, output) = boot(&machine);
        let at = machine.rebooted_at().unwrap();
        assert!((due..=due + STEP).contains(&at), "{api}: {at}, {output}");
        assert_eq!(entries(&machine), FALLEN_BACK);
        assert_eq!(boot(&machine), ("passive".to_owned(), String::new()));
    }
}

#[test]
fn verified_node_keeps_image_after_one_crash() {
    let machine = upgraded("0 joined");
    machine.write("event", CRASH);
    boot(&machine);
    machine.write("event", "");
    let (_, output) = boot(&machine);
    assert_eq!(machine.rebooted_at(), None, "{output}");
    assert_eq!(machine.read(CONFIG), "");
    assert_eq!(entries(&machine), "active passive recovery+3 statereset+3");
}

#[test]
fn third_boot_falls_back_at_once() {
    for api in ["0 absent", "0 joined"] {
        let machine = upgraded(api);
        machine.write("event", CRASH);
        let slots = [(); 4].map(|()| boot(&machine).0);
        assert_eq!(slots, ["active", "active", "active", "passive"]);
        assert_eq!(machine.rebooted_at(), Some(60));
    }
}

/// On the last try, systemd-boot has given the entry the same name as a fallback does.
#[test]
fn bless_boot_does_not_undo_fallback() {
    let machine = upgraded("0 absent");
    rename_entry(&machine, "active+3", "active+0-3");
    machine.write("run/systemd/tpm2-pcr-signature.json", "policy of v2\0");
    let bless = format!("mv $HOST_DIR/{ENTRIES}/active+0-3.conf $HOST_DIR/{ENTRIES}/active.conf");
    machine.break_command(
        "systemctl",
        &format!(
            "[ \"$*\" != 'stop systemd-bless-boot.service' ] || : > $HOST_DIR/stopped
            [ -e $HOST_DIR/stopped ] || {bless}"
        ),
    );
    machine.start("active");
    assert!(machine.rebooted_at().is_some());
    assert_eq!(entries(&machine), FALLEN_BACK);
}

#[test]
fn defective_previous_image_is_never_selected() {
    type Damage = fn(&Machine);
    let defects: [(&str, Damage); 4] = [
        ("it is missing", |machine| {
            fs::remove_file(machine.path(PASSIVE)).unwrap();
        }),
        ("it has failed before", |machine| {
            rename_entry(machine, "passive", "passive+0-3");
        }),
        ("it has no PCR policy signed with the key", |machine| {
            put(machine, PASSIVE, "v2-other-pcr-key");
            machine.arm(LIMIT);
        }),
        ("it is not an EFI binary", |machine| {
            machine.write(PASSIVE, "damaged");
            machine.arm(LIMIT);
        }),
    ];
    for (cause, damage) in defects {
        let machine = upgraded("0 absent");
        damage(&machine);
        machine.write("api", "0 absent\n");
        machine.break_command("mount", ": > $HOST_DIR/mounted");
        let (_, output) = boot(&machine);
        let verdict = format!("but keeps it, because the previous image would not boot: {cause}");
        assert!(output.contains(&verdict), "{output}");
        assert_eq!(machine.rebooted_at(), None);
        assert!(!machine.path("mounted").exists());
        assert_eq!(boot(&machine), ("active".to_owned(), String::new()));
    }
}

#[test]
fn unmounted_or_read_only_partition_only_delays_fallback() {
    let efi = "$HOST_DIR/efi";
    let unmounted =
        format!("case $now in 1500) mv {efi} {efi}.x ;; 2460) mv {efi}.x {efi} ;; esac\n");
    for (event, mount) in [(&*unmounted, ""), ("", "[ $now -gt 2500 ] || exit 32")] {
        let machine = upgraded("0 absent");
        machine.write("event", event);
        machine.break_command("mount", mount);
        let (_, output) = boot(&machine);
        assert_eq!(output.matches("retrying").count(), 1, "{output}");
        assert_eq!(machine.rebooted_at(), Some(2580), "{output}");
        assert_eq!(entries(&machine), FALLEN_BACK);
    }
}

/// kairos-agent remounts the partition, and first copies the new files under the name `norole`.
#[test]
fn fallback_waits_for_upgrade_by_hand() {
    let machine = upgraded("0 absent");
    put(&machine, "efi/EFI/kairos/norole.efi", "v3");
    let mount = |mode| format!("echo '/dev/vda1 /efi vfat {mode},x 0 0' > $HOST_DIR/proc/mounts");
    let event = format!(
        "case $now in 60) {} ;; 2940) {} ;; esac\n",
        mount("rw"),
        mount("ro")
    );
    machine.write("event", &event);
    boot(&machine);
    assert_eq!(machine.rebooted_at(), Some(3060));

    let machine = upgraded("0 absent");
    put(&machine, "new.efi", "v3");
    let install = "mv $HOST_DIR/new.efi $HOST_DIR/efi/EFI/kairos/active.efi";
    machine.write("event", &format!("[ $now != 1500 ] || {install}\n"));
    boot(&machine);
    assert_eq!(machine.rebooted_at(), None);
    assert_eq!(machine.read(CONFIG), "");
}

/// `interrupted_rollback_never_resets_host` of kairos-host cuts the power between the changes of
/// the partition. This does so around them.
#[test]
fn power_cut_ends_in_previous_image() {
    for cut in 1.. {
        let machine = upgraded("0 absent");
        machine.write("step", "900\n");
        machine.write("cut", &format!("{cut}\n"));
        boot(&machine);
        let was_cut = machine.read("cut").trim() == "0";
        fs::remove_file(machine.path("cut")).unwrap();
        boot(&machine);
        assert_eq!(boot(&machine).0, "passive", "{cut}");
        assert_eq!(entries(&machine), FALLEN_BACK, "{cut}");
        assert_eq!(machine.read(CONFIG), "", "{cut}");
        if !was_cut {
            assert!(cut > 6, "{cut}");
            break;
        }
    }
}

/// The watchdog syncs its note of the verification between its observation and its fallback.
#[test]
fn upgrade_that_ends_during_check_stops_fallback() {
    let machine = upgraded("0 absent");
    machine.write("event", CRASH);
    boot(&machine);
    boot(&machine);
    machine.write("api", "0 unverified\n");
    put(&machine, "new.efi", "v3");
    let note = "$HOST_DIR/usr/local/.kairos/rollback-watchdog/verification";
    let install = format!("[ ! -e $HOST_DIR/new.efi ] || mv $HOST_DIR/new.efi $HOST_DIR/{PASSIVE}");
    machine.break_command("sync", &format!("[ ! -e {note} ] || {install}"));
    let (_, output) = boot(&machine);
    assert!(output.contains("changed during the check"), "{output}");
    assert_eq!(machine.rebooted_at(), None);
    assert_eq!(entries(&machine), "active passive recovery+3 statereset+3");
}

#[test]
fn unreadable_previous_image_is_not_defective() {
    let machine = upgraded("0 absent");
    fs::rename(machine.path(PASSIVE), machine.path("good.efi")).unwrap();
    // Not even root can open this file for reading.
    symlink("/proc/sys/vm/drop_caches", machine.path(PASSIVE)).unwrap();
    let repair = format!("[ $now != 2460 ] || mv $HOST_DIR/good.efi $HOST_DIR/{PASSIVE}\n");
    machine.write("event", &repair);
    machine.break_command("mount", "");
    let (_, output) = boot(&machine);
    assert!(output.contains("failed to read the previous"), "{output}");
    assert_eq!(entries(&machine), FALLEN_BACK);
}
