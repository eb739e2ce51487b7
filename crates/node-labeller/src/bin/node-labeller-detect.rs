//! The binary of the detection Pods. It reads files on the host and writes the result as the Pod's
//! termination message.

use std::path::Path;

use anyhow::Context as _;
use kairos_host::root::HostRoot;
use node_labeller::detect::detect;

fn main() -> anyhow::Result<()> {
    let host = HostRoot::open(Path::new("/host"))?;
    let message = serde_json::to_string(&detect(&host)?)?;
    std::fs::write("/dev/termination-log", message).context("failed to write /dev/termination-log")
}
