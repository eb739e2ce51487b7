//! The scenario `builds`: OSArtifacts on a real node, against one container that gets the same
//! outputs from the same tools with the fewest commands.
//!
//! Both work in a tmpfs of their own, whose usage a sidecar samples. Unlike `du`, that costs next
//! to nothing, and includes the temporary files that buildah has unlinked.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use api_types::osartifact::OSArtifact;
use e2e::assets::root_file_system::{self, BUILD_TOOLS};
use e2e::assets::{self, Tool};
use e2e::cluster::Cluster;
use e2e::images::{Image, ImageConfig, Store};
use e2e::nodes::NodeSpec;
use e2e::operator::{self, Controller};
use e2e::supervisor::Process;
use e2e::{objects, wait};
use k8s_openapi::api::core::v1::{Pod, PodStatus};
use kube::Api;
use kube::api::LogParams;
use oci_image::Compression;
use serde_json::{Value, json};

use crate::float;

const TOOLS: &str = "registry.example.com/tools:bench";
const SYSTEM: &str = "10.99.0.1:5000/kairos:bench";
/// The host of the registries that receive images. Each run starts an empty registry, so that no
/// run profits from the layers of an earlier push.
const REGISTRY_HOST: &str = "10.99.0.1";
const MIN_SYSTEM_MEBIBYTES: f64 = 300.0;
/// Size of the initrd, which is as incompressible as a real one.
const INITRD_MEBIBYTES: usize = 80;
const TIMEOUT: Duration = Duration::from_mins(20);

/// The sidecar, and its script: prints the MiB in use at each new peak.
const SAMPLER: &str = "sample";
const SAMPLE: &str = "trap exit TERM; peak=-1; while sleep 0.05; do
    set -- $(stat -f -c '%b %f %S' /work); used=$((($1 - $2) * $3 / 1048576))
    if [ $used -gt $peak ]; then peak=$used; echo $peak; fi
done";

