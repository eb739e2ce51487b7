//! The watchdog after a power failure during an upgrade, whose plan names only the running image.
//! `tests/upgrade` checks that an upgrade leaves such a plan.

use crate::faults::assert_has_fallen_back;
use crate::machine::{CONFIG, Machine, SECOND_CONFIG};
use crate::{leaves_alone, upgraded};

/// Returns a machine that ran the image `f` when the upgrade started.
fn interrupted(api: &str) -> Machine {
    let machine = upgraded(api);
    for path in [CONFIG, SECOND_CONFIG] {
        let hook = machine.read(path);
        let (start, rest) = hook.split_once(r#""active":"#).unwrap();
        let (_, end) = rest.split_once(',').unwrap();
        machine.write(path, &format!("{start}{end}"));
    }
    machine
}

#[test]
fn written_image_is_guarded() {
    for api in ["0 absent", "0 unverified"] {
        let machine = interrupted(api);
        let (_, output) = machine.boot();
        assert_has_fallen_back(&machine, &output);
    }
    let machine = interrupted("0 unverified, 300 joined");
    let (_, output) = machine.boot();
    leaves_alone(&machine, &output);
}

/// With Trusted Boot, the running system is in both slots for a moment.
#[test]
fn running_image_is_left_alone() {
    for (active, passive) in [('f', 'o'), ('f', 'f'), ('h', 'n')] {
        let machine = interrupted("0 absent");
        machine.write_images(active, passive);
        let (_, output) = machine.boot();
        leaves_alone(&machine, &output);
    }
}

/// Unlike in a finished plan, nothing says that this image is not the one that ran before.
#[test]
fn unreadable_image_is_left_alone() {
    let machine = interrupted("0 absent");
    for slot in ["active", "passive"] {
        machine.write(&format!("run/initramfs/cos-state/cOS/{slot}.img"), "");
    }
    let (_, output) = machine.boot();
    leaves_alone(&machine, &output);
}
