//! Finds operations by NAME or KIND/NAME.

use crate::connection::Connection;
use crate::operation::{Kind, Operation};

/// Returns the kinds that KIND/NAME may mean, and the name. KIND may include its API group, as
/// kubectl prints it.
fn parse(text: &str) -> anyhow::Result<(&'static [Kind], &str)> {
    let Some((kind, name)) = text.split_once('/') else {
        return Ok((&[Kind::Upgrade, Kind::NodeOp], text));
    };
    match kind.split('.').next() {
        Some("nodeopupgrade" | "nodeopupgrades") => Ok((&[Kind::Upgrade], name)),
        Some("nodeop" | "nodeops") => Ok((&[Kind::NodeOp], name)),
        _ => anyhow::bail!(
            "\"{kind}\" is not a kind of operation; write nodeop/NAME or nodeopupgrade/NAME"
        ),
    }
}

/// Returns the operation with this name, or none if there is no such object.
pub(crate) async fn by_kind(
    connection: &Connection,
    kind: Kind,
    name: &str,
) -> anyhow::Result<Option<Operation>> {
    let api = connection.dynamic(&kind.api_resource());
    let what = format!("get {}/{name}", kind.resource());
    let found = connection.call_if_exists(what, api.get(name)).await?;
    found.map(|object| Operation::new(kind, object)).transpose()
}

/// Returns the operation. An upgrade and its NodeOp have the same name; this returns the upgrade.
pub(crate) async fn operation(connection: &Connection, text: &str) -> anyhow::Result<Operation> {
    let (kinds, name) = parse(text)?;
    for &kind in kinds {
        if let Some(found) = by_kind(connection, kind, name).await? {
            return Ok(found);
        }
    }
    anyhow::bail!(
        "there is no operation {text} in namespace {}; {} lists all operations",
        connection.namespace(),
        connection.command("kubectl get nodeopupgrades,nodeops -A")
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::status::PERMISSIONS;
    use crate::testing;

    #[tokio::test]
    async fn a_missing_crd_is_not_reported_as_a_missing_operation() {
        for (response, expected) in [
            ("404 page not found", "install kairos-operator"),
            (
                r#"{"code": 404, "details": {"name": "a"}}"#,
                "there is no operation a",
            ),
        ] {
            let connection = testing::connection(PERMISSIONS, 404, response).await;
            let error = operation(&connection, "a").await.unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn a_name_may_be_prefixed_with_its_kind() {
        let both = [Kind::Upgrade, Kind::NodeOp];
        assert_eq!(parse("a").unwrap(), (&both[..], "a"));
        assert_eq!(parse("nodeop/a").unwrap(), (&both[1..], "a"));
        let printed = "nodeopupgrade.operator.kairos.io/a";
        assert_eq!(parse(printed).unwrap(), (&both[..1], "a"));
        let error = parse("pod/a").unwrap_err().to_string();
        assert!(error.contains("nodeop/NAME"), "{error}");
    }
}
