//! Generates the files of a node and an image, copies them as Kairos does, and restores them. The
//! oracle compares the trees before and after, and never reads the list.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink};
use std::process::Command;

use fastrand::Rng;
use rustix::fs::{Timespec, Timestamps, XattrFlags, getxattr, setxattr, utimensat};
use walkdir::WalkDir;
use walkdir::os::unix::MetadataExt as _;

use super::*;

const NAMES: [&[u8]; 5] = [b"a", b"b.d", b"-rf *", b"line\nbreak $(x)", b"\xff\xfe"];
const PERSISTENT: &str = "host/usr/local/.state/etc-systemd.bind";
const SOURCE: &str = "image/etc/systemd";
const MOUNTS: &str = "\
30 1 254:6 /.state/etc-systemd.bind /etc/systemd rw - ext4 /dev/vda6 rw
31 1 254:6 /.state/opt.bind /opt rw - ext4 /dev/vda6 rw
32 1 254:6 /.state/var-lib-rancher.bind /var/lib/rancher rw - ext4 /dev/vda6 rw
33 1 254:6 /.state/etc-systemd.bind /var/lib/kubelet/pods/1/volume-subpaths/0 rw - ext4 /dev/vda6 rw
";

/// A file or a symlink, with all that a restore has to keep.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Leaf {
    is_symlink: bool,
    content: Vec<u8>,
    mode: u32,
    modified: i64,
    attribute: Option<u8>,
}

type Tree = BTreeMap<PathBuf, Leaf>;

fn read_tree(root: &Path) -> Tree {
    WalkDir::new(root)
        .into_iter()
        .flatten()
        .filter(|entry| !entry.file_type().is_dir())
        .map(|entry| {
            let (path, metadata) = (entry.path(), entry.metadata().unwrap());
            let is_symlink = metadata.is_symlink();
            let mut value = [0];
            let has_attribute = !is_symlink && getxattr(path, "user.test", &mut value).is_ok();
            let content = if is_symlink {
                fs::read_link(path).unwrap().into_os_string().into_vec()
            } else {
                fs::read(path).unwrap()
            };
            let leaf = Leaf {
                is_symlink,
                content,
                mode: metadata.mode(),
                modified: metadata.mtime(),
                attribute: has_attribute.then_some(value[0]),
            };
            (path.strip_prefix(root).unwrap().to_owned(), leaf)
        })
        .collect()
}

/// Replaces whatever is at `path`, without writing into it.
fn write_leaf(path: &Path, leaf: &Leaf) {
    fs::remove_file(path).ok();
    if leaf.is_symlink {
        symlink(OsStr::from_bytes(&leaf.content), path).unwrap();
    } else {
        fs::write(path, &leaf.content).unwrap();
        fs::set_permissions(path, fs::Permissions::from_mode(leaf.mode)).unwrap();
        // Not every temporary directory supports extended attributes.
        if let Some(value) = leaf.attribute {
            setxattr(path, "user.test", &[value], XattrFlags::empty()).ok();
        }
    }
    let time = Timespec {
        tv_sec: leaf.modified,
        tv_nsec: 0,
    };
    let times = Timestamps {
        last_access: time,
        last_modification: time,
    };
    utimensat(CWD, path, &times, AtFlags::SYMLINK_NOFOLLOW).unwrap();
}

fn file(content: &str, modified: i64) -> Leaf {
    Leaf {
        is_symlink: false,
        content: content.into(),
        mode: 0o100_644,
        modified,
        attribute: None,
    }
}

struct Node {
    directory: tempfile::TempDir,
    host: HostRoot,
}

