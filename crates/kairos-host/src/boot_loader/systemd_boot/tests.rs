//! Stops upgrades and rollbacks after each of their changes, and checks what would boot.

use std::fs;

use tempfile::TempDir;

use super::*;
use crate::testing::root;

const ONE_SHOT: &str = "LoaderEntryOneShot";
const DEFAULT: &str = "LoaderEntryDefault";

/// A host. Each UKI contains the name of its system.
struct Host {
    directory: TempDir,
    root: HostRoot,
}

impl Host {
    /// Creates entries from words such as `active+3=v1`, as the Kairos installer writes them, and
    /// an image with the system `new`. `default=ID` is a line of loader.conf, a word that starts
    /// with `Loader` is a variable, and `unsorted` omits the sort keys of later entries.
    fn new(words: &str) -> Self {
        let (directory, root) = root(&[
            ("efi/EFI/BOOT/BOOTX64.EFI", "old loader"),
            ("efi/loader/loader.conf", "timeout 5\n"),
            ("image/EFI/BOOT/BOOTX64.EFI", "new loader"),
            ("image/EFI/kairos/norole.efi", "new"),
            (
                "image/loader/entries/norole.conf",
                "title Edge\nsort-key norole-0\nuki /EFI/kairos/norole.efi\nprofile 0\n",
            ),
        ]);
        let host = Self { directory, root };
        let mut is_sorted = true;
        for word in words
            .split(' ')
            .chain(["recovery+3=v0", "statereset+3=reset"])
        {
            match word.split_once('=') {
                None => is_sorted = false,
                Some(("default", id)) => {
                    host.write(
                        "efi/loader/loader.conf",
                        &format!("timeout 5\ndefault {id}\n"),
                    );
                }
                Some((name, id)) if name.starts_with("Loader") => {
                    let text: String = id.chars().flat_map(|character| [character, '\0']).collect();
                    let path = format!("{VARIABLES}/{name}-4a67b082-0a4c-41cf-b6c7-440b29bb8c4f");
                    host.write(&path, &format!("\x07\0\0\0{text}\0\0"));
                }
                Some((name, system)) => host.add_entry(name, system, is_sorted),
            }
        }
        host
    }

    fn add_entry(&self, name: &str, system: &str, is_sorted: bool) {
        let id = name.split('+').next().unwrap();
        let slots = ["active", "passive", "recovery", "statereset"];
        let rank = slots.iter().position(|slot| id.starts_with(slot)).unwrap() + 1;
        let key = if is_sorted {
            format!("sort-key 000{rank}\n")
        } else {
            String::new()
        };
        let text = format!("efi /EFI/kairos/{id}.efi\n{key}title Kairos\n");
        self.write(&format!("efi/loader/entries/{name}.conf"), &text);
        self.write(&format!("efi/EFI/kairos/{id}.efi"), system);
    }

