//! The images that every cluster needs, and images of our own binaries.

use std::path::Path;
use std::process::Command;

use anyhow::Context;
use oci_image::{Image, ImageConfig};

/// The name under which [`busybox`] is stored. Manifests write `busybox`.
pub const BUSYBOX: &str = "docker.io/library/busybox:latest";

/// The name under which [`pause`] is stored. The containerd configuration of test nodes refers to
/// it.
pub const PAUSE: &str = "registry.k8s.io/pause:e2e";

/// Returns an image like the official one of busybox: all applets in /bin, /etc/passwd, /tmp, and
/// `sh` as command. `busybox` must be statically linked, such as that of Debian's busybox-static.
pub fn busybox(busybox: &Path) -> anyhow::Result<Image> {
    let config = ImageConfig {
        command: vec!["sh".to_owned()],
        environment: vec![
            "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin".to_owned(),
        ],
        ..ImageConfig::default()
    };
    let mut image = base(config, busybox)?
        .directory("etc", 0o755)?
        .file(
            "etc/passwd",
            0o644,
            b"root:x:0:0:root:/root:/bin/sh\nnobody:x:65534:65534:nobody:/home:/bin/false\n",
        )?
        .file("etc/group", 0o644, b"root:x:0:\nnogroup:x:65534:\n")?
        .directory("root", 0o700)?
        .directory("tmp", 0o1777)?;
    for applet in applets(busybox)? {
        image = image.link(&format!("bin/{applet}"), "busybox")?;
    }
    Ok(image)
}

/// Returns the pause image, whose container only holds a Pod's namespaces. Like the real one, it
/// ends at SIGTERM. Otherwise, systemd would wait 90 seconds at each shutdown.
pub fn pause(busybox: &Path) -> anyhow::Result<Image> {
    let script = "trap exit TERM; /bin/busybox sleep infinity & wait";
    let entrypoint = ["/bin/busybox", "sh", "-c", script]
        .map(str::to_owned)
        .to_vec();
    base(
        ImageConfig {
            entrypoint,
            ..ImageConfig::default()
        },
        busybox,
    )
}

/// Returns an image of a binary built by cargo, with the shared libraries that it needs. `path` is
/// the binary's path in the image. Otherwise like [`Image::from_binaries`].
pub fn binary_with_libraries(path: &str, source: &Path) -> anyhow::Result<Image> {
    let failed = || format!("failed to list the libraries of {}", source.display());
    let output = Command::new("ldd")
        .arg(source)
        .output()
        .with_context(failed)?;
    let list = String::from_utf8(output.stdout).with_context(failed)?;
    let libraries = library_paths(&list);
    let mut binaries = vec![(path, source)];
    binaries.extend(libraries.iter().map(|(path, source)| (&**path, *source)));
    Image::from_binaries(ImageConfig::default(), &binaries)
}

/// Returns the path in the image and on this machine of each library in the output of ldd.
///
/// An image has no `ld.so.cache`, so its loader would not find the libraries of a compiler in
/// `/opt`. They all go beside the C library.
fn library_paths(list: &str) -> Vec<(String, &Path)> {
    let lines: Vec<Vec<&str>> = list
        .lines()
        .map(|line| line.split_whitespace().collect())
        .collect();
    let directory = lines.iter().find_map(|words| match words[..] {
        ["libc.so.6", "=>", source, _] => source.strip_suffix("libc.so.6"),
        _ => None,
    });
    let directory = directory.unwrap_or("/lib/");
    let paths = lines.iter().filter_map(|words| match words[..] {
        [name, "=>", source, _] if !name.starts_with('/') => {
            Some((format!("{directory}{name}"), Path::new(source)))
        }
        // The binary names its loader by path. The vDSO has no file.
        [loader, ..] if loader.starts_with('/') => Some((loader.to_owned(), Path::new(loader))),
        _ => None,
    });
    paths.collect()
}

fn base(config: ImageConfig, busybox: &Path) -> anyhow::Result<Image> {
    Image::new(config)
        .directory("bin", 0o755)?
        .binary("bin/busybox", busybox)
}

fn applets(busybox: &Path) -> anyhow::Result<Vec<String>> {
    let failed = || format!("failed to list the applets of {}", busybox.display());
    let output = Command::new(busybox)
        .arg("--list")
        .output()
        .with_context(failed)?;
    let list = String::from_utf8(output.stdout).with_context(failed)?;
    Ok(list
        .lines()
        .filter(|applet| *applet != "busybox")
        .map(str::to_owned)
        .collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn libraries_go_where_loader_looks() {
        let list = "\tlinux-vdso.so.1 (0x00007f9f6725a000)
\tlibgcc_s.so.1 => /opt/lib/libgcc_s.so.1 (0x00007f9f6721b000)
\tlibc.so.6 => /lib64/libc.so.6 (0x00007f9f6481e000)
\t/lib64/ld-linux-x86-64.so.2 (0x00007f9f6725c000)";
        let loader = "/lib64/ld-linux-x86-64.so.2";
        let expected = [
            ("/lib64/libgcc_s.so.1", "/opt/lib/libgcc_s.so.1"),
            ("/lib64/libc.so.6", "/lib64/libc.so.6"),
            (loader, loader),
        ]
        .map(|(path, source)| (path.to_owned(), Path::new(source)));
        assert_eq!(library_paths(list), expected);
        assert_eq!(library_paths("\tstatically linked"), []);
    }
}