impl Node {
    /// Returns a node that has booted its passive image.
    fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let host = directory.path().join("host");
        fs::create_dir_all(host.join("oem")).unwrap();
        let host = HostRoot::open(&host).unwrap();
        let node = Self { directory, host };
        for path in [PERSISTENT, SOURCE] {
            fs::create_dir_all(node.path(path)).unwrap();
        }
        node.write("agent", "", 1);
        node.write("host/proc/1/mountinfo", MOUNTS, 1);
        node.boots("COS_PASSIVE", "p");
        node
    }

    fn boots(&self, label: &str, image: &str) {
        self.write("host/proc/cmdline", label, 1);
        let device = format!("host/dev/disk/by-label/{label}");
        self.write(&device, &image.repeat(2048), 1);
    }

    fn path(&self, path: &str) -> PathBuf {
        self.directory.path().join(path)
    }

    fn write(&self, path: &str, content: &str, modified: i64) {
        let path = self.path(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        write_leaf(&path, &file(content, modified));
    }

    fn generate(&self, directory: &Path, depth: u8, random: &mut Rng) {
        for name in NAMES {
            let path = directory.join(OsStr::from_bytes(name));
            let modified = random.i64(1..4);
            match random.u8(0..7) {
                0 | 1 if depth > 0 => {
                    fs::create_dir(&path).unwrap();
                    self.generate(&path, depth - 1, random);
                }
                2 => {
                    let outside = self.path("outside").into_os_string().into_vec();
                    let targets = [outside, b"../../../../../outside".into(), b"a".into()];
                    let link = Leaf {
                        is_symlink: true,
                        content: random.choice(targets).unwrap(),
                        ..file("", modified)
                    };
                    write_leaf(&path, &link);
                }
                3..=5 => {
                    let leaf = Leaf {
                        mode: random.choice([0o644, 0o600, 0o755]).unwrap(),
                        attribute: random.bool().then(|| random.u8(..)),
                        ..file(random.choice(["", "x", "y", "long"]).unwrap(), modified)
                    };
                    write_leaf(&path, &leaf);
                }
                _ => {}
            }
        }
    }

    /// The directory `outside` is a copy of the image, so each of its files looks like one to take.
    fn generated(seed: u64) -> Self {
        let node = Self::new();
        fs::create_dir(node.path("outside")).unwrap();
        node.generate(&node.path(PERSISTENT), 1, &mut Rng::with_seed(!seed));
        node.generate(&node.path(SOURCE), 1, &mut Rng::with_seed(seed));
        for (path, leaf) in read_tree(&node.path(SOURCE)) {
            write_leaf(&node.path("outside").join(path.file_name().unwrap()), &leaf);
        }
        node
    }

    /// Stands in for `rsync --archive --update`.
    fn copy_image(&self) {
        let source = self.path(SOURCE);
        let image = read_tree(&source);
        let node = read_tree(&self.path(PERSISTENT));
        for entry in WalkDir::new(&source).min_depth(1).into_iter().flatten() {
            let path = entry.path().strip_prefix(&source).unwrap();
            let target = self.path(PERSISTENT).join(path);
            match (image.get(path), node.get(path)) {
                (None, _) => {
                    fs::remove_file(&target).ok();
                    fs::create_dir(&target).ok();
                }
                (Some(new), Some(old))
                    if !new.is_symlink
                        && !old.is_symlink
                        && (old.modified > new.modified
                            || (old.modified, old.content.len())
                                == (new.modified, new.content.len())) => {}
                (Some(_), None) if target.is_dir() && fs::remove_dir(&target).is_err() => {}
                (Some(new), _) => write_leaf(&target, new),
            }
        }
    }

    fn files<'a>(&'a self, before_write: &'a dyn Fn() -> io::Result<()>) -> ImageFiles<'a> {
        ImageFiles {
            before_write,
            ..ImageFiles::new(&self.host)
        }
    }

    fn save(&self, files: &ImageFiles<'_>) -> anyhow::Result<Vec<String>> {
        let passive = ImageId(vec![b'p'; 16]);
        let left_out = self.save_before_write(files);
        ImageFiles::new(&self.host).commit(Some(passive)).unwrap();
        left_out
    }

    fn save_before_write(&self, files: &ImageFiles<'_>) -> anyhow::Result<Vec<String>> {
        let passive = ImageId(vec![b'p'; 16]);
        let image = Source::Directory(&self.path("image"));
        files.save(image, &self.path("agent"), passive)
    }

    fn upgrade(&self) {
        assert_eq!(self.save(&ImageFiles::new(&self.host)).unwrap(), [""; 0]);
        self.copy_image();
    }

    fn restore(&self) {
        ImageFiles::new(&self.host).restore().unwrap();
    }

    fn persistent(&self) -> Tree {
        read_tree(&self.path(PERSISTENT))
    }

    fn rejected(&self) -> Tree {
        read_tree(&self.host.join(DIRECTORY).join("rejected/etc-systemd.bind"))
    }

    /// Upgrades and boots the node. Returns what a restore has to leave, and what it has to take.
    fn upgrade_and_expect(&self) -> (Tree, Tree) {
        let before = self.persistent();
        let directories: BTreeSet<PathBuf> = WalkDir::new(self.path(PERSISTENT))
            .into_iter()
            .flatten()
            .filter(|entry| entry.file_type().is_dir())
            .map(walkdir::DirEntry::into_path)
            .collect();
        self.upgrade();
        let mut expected = self.persistent();
        let mut taken = expected.clone();
        taken.retain(|path, new| {
            let is_same = |old: &Leaf| (old.mode, &old.content) == (new.mode, &new.content);
            !before.get(path).is_some_and(is_same)
                && !directories.contains(&self.path(PERSISTENT).join(path))
        });
        for path in taken.keys() {
            expected.remove(path);
            expected.extend(before.get(path).map(|old| (path.clone(), old.clone())));
        }
        (expected, taken)
    }
}