    fn write(&self, path: &str, text: &str) {
        let path = self.directory.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    fn read(&self, path: &str) -> String {
        fs::read_to_string(self.directory.path().join(path)).unwrap()
    }

    fn layout(&self) -> Layout {
        SystemdBoot::new(&self.root).layout().unwrap()
    }

    fn new_system(&self, loader_version: u16) -> NewSystem {
        let files = Layout::read(&self.directory.path().join("image")).unwrap();
        NewSystem {
            loader: files.loader(),
            loader_version,
            files,
        }
    }

    /// Plans an upgrade of a host that runs the system `good`.
    fn upgrade(&self) -> Vec<Change> {
        let layout = self.layout();
        let running = [Slot::Active, Slot::Passive].into_iter().find(|slot| {
            let uki = layout.main_uki(slot.as_ref());
            uki.is_some_and(|uki| fs::read(&uki.path).unwrap() == b"good")
        });
        plan::upgrade(&layout, running.unwrap(), &self.new_system(259))
    }

    /// Returns the system that boots next.
    fn boots(&self) -> String {
        let layout = self.layout();
        self.read(&format!(
            "efi/EFI/kairos/{}",
            layout.next_entry().unwrap().uki
        ))
    }

    /// Returns the names of the entries.
    fn entries(&self) -> String {
        self.layout()
            .entries
            .into_iter()
            .map(|entry| entry.file_name)
            .collect::<Vec<_>>()
            .join(" ")
            .replace(".conf", "")
    }

    /// Lets the next entry use up its tries, as systemd-boot does if its system does not boot.
    fn fail_to_boot(&self) {
        let layout = self.layout();
        let entry = layout.next_entry().unwrap();
        assert_eq!(entry.tries_left, Some(3));
        let entries = self.directory.path().join("efi/loader/entries");
        let failed = entries.join(format!("{}+0-3.conf", entry.id));
        fs::rename(entries.join(&entry.file_name), failed).unwrap();
    }
}

fn apply(changes: &[Change]) {
    for change in changes {
        change.apply().unwrap();
    }
}

#[test]
fn next_boot_follows_systemd_boot_precedence() {
    for (words, expected) in [
        ("active=a passive+3=p", "a"),
        ("active+1-2=a passive=p", "a"),
        ("active+0-3=a passive=p", "p"),
        ("active+0-3=a passive+0-3=p", "v0"),
        ("active+0-3=a passive=p default=active.conf", "a"),
        ("active=a passive=p default=pass*", "p"),
        ("active=a passive=p default=missing.conf", "a"),
        (
            "active=a passive=p default=active.conf LoaderEntryDefault=passive.conf",
            "p",
        ),
        (
            "active=a passive+3=p LoaderEntryOneShot=passive+3.conf LoaderEntryDefault=active",
            "p",
        ),
        (
            "active=a passive=p default=@saved LoaderEntryLastBooted=passive.conf",
            "p",
        ),
        ("unsorted active=a passive=p", "reset"),
    ] {
        assert_eq!(Host::new(words).boots(), expected, "{words}");
    }
}

#[test]
fn interrupted_upgrade_keeps_running_system() {
    let rolled_back = format!("active+0-3=good passive=old {ONE_SHOT}=passive.conf");
    let pinned = format!("active=good passive=old {DEFAULT}=active.conf");
    for words in [
        "active=good passive+3=old",
        // Just installed, and just upgraded.
        "active+3=good passive+3=good",
        "active+2-1=good passive=old",
        // After a fallback, and after an earlier Job in the same boot.
        "active+0-3=broken passive=good",
        "active+0-3=broken passive+2-1=good",
        "active+3=other passive=good",
        // The passive system is what kairos-agent leaves when it upgrades after a fallback.
        "active=good passive+0-3=broken",
        "active=good active_debug+3=good passive=old passive_debug=old",
        "unsorted active=good passive=old default=active.conf",
        &rolled_back,
        &pinned,
    ] {
        for count in 0..=Host::new(words).upgrade().len() {
            let host = Host::new(words);
            let before = host.boots();
            apply(&host.upgrade()[..count]);
            let next = host.boots();
            let context = format!("{words}, after {count} changes: {}", host.entries());
            assert!(
                [&before, "good", "new"].contains(&&*next),
                "{next}: {context}"
            );

            apply(&host.upgrade());
            assert_eq!(host.boots(), "new", "{context}");
            host.fail_to_boot();
            assert_eq!(host.boots(), "good", "{context}");
            assert_eq!(
                host.layout().next_entry().unwrap().tries_left,
                None,
                "{context}"
            );
        }
    }
}

#[test]
fn upgrade_writes_counted_entries_and_keeps_recovery() {
    for (version, key) in [(257, "efi"), (258, "uki")] {
        let host = Host::new("active=good passive+3=old passive_debug=old default=active.conf");
        host.write("image/EFI/kairos/norole_reset.efi", "new reset");
        let reset = "title Reset\nefi /EFI/kairos/norole_reset.efi\n";
        host.write("image/loader/entries/norole_reset.conf", reset);
        apply(&plan::upgrade(
            &host.layout(),
            Slot::Active,
            &host.new_system(version),
        ));
        let entries = "active+3 active_reset+3 passive recovery+3 statereset+3";
        assert_eq!(host.entries(), entries);
        assert_eq!(
            host.read("efi/loader/entries/active+3.conf"),
            format!("title Edge\nsort-key 0001\n{key} /EFI/kairos/active.efi\nprofile 0\n")
        );
        assert_eq!(
            host.read("efi/loader/entries/passive.conf"),
            "title Kairos (fallback)\nsort-key 0002\nefi /EFI/kairos/passive.efi\n"
        );
        assert_eq!(host.read("efi/loader/loader.conf"), "timeout 5\n");
        assert_eq!(host.read("efi/EFI/BOOT/BOOTX64.EFI"), "new loader");
        assert_eq!(host.layout().ukis("").count(), 5);
        host.fail_to_boot();
        assert_eq!(host.boots(), "good");
    }
}

#[test]
fn interrupted_rollback_never_resets_host() {
    let selected = format!("active+3=new passive+3=good {ONE_SHOT}=active.conf {DEFAULT}=active*");
    for words in [
        "active=new passive+3=good",
        "active=new active_debug+3=new passive+1-2=good",
        "unsorted active=new passive=good default=active.conf",
        &selected,
    ] {
        for count in 0..=plan::fall_back(&Host::new(words).layout()).len() {
            let host = Host::new(words);
            apply(&plan::fall_back(&host.layout())[..count]);
            let context = format!("{words}, after {count} changes: {}", host.entries());
            assert!(["new", "good"].contains(&&*host.boots()), "{context}");

            apply(&plan::fall_back(&host.layout()));
            assert_eq!(host.boots(), "good", "{context}");
            assert_eq!(
                host.layout().next_entry().unwrap().tries_left,
                None,
                "{context}"
            );
            assert!(SystemdBoot::new(&host.root).has_fallen_back().unwrap());
        }
    }
}

#[test]
fn required_space_counts_only_growth() {
    let mib = |count: usize| "x".repeat(count << 20);
    for (active, passive, new, running, expected) in [
        (5, 5, 5, Slot::Active, 4),
        (5, 5, 7, Slot::Active, 6),
        (5, 1, 1, Slot::Active, 8),
        (1, 5, 3, Slot::Passive, 6),
        (9, 5, 3, Slot::Passive, 0),
    ] {
        let host = Host::new(&format!("active={} passive={}", mib(active), mib(passive)));
        host.write("image/EFI/kairos/norole.efi", &mib(new));
        let needed = required_space(&host.layout(), running, &host.new_system(0).files);
        assert_eq!(needed, expected << 20, "{active} {passive} {new}");
    }
}

#[test]
fn failed_copy_keeps_old_file() {
    let host = Host::new("active=good");
    let path = |name: &str| host.directory.path().join(name);
    // A directory can be opened, but not read.
    let (from, to) = (path("image"), path("efi/EFI/kairos/active.efi"));
    assert!(Change::Copy { from, to }.apply().is_err());
    assert_eq!(host.boots(), "good");
    assert_eq!(host.layout().ukis("").count(), 3);
}
