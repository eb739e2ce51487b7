//! The updater, `kubectl kairos upgrade --latest`: finds the next image. The command may run
//! unattended, so it fails whenever further updates need an administrator.

pub(crate) mod approval;
mod choose;
mod plan;
pub(crate) mod record;
mod signature;
#[cfg(test)]
mod tests;

use std::path::Path;

use anyhow::{Context as _, anyhow, bail, ensure};
use k8s_openapi::jiff::Timestamp;
use kairos_host::version::tag::{self, Numbers, Reading};
use oci_spec::distribution::Reference;
use serde_json::{Value, json};

use crate::cluster::connection::Connection;
use crate::cluster::explain::Conflict;
use crate::cluster::find;
use crate::cluster::nodes;
use crate::cluster::rbac::Permissions;
use crate::flags::given;
use crate::output::text::one_line;
use crate::registry::Registry;
use crate::render::summary;
use crate::state::operation::Operation;

use approval::{approved_version, unknown_approval};
use choose::{Channel, EndOfSeries, split_image};
pub(crate) use plan::{Action, Plan};
use plan::{Lookup, Offer, Stage, Tried, has_digest};
use signature::{Claim, PUBLIC_ROOT, Signer};

/// RBAC permissions of the command with `--latest`.
pub(crate) const PERMISSIONS: Permissions = Permissions {
    command: "upgrade-latest",
    rules: &[
        ("nodeopupgrades.operator.kairos.io", "get list patch"),
        ("nodes", "list"),
    ],
};

/// How often a patch is sent while the controller keeps rewriting the status.
const MAX_PATCHES: usize = 5;

/// `--latest`, and where it looks for images.
#[derive(Debug, clap::Args)]
pub(crate) struct LatestFlags {
    /// Instead of IMAGE, give an existing upgrade the release that follows its image: the highest
    /// tag with the same major and Kubernetes minor version, or the current digest of a tag such as
    /// stable. With osartifact/NAME, that build is the release. An upgrade that is in progress or
    /// needs repair is left alone, and no image is set twice.
    #[arg(long)]
    pub(crate) latest: bool,
    /// With --latest, the registry and path to query. Prefix it with http:// if it has no TLS.
    /// Defaults to that of spec.image, which keeps its repository in any case.
    #[arg(long, value_name = "REGISTRY", conflicts_with = "image")]
    registry: Option<String>,
    /// With --latest, a PEM file with CA certificates to trust in addition to those of the system.
    #[arg(long, value_name = "FILE", conflicts_with = "image")]
    ca_file: Option<String>,
    /// With --latest, who has to sign a release with cosign: the URL of a repository on GitHub, the
    /// text of one or more public keys, or none. Defaults to Kairos for an image below
    /// quay.io/kairos, and to none for any other.
    #[arg(long, value_name = "SIGNER", conflicts_with = "image")]
    #[arg(allow_hyphen_values = true)]
    signed_by: Option<String>,
}

impl LatestFlags {
    /// Returns the flags that say how to reach and to trust the registry, as arguments.
    pub(crate) fn registry_args(&self) -> impl Iterator<Item = &str> {
        [
            ("--registry", &self.registry),
            ("--ca-file", &self.ca_file),
            ("--signed-by", &self.signed_by),
        ]
        .into_iter()
        .filter_map(|(flag, value)| Some([flag, given(value.as_ref())?]))
        .flatten()
    }

    fn registry_or(&self, default: &str) -> anyhow::Result<Registry> {
        Registry::new(
            given(self.registry.as_ref()).unwrap_or(default),
            given(self.ca_file.as_ref()).map(Path::new),
        )
    }
}