/// Returns a check before each write, which fails with this error for the writes in a range.
fn failing(writes: std::ops::Range<u32>, error: Errno) -> impl Fn() -> io::Result<()> {
    let count = Cell::new(0);
    move || {
        if writes.contains(&count.replace(count.get() + 1)) {
            return Err(error.into());
        }
        Ok(())
    }
}

#[test]
fn takes_back_only_unchanged_files_of_image() {
    let mut count = 0;
    for seed in 0..200 {
        let node = Node::generated(seed);
        let outside = read_tree(&node.path("outside"));
        let (mut expected, mut taken) = node.upgrade_and_expect();
        // An administrator touches one of the image's files, edits one, and deletes one.
        for edit in 0..seed % 4 {
            let Some((path, mut leaf)) = taken.pop_first() else {
                break;
            };
            let target = node.path(PERSISTENT).join(&path);
            match edit {
                0 => leaf.modified += 10,
                _ => leaf.content.push(b'!'),
            }
            write_leaf(&target, &leaf);
            expected.insert(path.clone(), leaf);
            if edit == 2 {
                fs::remove_file(target).unwrap();
                expected.remove(&path);
            }
        }
        for _boot in 0..2 {
            node.restore();
            assert_eq!(node.persistent(), expected, "seed {seed}");
            assert_eq!(node.rejected(), taken, "seed {seed}");
        }
        assert_eq!(read_tree(&node.path("outside")), outside, "seed {seed}");
        count += taken.len();
    }
    assert!(count > 300, "only {count} files were taken back");
}

#[test]
#[ignore = "needs rsync, so `cargo xtask test model` runs it"]
fn stand_in_copies_as_rsync_does() {
    for seed in 0..100 {
        let node = Node::generated(seed);
        let (expected, _) = node.upgrade_and_expect();
        let copied = node.persistent();
        fs::remove_dir_all(node.path(PERSISTENT)).unwrap();
        fs::create_dir(node.path(PERSISTENT)).unwrap();
        node.generate(&node.path(PERSISTENT), 1, &mut Rng::with_seed(!seed));
        node.save(&ImageFiles::new(&node.host)).unwrap();
        // The flags are those of immucore. rsync fails for a directory that is in the way.
        let paths = [SOURCE, PERSISTENT].map(|path| node.path(path).join(""));
        let mut rsync = Command::new("rsync");
        rsync.arg("-aquAX").args(paths).output().unwrap();
        // rsync also gives a file that it does not copy the mode and attributes of the image's.
        let contents = |tree: &Tree| -> Vec<(PathBuf, Vec<u8>)> {
            tree.iter()
                .map(|(path, leaf)| (path.clone(), leaf.content.clone()))
                .collect()
        };
        assert_eq!(contents(&node.persistent()), contents(&copied), "{seed}");
        node.restore();
        assert_eq!(contents(&node.persistent()), contents(&expected), "{seed}");
    }
}

#[test]
fn restore_survives_power_cut_and_full_disk_at_each_write() {
    for seed in 0..4 {
        for (error, length) in [(Errno::IO, u32::MAX / 2), (Errno::NOSPC, 1)] {
            for first in 0.. {
                let node = Node::generated(seed);
                let (expected, _) = node.upgrade_and_expect();
                let booted = node.persistent();
                let check = failing(first..first + length, error);
                let has_failed = Cell::new(false);
                let check = || check().inspect_err(|_| has_failed.set(true));
                node.files(&check).restore().ok();
                let interrupted = node.persistent();
                for path in booted.keys() {
                    let versions = [booted.get(path), expected.get(path)];
                    assert!(versions.contains(&interrupted.get(path)), "{seed} {first}");
                }
                node.restore();
                assert_eq!(node.persistent(), expected, "{seed} {first}");
                if !has_failed.get() {
                    break;
                }
            }
        }
    }
}

