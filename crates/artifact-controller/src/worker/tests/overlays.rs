//! Tests the files that are added to the ISO and to the root file system.

use std::fs::Permissions;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};

use super::*;

#[test]
fn iso_gets_overlay_and_grub_config() {
    let sandbox = Sandbox::new(&[
        ("/kairos/overlay-iso/..2026/README", "hello"),
        ("/kairos/overlay-iso/boot/grub2/grub.cfg", "other"),
    ]);
    let volume = sandbox.layout.path("/kairos/overlay-iso");
    symlink("..2026", volume.join("..data")).unwrap();
    symlink("..data/README", volume.join("README")).unwrap();
    let spec = "{imageName: a, iso: true, netboot: true, netbootURL: 'http://a/b/',
        grubConfig: source x, volumeBindings: {overlayISO: o}}";
    prepare(&sandbox.layout, &plan(spec)).unwrap();
    overlay::iso(&sandbox.layout, &plan(spec)).unwrap();
    assert_eq!(
        sandbox.read("/build/scratch/overlay-iso/boot/grub2/grub.cfg"),
        "source x"
    );
    let readme = sandbox.layout.path("/build/scratch/overlay-iso/README");
    assert!(readme.symlink_metadata().unwrap().is_file());
    assert!(!sandbox.exists("/build/scratch/overlay-iso/..data"));
    assert!(
        sandbox
            .read("/build/net.ipxe")
            .contains("http://a/b/my-kernel")
    );
}

#[test]
fn iso_overlay_symlinks_stay_in_volume() {
    let plan = plan("{imageName: a, iso: true, volumeBindings: {overlayISO: o}}");
    for target in ["../keys", "../keys/db.key", "{}", "{}/db.key", "link"] {
        let sandbox = Sandbox::new(&[
            ("/kairos/keys/db.key", "secret"),
            ("/kairos/overlay-iso/..2026/boot/run.sh", "hello"),
        ]);
        let volume = sandbox.layout.path("/kairos/overlay-iso");
        set_mode(&volume.join("..2026/boot/run.sh"), 0o755).unwrap();
        symlink("..2026", volume.join("..data")).unwrap();
        symlink("..data/boot", volume.join("boot")).unwrap();
        overlay::iso(&sandbox.layout, &plan).unwrap();
        let copy = "/build/scratch/overlay-iso/boot/run.sh";
        assert_eq!(sandbox.read(copy), "hello");
        let mode = sandbox.layout.path(copy).metadata().unwrap().mode();
        assert_eq!(mode & 0o777, 0o755);

        let keys = sandbox.layout.path("/kairos/keys").display().to_string();
        symlink(target.replace("{}", &keys), volume.join("link")).unwrap();
        let error = overlay::iso(&sandbox.layout, &plan).unwrap_err();
        let expected = "failed to copy the ISO overlay's ./link: ";
        assert!(error.to_string().starts_with(expected), "{error}");
        assert!(!sandbox.exists("/build/scratch/overlay-iso/link"));
    }
}

#[test]
fn forged_data_symlink_stays_in_volume() {
    let sandbox = Sandbox::new(&[("/volume/file", "")]);
    let volume = sandbox.layout.path("/volume");
    symlink("../registry-auth", volume.join("..data")).unwrap();
    assert_eq!(fs::volume_content(&volume), volume);
}

#[test]
fn release_fields_override_overlay() {
    let sandbox = Sandbox::new(&[
        ("/build/rootfs/etc/os-release", "ID=x\nIMAGE_ID=old\nNAME=y"),
        (
            "/build/rootfs/etc/kairos-release",
            "# KAIROS_NAME=x\nKAIROS_ARCH=amd64\nKAIROS_VERSION=v1\n",
        ),
        ("/build/rootfs/usr/lib/old", "old"),
        (
            "/kairos/overlay-rootfs/etc/kairos-release",
            "KAIROS_ARCH=amd64\nKAIROS_VERSION=v2\n",
        ),
        ("/kairos/overlay-rootfs/lib/a.so", "a"),
    ]);
    let volume = sandbox.layout.path("/kairos/overlay-rootfs");
    symlink("a.so", volume.join("lib/b.so")).unwrap();
    std::fs::set_permissions(volume.join("lib/a.so"), Permissions::from_mode(0o4750)).unwrap();
    symlink("usr/lib", sandbox.layout.path("/build/rootfs/lib")).unwrap();
    let release = "kairosRelease: \"KAIROS_NAME=mine\\nKAIROS_VERSION=v3\\n\"";
    let plan = plan(&format!(
        "{{imageName: a, osRelease: leap-15.6, {release}, volumeBindings: {{overlayRootfs: o}}}}"
    ));
    customize(&sandbox.layout, &plan).unwrap();
    let read = |name: &str| sandbox.read(&format!("/build/rootfs/{name}"));
    assert_eq!(
        read("etc/os-release"),
        "ID=x\nNAME=y\nIMAGE_ID=\"leap-15.6\"\n"
    );
    assert_eq!(
        read("etc/kairos-release"),
        "KAIROS_ARCH=amd64\nKAIROS_NAME=\"mine\"\nKAIROS_VERSION=\"v3\"\n"
    );
    assert!(
        sandbox.layout.path("/build/rootfs/lib").is_symlink(),
        "a link to a directory stays"
    );
    let library = sandbox.layout.path("/build/rootfs/usr/lib/a.so");
    assert_eq!(library.metadata().unwrap().mode() & 0o7777, 0o4750);
    assert!(
        sandbox
            .layout
            .path("/build/rootfs/usr/lib/b.so")
            .is_symlink()
    );
    assert_eq!(read("usr/lib/old"), "old");
}