/// Decides what to do with an upgrade, and gives `note` the lines that say how its tag was read.
/// With the image of a `build`, the registry is not asked.
pub(crate) async fn plan(
    connection: &Connection,
    flags: &LatestFlags,
    upgrade: &Operation,
    build: Option<&str>,
    node_selector: &Value,
    note: &dyn Fn(&str),
    now: Timestamp,
) -> anyhow::Result<Plan> {
    let command =
        |verb: &str| connection.command(&format!("kubectl kairos {verb} {}", upgrade.name()));
    let stage = Stage::from_upgrade(upgrade, command)?;
    let lookup = if stage == Stage::InProgress {
        Offer::Nothing("It has started a node, and has to finish first.".to_owned()).into()
    } else if let Some(image) = build {
        Offer::from_build(upgrade, stage, image)?.into()
    } else {
        let source = Source::new(flags, upgrade, stage, note)?;
        Lookup {
            needs_digest: source.signer.is_some(),
            ..source.look_up(connection, node_selector).await?
        }
    };
    let mut plan = plan::decide(upgrade, stage, lookup, &command("status"), now);
    if stage == Stage::Completed && plan.action == Action::Keep {
        // Only name these nodes, because an administrator may have rolled them back on purpose.
        let nodes = nodes::all(connection).await;
        let drift = summary::drift(upgrade, &nodes.unwrap_or_default(), &command("retry"));
        plan.reasons.extend(drift);
    }
    Ok(plan)
}

/// The repository of an upgrade's image.
struct Source<'a> {
    upgrade: &'a Operation,
    stage: Stage,
    registry: Registry,
    signer: Option<Signer>,
    /// The root of trust for signatures without a key.
    root: &'a str,
    /// The last part of the repository, which is looked up in `registry`.
    name: String,
    /// The repository as `spec.image` has it.
    repository: &'a str,
    tag: &'a str,
    note: &'a dyn Fn(&str),
}

impl<'a> Source<'a> {
    fn new(
        flags: &LatestFlags,
        upgrade: &'a Operation,
        stage: Stage,
        note: &'a dyn Fn(&str),
    ) -> anyhow::Result<Self> {
        let image = upgrade.image();
        let (repository, tag) = split_image(image)?;
        // Adds the registry to a short name.
        let parsed: Reference = repository
            .parse()
            .with_context(|| format!("failed to parse the image {image}"))?;
        let full_name = format!("{}/{}", parsed.registry(), parsed.repository());
        let (prefix, name) = full_name.rsplit_once('/').unwrap_or_default();
        Ok(Self {
            upgrade,
            stage,
            registry: flags.registry_or(prefix)?,
            signer: Signer::choose(flags.signed_by.as_deref(), &full_name)?,
            root: PUBLIC_ROOT,
            name: name.to_owned(),
            repository,
            tag,
            note,
        })
    }

    async fn look_up(
        &self,
        connection: &Connection,
        node_selector: &Value,
    ) -> anyhow::Result<Lookup> {
        let tag = self.tag;
        match tag::read(tag) {
            Reading::Unordered => bail!(
                "the tag {tag} has a commit, a date or a build number, so no later tag can be \
                 recognized. Push a tag such as 1.4.2, 2026.7.1 or stable, and upgrade to it once \
                 by hand."
            ),
            Reading::Moving => {
                (self.note)(&format!(
                    "The tag {tag} has no version X.Y.Z. Following its digest."
                ));
                self.follow_digest().await.map(Lookup::from)
            }
            Reading::Version(current) => {
                let mut channel = Channel::new(self.repository, tag, current);
                if channel.has_kairos_form() {
                    channel.fit_to(&nodes::all(connection).await?, node_selector)?;
                }
                (self.note)(&channel.describe());
                self.follow_versions(&channel).await
            }
        }
    }

    /// Finds the highest verified release that is not another name of a known image.
    ///
    /// Without a signer, anyone who can push can give 1.0.0 the tag 1.99.0. The upgrade-controller
    /// would take that image for an administrator's return to 1.0.0, and allow the downgrade. The
    /// tag would also hide 1.0.2, even if it named the current image. The same goes for a tag such
    /// as 2.0.0, which the error would recommend.
    async fn follow_versions(&self, channel: &Channel<'_>) -> anyhow::Result<Lookup> {
        let tags = self.registry.tags(&self.name).await?;
        let approved = self.approved(channel, &tags).await?;
        let tried = Tried::from_upgrade(self.upgrade);
        let mut candidates = tags.clone();
        let (mut retagged, mut unverified) = (None, None);
        // Ends, because each further round has one candidate less.
        loop {
            let mut found = channel.next_release(&candidates, &tried, approved.as_ref());
            if let Some(image) = proposed_image(&mut found) {
                let (_, tag) = split_image(image)?;
                candidates.retain(|other| other != tag);
                let digest = self.registry.digest(&self.name, tag).await?;
                let is_current = self.is_current(&digest).await?;
                if is_current || tried.has_digest(&digest) {
                    (self.note)(&format!(
                        "Passing over {image}, because its digest is not new."
                    ));
                    if !is_current {
                        retagged.get_or_insert_with(|| image.clone());
                    }
                    continue;
                }
                if let Err(error) = self.verify(tag, &digest).await {
                    (self.note)(&format!(
                        "Passing over {image}, because it is not verified."
                    ));
                    unverified.get_or_insert_with(|| error.to_string());
                    continue;
                }
                // The tag may move after this check. An admission policy may need a digest too.
                if self.signer.is_some() || has_digest(self.upgrade.image()) {
                    *image = format!("{image}@{digest}");
                }
            }
            let mut offer = match found {
                Ok(newer @ Offer::Newer(_)) => newer,
                nothing_newer => self.follow_own_tag(channel, &tags, nothing_newer).await?,
            };
            if unverified.is_some() && matches!(offer, Offer::Nothing(_)) {
                let repository = self.repository;
                offer = Offer::Nothing(format!("No newer release of {repository} is verified."));
            }
            return Ok(Lookup {
                retagged,
                unverified,
                ..offer.into()
            });
        }
    }