#[test]
fn interrupted_save_restores_all_or_warns_and_restores_nothing() {
    for (error, length) in [(Errno::IO, u32::MAX / 2), (Errno::NOSPC, 1)] {
        for first in 0.. {
            let node = Node::new();
            node.write(&format!("{PERSISTENT}/replaced"), "own", 1);
            let before = node.persistent();
            node.write(&format!("{SOURCE}/replaced"), "bad", 2);
            node.write(&format!("{SOURCE}/unit.d/added"), "bad", 2);
            let saved = node.save(&node.files(&failing(first..first + length, error)));
            assert_eq!(node.persistent(), before);
            node.copy_image();
            let booted = node.persistent();
            if node.host.exists(&format!("oem/{HOOK}")) {
                node.restore();
            }
            if saved.is_ok_and(|left_out| left_out.is_empty()) {
                assert_eq!(node.persistent(), before);
                break;
            }
            assert_eq!(node.persistent(), booted, "{first}");
        }
    }
}

#[test]
fn symlink_that_appears_later_is_not_followed() {
    let node = Node::new();
    node.write(&format!("{SOURCE}/unit.d/bad.conf"), "bad", 2);
    node.upgrade();
    let directory = node.path(PERSISTENT).join("unit.d");
    fs::rename(&directory, node.path("outside")).unwrap();
    symlink(node.path("outside"), directory).unwrap();
    node.restore();
    assert!(node.path("outside/bad.conf").exists());
}

#[test]
fn file_whose_copy_is_lost_stays() {
    let node = Node::new();
    node.write(&format!("{PERSISTENT}/bundle"), "own", 1);
    node.write(&format!("{SOURCE}/bundle"), "new", 2);
    node.write(&format!("{SOURCE}/other"), "new", 2);
    node.upgrade();
    fs::remove_dir_all(node.host.join(DIRECTORY).join(SAVED)).unwrap();
    ImageFiles::new(&node.host).restore().unwrap_err();
    assert_eq!(
        node.persistent(),
        [("bundle".into(), file("new", 2))].into()
    );
}

#[test]
fn restores_again_after_newer_image_has_booted_again() {
    let node = Node::generated(1);
    let (expected, taken) = node.upgrade_and_expect();
    assert!(!taken.is_empty());
    node.restore();
    node.copy_image();
    node.restore();
    assert_eq!(node.persistent(), expected);
}

#[test]
fn list_applies_before_its_commit() {
    let node = Node::new();
    node.write(&format!("{PERSISTENT}/replaced"), "own", 1);
    let expected = node.persistent();
    for name in ["replaced", "added"] {
        node.write(&format!("{SOURCE}/{name}"), "bad", 2);
    }
    node.save_before_write(&ImageFiles::new(&node.host))
        .unwrap();
    node.copy_image();
    node.restore();
    assert_eq!(node.persistent(), expected);
}

#[test]
fn acts_only_in_previous_image_of_its_list() {
    for (label, image) in [("COS_ACTIVE", "a"), ("COS_PASSIVE", "a")] {
        let node = Node::new();
        node.write(&format!("{SOURCE}/bad.conf"), "bad", 2);
        node.upgrade();
        node.boots(label, image);
        node.restore();
        assert_eq!(node.persistent().len(), 1, "{label}");
    }
}

#[test]
fn unreadable_list_is_reported() {
    let node = Node::new();
    node.write(&format!("{SOURCE}/bad.conf"), "bad", 2);
    node.upgrade();
    let files = ImageFiles::new(&node.host);
    fs::write(files.path(LIST), "{").unwrap();
    let said = files.describe_restored(&grub::Grub::new(&node.host));
    assert!(said.unwrap().contains("may remain"));
}

#[test]
fn leaves_out_var_and_large_directories() {
    let node = Node::new();
    for path in ["etc/systemd/bad.conf", "var/lib/rancher/a.yaml", "opt/a"] {
        node.write(&format!("image/{path}"), "new", 2);
    }
    node.write("host/usr/local/.state/opt.bind/a", "own", 1);
    let large = File::create(node.path("host/usr/local/.state/opt.bind/large")).unwrap();
    large.set_len(MAX_BYTES).unwrap();
    large.set_modified(std::time::UNIX_EPOCH).unwrap();
    node.write("image/opt/large", "new", 2);
    let left_out = node.save(&ImageFiles::new(&node.host)).unwrap();
    assert_eq!(left_out, ["/opt (more than 64 MB)"]);
    let kept = node.host.join(DIRECTORY);
    assert_eq!(kept.metadata().unwrap().mode() & 0o777, 0o700);
    assert_eq!(read_tree(&kept.join(SAVED)), Tree::new());
    node.write(
        "host/usr/local/.state/var-lib-rancher.bind/a.yaml",
        "new",
        2,
    );
    node.restore();
    assert!(
        node.host
            .exists("usr/local/.state/var-lib-rancher.bind/a.yaml")
    );
}

#[test]
fn samples_survive() {
    contracts::samples::check::<List>("image-files");
}