/// The commands that build the outputs without the operator. mksquashfs compresses as it does in an
/// OSArtifact.
const BY_HAND: &str = r#"
cd /work; mkdir bin context tmp; export TMPDIR=/work/tmp PATH=/work/bin:$PATH
printf '#!/bin/sh\nexec /usr/bin/mksquashfs "$@" -comp gzip -Xcompression-level 2' > bin/mksquashfs
chmod +x bin/mksquashfs
buildah="buildah --root /work/storage --runroot /work/run --storage-driver overlay"
build() {
    printf 'FROM %s\nRUN %s\n' $SYSTEM "$1" > context/Dockerfile
    $buildah build --isolation chroot --format docker --tls-verify=false \
        --ulimit nofile=1024:1024 --ulimit nproc=4096:4096 --tag $PUSHED context
    $buildah push --tls-verify=false $PUSHED
}
iso() { auroraboot build-iso --allow-insecure-registries --output /work/iso oci:$1; }
archive() { $buildah push $PUSHED docker-archive:image.tar; }
download() { skopeo copy --src-tls-verify=false docker://$SYSTEM docker-archive:image.tar; }
"#;

/// A build in both forms.
struct Build {
    title: &'static str,
    /// The instruction after `FROM`. Without one, the image is only used, and not pushed.
    instruction: Option<&'static str>,
    /// `spec.artifacts` as YAML.
    artifacts: &'static str,
    /// Calls of the functions in [`BY_HAND`].
    by_hand: &'static str,
}

const BUILDS: [Build; 3] = [
    Build {
        title: "an ISO from image.ref",
        instruction: None,
        artifacts: "{iso: true}",
        by_hand: "iso $SYSTEM; download",
    },
    Build {
        title: "one RUN, pushed",
        instruction: Some("RUN touch /etc/site"),
        artifacts: "{}",
        by_hand: "build 'touch /etc/site'; archive",
    },
    Build {
        title: "the same with an ISO and kairosRelease",
        instruction: Some("RUN touch /etc/site"),
        artifacts: "{iso: true, kairosRelease: v2}",
        by_hand: "build 'touch /etc/site; echo KAIROS_VERSION=v2 >> /etc/kairos-release'
            iso $PUSHED; archive",
    },
];

/// What a build has cost.
struct Cost {
    peak_mebibytes: f64,
    /// The total run time of the build's containers. The kubelet reports their times in whole
    /// seconds.
    seconds: f64,
}

pub(crate) async fn run() -> anyhow::Result<()> {
    let node = NodeSpec::new("builder");
    let (cluster, nodes) = Cluster::builder().start_with_nodes(&[node]).await?;
    let store = nodes.images().clone();
    let size = tokio::task::spawn_blocking(move || put_images(&store)).await??;
    let name = "artifact-controller";
    operator::install_controllers(&cluster, &[name]).await?;
    Controller::new(&cluster, name, None)
        .await?
        .argument(&format!("--worker-image={TOOLS}"))
        .argument(&format!("--auroraboot-image={TOOLS}"))
        .argument(&format!("--buildah-image={TOOLS}"))
        .argument("--allow-insecure-registries")
        .start(&cluster)?;
    for (port, build) in (5001..).step_by(2).zip(&BUILDS) {
        let ours = Box::pin(by_operator(&cluster, build, port)).await?;
        let theirs = Box::pin(by_hand(&cluster, build, port + 1)).await?;
        println!(
            "  {}\n    {:.1} times the system against {:.1} by hand: {:.2} times the space",
            build.title,
            ours.peak_mebibytes / size,
            theirs.peak_mebibytes / size,
            ours.peak_mebibytes / theirs.peak_mebibytes
        );
        println!(
            "    {:.0} s in the steps against {:.0} s by hand: {:.2} times as long",
            ours.seconds,
            theirs.seconds,
            ours.seconds / theirs.seconds
        );
    }
    Ok(())
}

/// Stores the tools, and the same Debian as the system to build from. Returns its size in MiB.
fn put_images(store: &Store) -> anyhow::Result<f64> {
    // The real AuroraBoot needs the other two.
    let packages = [BUILD_TOOLS, &["dosfstools", "rsync"]].concat();
    let debian = root_file_system::unpacked(&assets::cache_directory()?, &packages)?;
    let size = float(usize::try_from(debian.metadata()?.len() >> 20)? + INITRD_MEBIBYTES);
    ensure!(
        size >= MIN_SYSTEM_MEBIBYTES,
        "the system has only {size} MiB"
    );
    let (auroraboot, kind) = match assets::kairos_binary("auroraboot")? {
        Some(real) => (real, "the real"),
        None => (operator::binary("stand-in-auroraboot")?, "the stand-in for"),
    };
    println!("builds: a system of {size} MiB, with buildah and {kind} AuroraBoot");
    let config = |compression| ImageConfig {
        environment: vec!["PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin".to_owned()],
        compression,
        ..ImageConfig::default()
    };
    let tools = Image::from_archive(config(Compression::None), &debian)?
        .binary("usr/local/bin/auroraboot", &auroraboot)?
        .binary("artifact-worker", &operator::binary("artifact-worker")?)?;
    store.put(TOOLS, operator::with_current_buildah(tools)?)?;

    let arch = if cfg!(target_arch = "aarch64") {
        "arm64"
    } else {
        "amd64"
    };
    let release = format!(
        "KAIROS_VERSION=v1\nKAIROS_FLAVOR=debian\nKAIROS_MODEL=generic\nKAIROS_ARCH={arch}\n"
    );
    let mut initrd = vec![0; INITRD_MEBIBYTES << 20];
    fastrand::Rng::with_seed(0).fill(&mut initrd);
    let mut system = Image::from_archive(config(Compression::Gzip), &debian)?
        .file("boot/initrd", 0o644, &initrd)?
        .file("etc/kairos-release", 0o644, release.as_bytes())?;
    let efi = format!("usr/share/efi/{}", std::env::consts::ARCH);
    for path in [
        "boot/vmlinuz",
        &format!("{efi}/shim.efi"),
        &format!("{efi}/grub.efi"),
    ] {
        system = system.file(path, 0o644, b"does not boot")?;
    }
    store.put(SYSTEM, system)?;
    Ok(size)
}

async fn by_operator(cluster: &Cluster, build: &Build, port: u16) -> anyhow::Result<Cost> {
    let registry = start_registry(cluster, port)?;
    let image = match build.instruction {
        None => json!({"ref": SYSTEM, "storageVolume": "work"}),
        Some(instruction) => json!({
            "ociSpec": {"inline": format!("FROM {SYSTEM}\n{instruction}\n")},
            "buildImage": {"registry": registry, "repository": "built", "tag": "v1"},
            "push": true, "storageVolume": "work",
        }),
    };
    let mut files: Value = serde_saphyr::from_str(build.artifacts)?;
    files["rootfsVolume"] = json!("work");
    files["volume"] = json!("files");
    let name = format!("build-{port}");
    let directory = json!({"path": format!("/var/lib/{name}"), "type": "DirectoryOrCreate"});
    let artifact = json!({"metadata": {"name": name}, "spec": {
        "image": image, "artifacts": files, "importers": [sampler()],
        "volumes": [work_volume(), {"name": "files", "hostPath": directory}],
    }});
    let artifacts: Api<OSArtifact> = Api::default_namespaced(cluster.client()?);
    objects::create(&artifacts, artifact).await;
    let pod = wait::eventually("the builder Pod has a name", async || {
        artifacts.get(&name).await.ok()?.status?.builder_pod
    })
    .await;
    measure(cluster, &pod).await
}

async fn by_hand(cluster: &Cluster, build: &Build, port: u16) -> anyhow::Result<Cost> {
    let registry = start_registry(cluster, port)?;
    let name = format!("by-hand-{port}");
    let script = format!(
        "SYSTEM={SYSTEM} PUSHED={registry}/built:v1{BY_HAND}{}",
        build.by_hand
    );
    let pod = json!({"metadata": {"name": name}, "spec": {
        "initContainers": [sampler()],
        "containers": [{
            "name": "build", "image": TOOLS, "command": ["bash", "-ec", script],
            "securityContext": {"privileged": true},
            // With this request, the Pod gets the same share of a busy CPU as the builder Pod.
            "resources": {"requests": {"cpu": "20m"}},
            "terminationMessagePolicy": "FallbackToLogsOnError",
            "volumeMounts": [{"name": "work", "mountPath": "/work"}],
        }],
        "restartPolicy": "Never",
        "volumes": [work_volume()],
    }});
    objects::create(&Api::<Pod>::default_namespaced(cluster.client()?), pod).await;
    measure(cluster, &name).await
}

/// Waits until the Pod has succeeded, and returns its cost.
async fn measure(cluster: &Cluster, name: &str) -> anyhow::Result<Cost> {
    let pods: Api<Pod> = Api::default_namespaced(cluster.client()?);
    let mut status = PodStatus::default();
    wait::within(TIMEOUT, async || {
        status = pods
            .get(name)
            .await
            .ok()
            .and_then(|pod| pod.status)
            .unwrap_or_default();
        matches!(status.phase.as_deref(), Some("Succeeded" | "Failed"))
    })
    .await;
    ensure!(
        status.phase.as_deref() == Some("Succeeded"),
        "{name} has not succeeded: {}",
        json!(status)
    );
    let seconds = [status.init_container_statuses, status.container_statuses]
        .into_iter()
        .flatten()
        .flatten()
        .filter(|container| ![SAMPLER, "kairos-clean-up"].contains(&&*container.name))
        .filter_map(|container| {
            let exit = container.state?.terminated?;
            Some(
                exit.finished_at?
                    .0
                    .duration_since(exit.started_at?.0)
                    .as_secs_f64(),
            )
        })
        .sum();
    let params = LogParams {
        container: Some(SAMPLER.to_owned()),
        ..LogParams::default()
    };
    let peaks = pods.logs(name, &params).await?;
    let peak_mebibytes = peaks
        .lines()
        .last()
        .context("there is no sample")?
        .parse()?;
    Ok(Cost {
        peak_mebibytes,
        seconds,
    })
}

/// Starts an empty registry, and returns its address.
fn start_registry(cluster: &Cluster, port: u16) -> anyhow::Result<String> {
    let address = format!("{REGISTRY_HOST}:{port}");
    let crane = assets::tool(Tool::Crane)?.display().to_string();
    let argv = [&*crane, "registry", "serve", "--address", &address];
    let network = cluster.network_namespace().context("there is no network")?;
    cluster.spawn(Process::new(format!("registry-{port}"), argv, "").network_namespace(network))?;
    Ok(address)
}

fn sampler() -> Value {
    json!({
        "name": SAMPLER, "image": "busybox", "restartPolicy": "Always",
        "command": ["sh", "-c", SAMPLE],
        "volumeMounts": [{"name": "work", "mountPath": "/work"}],
    })
}

fn work_volume() -> Value {
    json!({"name": "work", "emptyDir": {"medium": "Memory"}})
}
