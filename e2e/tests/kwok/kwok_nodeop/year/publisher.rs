//! The publisher of an image, and its registry.

use std::fmt;

use serde_json::json;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpListener;

pub(super) const REPOSITORY: &str = "registry.example.com/os";

/// What a release does to a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Quality {
    Good,
    /// The node boots the release, and fails its verification.
    Broken,
    /// The boot loader falls back to the previous image.
    Unbootable,
}

/// An image with the version `1.NUMBER.0`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Release {
    number: usize,
    pub quality: Quality,
}

impl Release {
    pub(super) fn digest(self) -> String {
        format!("sha256:{:064x}", self.number)
    }
}

impl fmt::Display for Release {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "1.{}.0", self.number)
    }
}

/// Tags each release with its version, and keeps the tag `stable` on the newest one.
#[derive(Default)]
pub(super) struct Publisher {
    /// All releases, oldest first.
    pub pushed: Vec<Release>,
    /// The releases that were not withdrawn, oldest first.
    pub offered: Vec<Release>,
    pub is_down: bool,
}

impl Publisher {
    pub(super) fn push(&mut self, quality: Quality) -> Release {
        let number = self.pushed.len();
        let release = Release { number, quality };
        self.pushed.push(release);
        self.offered.push(release);
        release
    }

    /// Returns the newest good release that is still offered.
    pub(super) fn last_good(&self) -> Release {
        *self
            .offered
            .iter()
            .rfind(|release| release.quality == Quality::Good)
            .unwrap()
    }

    /// Returns the release that a node gets for an image. That may be a withdrawn one, because the
    /// node may have pulled it before.
    pub(super) fn pull(&self, image: &str) -> Option<Release> {
        let reference = image.strip_prefix(REPOSITORY)?;
        let mut pushed = self.pushed.iter().copied();
        match reference.split_once('@') {
            Some((_, digest)) => pushed.find(|release| release.digest() == digest),
            None if reference == ":stable" => self.offered.last().copied(),
            None => pushed.find(|release| reference == format!(":{release}")),
        }
    }

    /// Answers requests for tags and their digests. Never returns.
    pub(super) async fn serve(&self, listener: &TcpListener) {
        loop {
            let (stream, _) = listener.accept().await.unwrap();
            let mut lines = BufReader::new(stream).lines();
            let request = lines.next_line().await.unwrap().unwrap();
            while !lines.next_line().await.unwrap().unwrap().is_empty() {}
            let response = self.respond(request.split(' ').nth(1).unwrap());
            lines.get_mut().write_all(response.as_bytes()).await.ok();
        }
    }

    fn respond(&self, path: &str) -> String {
        let stable = self.offered.last().map(|last| ("stable".to_owned(), last));
        let versions = self.offered.iter().map(|found| (found.to_string(), found));
        let (tags, releases): (Vec<String>, Vec<&Release>) = versions.chain(stable).unzip();
        let head = match path.split_once("/manifests/") {
            _ if self.is_down => {
                let head = "503 Service Unavailable\r\nretry-after: 3600";
                return format!("HTTP/1.1 {head}\r\nconnection: close\r\n\r\n");
            }
            None => "200 OK".to_owned(),
            Some((_, tag)) => match tags.iter().position(|known| known == tag) {
                Some(index) => {
                    let digest = releases[index].digest();
                    format!("200 OK\r\ndocker-content-digest: {digest}")
                }
                None => "404 Not Found".to_owned(),
            },
        };
        let body = json!({"name": "os", "tags": tags});
        format!("HTTP/1.1 {head}\r\nconnection: close\r\n\r\n{body}")
    }
}
