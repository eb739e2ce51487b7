//! Prints three lists as JSON: the CRDs to install, the same with descriptions, and the reasons
//! that no CRD enumerates. `cargo xtask generate` runs it.

use api_types::agent::node_config::ConfigCode;
use api_types::agent::{OverridableCheck, UpgradeCode};
use api_types::conditions::Reason;
use api_types::crds;
use api_types::osartifact::BuildReason;
use strum::IntoEnumIterator as _;

fn main() -> Result<(), serde_json::Error> {
    let reasons: Vec<String> = Reason::iter()
        .map(|reason| reason.to_string())
        .chain(BuildReason::iter().map(|reason| reason.to_string()))
        .chain(UpgradeCode::iter().map(|code| code.to_string()))
        .chain(ConfigCode::iter().map(|code| code.to_string()))
        .chain(OverridableCheck::iter().map(|check| check.to_string()))
        .collect();
    let lists = (crds::all(), crds::described(), reasons);
    println!("{}", serde_json::to_string(&lists)?);
    Ok(())
}