    /// Fails unless the signer, if there is one, has signed this digest as this release.
    async fn verify(&self, tag: &str, digest: &str) -> anyhow::Result<()> {
        let image = format!("{}:{tag}", self.repository);
        let Some(signer) = &self.signer else {
            (self.note)(&format!("{image} needs no signature."));
            return Ok(());
        };
        let claim = Claim {
            name: &self.name,
            tag,
            digest,
        };
        let bundles = self.registry.bundles(&self.name, digest).await;
        let signed_by = bundles
            .and_then(|bundles| signer.check(&bundles, &claim, self.root))
            .map_err(|error| {
                anyhow!(
                    "{image} is not installed: {}. Each run checks it again. If the signature is \
                     not just late, check who can push to the repository, and the signer in \
                     --signed-by or the Helm value autoUpdate.signedBy.",
                    one_line(&format!("{error:#}")).trim_end_matches('.')
                )
            })?;
        (self.note)(&format!("{image}@{digest} is signed by {signed_by}."));
        Ok(())
    }

    /// Returns `true` for the digest of the upgrade's image. Asks the registry if no node has
    /// resolved the tag, as in a paused upgrade.
    async fn is_current(&self, digest: &str) -> anyhow::Result<bool> {
        if let Some(current) = plan::current_digest(self.upgrade) {
            return Ok(current == digest);
        }
        let tagged = self.registry.find_digest(&self.name, self.tag).await?;
        Ok(tagged.as_deref() == Some(digest))
    }

    /// Returns `nothing_newer`, unless the upgrade's own tag was deleted or has moved.
    async fn follow_own_tag(
        &self,
        channel: &Channel<'_>,
        tags: &[String],
        nothing_newer: anyhow::Result<Offer>,
    ) -> anyhow::Result<Offer> {
        if self.is_withdrawn(tags).await? {
            return Ok(self.withdrawal().await);
        }
        let nothing_newer = nothing_newer?;
        if channel.follows_rebuilds()
            && let Some(current) = plan::current_digest(self.upgrade)
            && let Some(digest) = self.registry.find_digest(&self.name, self.tag).await?
            && digest != current
        {
            return self.moved_to(&digest).await;
        }
        Ok(nothing_newer)
    }

    /// Returns the version that Kairos has approved, if that decides among these tags. Fails if it
    /// does, but a mirror does not show it.
    async fn approved(
        &self,
        channel: &Channel<'_>,
        tags: &[String],
    ) -> anyhow::Result<Option<Numbers>> {
        // A user who signs the releases approves them with that.
        let needs_approval =
            channel.needs_approval() && self.signer.as_ref().is_none_or(Signer::is_kairos);
        let highest = match channel.higher_version(tags) {
            Some(highest) if needs_approval => highest,
            _ => return Ok(None),
        };
        let approved = approved_version(&self.registry).await?;
        if self.registry.is_publisher() {
            return Ok(approved);
        }
        // A lower major version means that the mirror's kairos-init is stale.
        let approved = approved
            .filter(|approved| approved.first() >= channel.major().as_ref())
            .with_context(|| unknown_approval(&self.registry))?;
        // The higher versions that the mirror does have may never have been approved.
        if let [major, minor, patch] = approved[..] {
            ensure!(
                approved <= highest,
                "{} lacks the release that Kairos has approved. Mirror the images of \
                 v{major}.{minor}.{patch}.",
                self.registry.image(&self.name)
            );
        }
        Ok(Some(approved))
    }