#[test]
fn overlay_cannot_escape_through_image_symlink() {
    let sandbox = Sandbox::new(&[
        ("/outside/kept", ""),
        ("/kairos/overlay-rootfs/var/run/absolute", "a"),
        ("/kairos/overlay-rootfs/up/relative", "b"),
        ("/kairos/overlay-rootfs/etc/motd", "c"),
    ]);
    let root = sandbox.layout.path("/build/rootfs");
    let outside = sandbox.layout.path("/outside");
    // The image has a directory of the same name, as it has /run for /var/run -> /run.
    let inside = root.join(outside.strip_prefix("/").unwrap());
    create_directory(&inside).unwrap();
    create_directory(&root.join("var")).unwrap();
    symlink(&outside, root.join("var/run")).unwrap();
    symlink("../..", root.join("up")).unwrap();
    symlink(outside.join("kept"), root.join("etc/motd")).unwrap();

    let plan = plan("{imageName: a, volumeBindings: {overlayRootfs: o}}");
    customize(&sandbox.layout, &plan).unwrap();

    assert!(!sandbox.exists("/outside/absolute") && !sandbox.exists("/relative"));
    assert_eq!(sandbox.read("/outside/kept"), "");
    assert!(inside.join("absolute").is_file());
    assert_eq!(sandbox.read("/build/rootfs/relative"), "b");
    assert_eq!(sandbox.read("/build/rootfs/etc/motd"), "c");
}

#[test]
fn overlay_keeps_modes_times_and_existing_directories() {
    let sandbox = Sandbox::new(&[
        ("/kairos/overlay-rootfs/..2026/etc/new/file", "a"),
        ("/kairos/overlay-rootfs/..2026/lost+found/file", "b"),
    ]);
    let volume = sandbox.layout.path("/kairos/overlay-rootfs");
    symlink("..2026", volume.join("..data")).unwrap();
    set_mode(&volume.join("..data/etc"), 0o777).unwrap();
    set_mode(&volume.join("..data/etc/new"), 0o750).unwrap();
    let file = std::fs::File::open(volume.join("..data/etc/new/file")).unwrap();
    file.set_modified(std::time::UNIX_EPOCH).unwrap();
    set_mode(&sandbox.layout.path("/build/rootfs/etc"), 0o755).unwrap();

    let plan = plan("{imageName: a, volumeBindings: {overlayRootfs: o}}");
    customize(&sandbox.layout, &plan).unwrap();

    let metadata = |path: &str| sandbox.layout.path(path).metadata().unwrap();
    assert_eq!(metadata("/build/rootfs/etc").mode() & 0o7777, 0o755);
    assert_eq!(metadata("/build/rootfs/etc/new").mode() & 0o7777, 0o750);
    assert_eq!(metadata("/build/rootfs/etc/new/file").mtime(), 0);
    assert!(!sandbox.exists("/build/rootfs/lost+found") && !sandbox.exists("/build/rootfs/..data"));
}

#[test]
fn release_word_sets_version_and_release() {
    let path = "/build/rootfs/etc/kairos-release";
    let sandbox = Sandbox::new(&[(path, "KAIROS_RELEASE=v3.6.0\nKAIROS_VERSION=v3.6.0\n")]);
    customize(
        &sandbox.layout,
        &plan("{imageName: a, kairosRelease: v9.0.0}"),
    )
    .unwrap();
    assert_eq!(
        sandbox.read(path),
        "KAIROS_RELEASE=\"v9.0.0\"\nKAIROS_VERSION=\"v9.0.0\"\n"
    );
}
