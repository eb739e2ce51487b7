//! Tests how the finished files reach the volume and are reported.

use std::os::unix::fs::MetadataExt as _;

use sha2::{Digest as _, Sha256};

use super::*;

#[test]
fn collect_hashes_new_files_and_removes_old() {
    let sandbox = Sandbox::new(&[
        ("/build/scratch/iso/installer.iso", "abc"),
        ("/artifacts/my.iso", "old"),
        ("/artifacts/previous.iso", "old"),
        ("/artifacts/previous.iso.public", ""),
        ("/artifacts/previous.iso.sha256", "old"),
        ("/artifacts/my-uki/old", "old"),
        ("/artifacts/other.txt", "mine"),
    ]);
    let mut disk = vec![0; 32 << 20];
    disk[5 << 20] = 1;
    sandbox.write("/build/scratch/disk/kairos-x.raw", &disk);
    let mut plan = plan("{imageName: a, iso: true, cloudImage: true}");
    plan.previous_files = ["my.iso", "previous.iso", "my-uki", "gone.raw"]
        .map(str::to_owned)
        .into();
    let report = BuildReport::parse(&collect(&sandbox.layout, &plan).unwrap()).unwrap();
    assert_eq!(
        sandbox.finished(),
        "my.iso my.iso.public my.iso.sha256 my.iso.sha256.public my.raw my.raw.public other.txt"
    );
    let sum = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
    assert_eq!(
        (report.files[0].0, report.files[0].sha256()),
        (3, sum.to_owned())
    );
    let written = sandbox.read("/artifacts/my.iso.sha256");
    assert_eq!(
        written,
        format!("{sum}  my.iso\n"),
        "as sha256sum --check wants it"
    );
    assert_eq!(report.files[1].sha256(), hex::encode(Sha256::digest(&disk)));
    let copy = sandbox.layout.path("/artifacts/my.raw");
    let taken = copy.metadata().unwrap().blocks() * 512;
    assert!(taken <= 2 << 20, "empty parts take no space: {taken} bytes");
    assert!(std::fs::read(copy).unwrap() == disk, "the same content");
}

#[test]
fn incomplete_output_leaves_volume_unchanged() {
    let plan = plan("{imageName: a, iso: true, cloudImage: true}");
    let iso = "/build/scratch/iso/installer.iso";
    let disk = "/build/scratch/disk/kairos-x.raw";
    for (files, expected) in [
        (&[(disk, "raw")][..], "my.iso was not built"),
        (&[(iso, ""), (disk, "raw")], "my.iso is empty"),
        (&[(iso, "abc")], "my.raw was not built"),
        (
            &[
                (iso, "abc"),
                (disk, "a"),
                ("/build/scratch/disk/kairos-y.raw", "b"),
            ],
            "2 files could be my.raw",
        ),
    ] {
        let sandbox = Sandbox::new(files);
        sandbox.write("/artifacts/my.iso", "old");
        let error = collect(&sandbox.layout, &plan).unwrap_err().to_string();
        assert!(error.starts_with(expected), "{error}");
        assert_eq!(
            (sandbox.finished(), sandbox.read("/artifacts/my.iso")),
            ("my.iso".into(), "old".into())
        );
    }
}

#[test]
fn directory_checksum_covers_its_files() {
    let sandbox = Sandbox::new(&[
        ("/build/scratch/signed/trusted-boot/EFI/BOOT/a.efi", "a"),
        ("/build/scratch/signed/trusted-boot/loader/b.conf", "bc"),
        ("/build/scratch/signed/trusted-boot/EFI-x", "d"),
        ("/artifacts/my-uki/old", "old"),
        ("/build/scratch/images/packed.tar", "image"),
    ]);
    let plan = plan("{image: {ref: a}, artifacts: {uki: {efi: true, keysVolume: k}}}");
    let report = BuildReport::parse(&collect(&sandbox.layout, &plan).unwrap()).unwrap();
    assert_eq!(report.files[1].0, 4);
    // find * -type f | LC_ALL=C sort | xargs sha256sum | sha256sum
    let sum = "3c731a0a9a375e7385695a8fc784eec2dd324b31df1aece94cb504e2b2411746";
    assert_eq!(report.files[1].sha256(), sum);
    assert!(!sandbox.exists("/artifacts/my-uki/old"));
    assert_eq!(sandbox.read("/artifacts/my-uki/EFI/BOOT/a.efi"), "a");
}

#[test]
fn largest_report_fits_termination_message() {
    let entry = report::FileDigest::new(64 << 40, &[0xab; 32]);

    let report = BuildReport {
        files: vec![entry; 13],
        min_disk: Some(99_999),
    };
    let message = report.message();
    // Kubernetes has 12 KiB for all containers: 14 steps.
    assert!(message.len() <= 12 * 1024 / 14, "{}", message.len());
    assert_eq!(BuildReport::parse(&message), Some(report));
    assert_eq!(BuildReport::parse(&message[..800]), None);
}