    async fn follow_digest(&self) -> anyhow::Result<Offer> {
        let tagged = format!("{}:{}", self.repository, self.tag);
        let Some(digest) = self.registry.find_digest(&self.name, self.tag).await? else {
            let tags = self.registry.tags(&self.name).await?;
            ensure!(
                self.is_withdrawn(&tags).await?,
                "{} has no tag {}. Push that tag, or check --registry.",
                self.registry.image(&self.name),
                self.tag
            );
            return Ok(self.withdrawal().await);
        };
        if plan::current_digest(self.upgrade) == Some(&digest) {
            return Ok(Offer::Nothing(format!("{tagged} is still {digest}.")));
        }
        self.moved_to(&digest).await
    }

    /// Returns the [`Offer`] for a tag that now points to an image other than the upgrade's.
    /// Fails if that is not verified, because [`Offer::Nothing`] would resume a withdrawn image.
    async fn moved_to(&self, digest: &str) -> anyhow::Result<Offer> {
        let next = format!("{}:{}@{digest}", self.repository, self.tag);
        Ok(if !Tried::from_upgrade(self.upgrade).has_digest(digest) {
            self.verify(self.tag, digest).await?;
            Offer::Newer(next)
        } else if self.stage.heeds_withdrawal(self.upgrade) {
            self.withdrawal().await
        } else {
            Offer::Nothing(Tried::explain(&next))
        })
    }

    /// Returns `true` if the upgrade would install a tag that was deleted. The registry has to say
    /// so twice. A pull-through cache lists only the tags that it has cached, and a registry that
    /// has lost its storage, or a misrouted proxy, finds no tag at all.
    async fn is_withdrawn(&self, tags: &[String]) -> anyhow::Result<bool> {
        Ok(self.stage.heeds_withdrawal(self.upgrade)
            && !tags.is_empty()
            && !tags.iter().any(|tag| tag == self.tag)
            && self
                .registry
                .find_digest(&self.name, self.tag)
                .await?
                .is_none())
    }

    /// Returns the withdrawal, with the image to return to. That image gets its digest only if its
    /// tag may have moved: a node that has recorded no digest is skipped for a tag, but would be
    /// rebooted for a digest.
    async fn withdrawal(&self) -> Offer {
        let Some(entry) = plan::preceding_attempt(self.upgrade) else {
            return Offer::Withdrawn { previous: None };
        };
        let mut image = entry.image.clone();
        if !has_digest(&image)
            && let Some(digest) = &entry.digest
            && let Ok((repository, tag)) = split_image(&entry.image)
            && repository == self.repository
            && self.registry.digest(&self.name, tag).await.ok().as_ref() != Some(digest)
        {
            image = format!("{image}@{digest}");
        }
        // The nodes would resolve a bare tag again, and it may have moved by then.
        let is_safe = self.signer.is_none() || has_digest(&image);
        Offer::Withdrawn {
            previous: is_safe.then_some(image),
        }
    }
}

/// Returns the image that a run would set, or would advise an administrator to set.
fn proposed_image(found: &mut anyhow::Result<Offer>) -> Option<&mut String> {
    match found {
        Ok(Offer::Newer(image)) => Some(image),
        Ok(Offer::Nothing(_) | Offer::Withdrawn { .. }) => None,
        Err(error) => Some(&mut error.downcast_mut::<EndOfSeries>()?.image),
    }
}

/// Applies a merge patch, unless the upgrade was edited, or has started or failed, since it was
/// read.
pub(crate) async fn patch_unless_changed(
    connection: &Connection,
    read: &Operation,
    mut patch: Value,
) -> anyhow::Result<()> {
    let mut version = read.metadata.resource_version.clone();
    for _ in 0..MAX_PATCHES {
        patch["metadata"]["resourceVersion"] = json!(version);
        match connection.patch(read, &patch).await {
            Err(error) if error.is::<Conflict>() => {}
            result => return result,
        }
        let current = find::operation(connection, &read.to_string()).await?;
        if plan::has_changed(read, &current) {
            break;
        }
        version = current.metadata.resource_version;
    }
    bail!("{read} has changed since it was read, so it is left alone. Run the command again.")
}
