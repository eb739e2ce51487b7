//! The row `builds`: OSArtifacts on a real node, against one container that gets the same
//! outputs from the same tools with the fewest commands.
//!
//! Both work in a tmpfs of their own, whose usage a sidecar samples. Unlike `du`, that costs next
//! to nothing, and includes the temporary files that buildah has unlinked. The two forms take
//! turns, so that other load on the machine slows both.

mod cost;

use std::fs::{self, File};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use api_types::osartifact::OSArtifact;
use e2e::assets::root_file_system::{self, BUILD_TOOLS};
use e2e::assets::{self, Tool};
use e2e::cluster::Cluster;
use e2e::images::{Image, ImageConfig, Store};
use e2e::nodes::{Node, NodeSpec};
use e2e::operator::{self, Spec};
use e2e::supervisor::{Process, ProcessHandle};
use e2e::{objects, wait};
use k8s_openapi::api::core::v1::{ContainerStatus, Pod, PodStatus};
use kube::Api;
use kube::api::LogParams;
use oci_image::Compression;
use serde_json::{Value, json};

use crate::float;
use cost::Cost;

const NODE: &str = "builder";
/// The directory on the node in which containerd has the status of each container.
const CONTAINERS: &str = "/var/lib/containerd/io.containerd.grpc.v1.cri/containers";
const TOOLS: &str = "registry.example.com/tools:bench";
const SYSTEM: &str = "10.99.0.1:5000/kairos:bench";
/// The host of the registries that receive images. Each run starts an empty registry, so that no
/// run profits from the layers of an earlier push.
const REGISTRY_HOST: &str = "10.99.0.1";
const MIN_SYSTEM_MEBIBYTES: f64 = 300.0;
/// Size of the initrd, which is as incompressible as a real one.
const INITRD_MEBIBYTES: usize = 80;
/// How often each build runs. An odd number, so that one run is the median.
const RUNS: usize = 5;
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
}
push() { $buildah push --tls-verify=false $PUSHED; }
iso() { auroraboot build-iso --allow-insecure-registries --output /work/iso oci:$1; }
archive() { $buildah push $PUSHED docker-archive:image.tar; }
download() { skopeo copy --src-tls-verify=false docker://$SYSTEM docker-archive:image.tar; }
step() { TIMEFORMAT="step: $1 %R"; time "$@"; }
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
        by_hand: "step iso $SYSTEM; step download",
    },
    Build {
        title: "one RUN, pushed",
        instruction: Some("RUN touch /etc/site"),
        artifacts: "{}",
        by_hand: "step build 'touch /etc/site'; step push; step archive",
    },
    Build {
        title: "the same with an ISO and kairosRelease",
        instruction: Some("RUN touch /etc/site"),
        artifacts: "{iso: true, kairosRelease: v2}",
        by_hand: "step build 'touch /etc/site; echo KAIROS_VERSION=v2 >> /etc/kairos-release'
            step push; step iso $PUSHED; step archive",
    },
];

/// Runs each build in both forms, and prints the medians.
pub(crate) async fn run() -> anyhow::Result<()> {
    let node = NodeSpec::new(NODE);
    let (cluster, nodes) = Cluster::builder().start_with_nodes(&[node]).await?;
    let store = nodes.images().clone();
    let size = tokio::task::spawn_blocking(move || put_images(&store)).await??;
    let controller = Spec::new("artifact-controller")
        .arguments(
            ["worker", "auroraboot", "buildah"].map(|flag| format!("--{flag}-image={TOOLS}")),
        )
        .arguments(["--allow-insecure-registries"]);
    operator::start(&cluster, vec![controller]).await?;
    let node = nodes.get(NODE)?;
    let mut ports = (5001..).step_by(2);
    for build in &BUILDS {
        println!("  {} (median of {RUNS})", build.title);
        let mut ours = Vec::new();
        let mut theirs = Vec::new();
        for port in ports.by_ref().take(RUNS) {
            ours.push(Box::pin(by_operator(&cluster, node, build, port)).await?);
            theirs.push(Box::pin(by_hand(&cluster, node, build, port + 1)).await?);
        }
        for line in cost::compare(&ours, &theirs, size) {
            println!("    {line}");
        }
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

async fn by_operator(
    cluster: &Cluster,
    node: &Node,
    build: &Build,
    port: u16,
) -> anyhow::Result<Cost> {
    let (registry, server) = start_registry(cluster, port)?;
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
    let path = format!("/var/lib/{name}");
    let directory = json!({"path": path, "type": "DirectoryOrCreate"});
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
    let cost = measure(cluster, node, &pod).await?;
    server.kill()?;
    // Truncates the files, because the node's overlay would keep the space of deleted ones.
    for file in fs::read_dir(node.written_path(&path))? {
        File::create(file?.path())?;
    }
    Ok(cost)
}

async fn by_hand(cluster: &Cluster, node: &Node, build: &Build, port: u16) -> anyhow::Result<Cost> {
    let (registry, server) = start_registry(cluster, port)?;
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
    let cost = measure(cluster, node, &name).await?;
    server.kill()?;
    let steps = read_log(cluster, &name, "build")
        .await?
        .lines()
        .filter_map(|line| {
            let (step, seconds) = line.strip_prefix("step: ")?.split_once(' ')?;
            Some((step.to_owned(), seconds.parse().ok()?))
        })
        .collect();
    Ok(Cost { steps, ..cost })
}

/// Waits until the Pod has succeeded, and returns its cost.
async fn measure(cluster: &Cluster, node: &Node, name: &str) -> anyhow::Result<Cost> {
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
    let containers = [status.init_container_statuses, status.container_statuses]
        .into_iter()
        .flatten()
        .flatten()
        .filter(|container| ![SAMPLER, "kairos-clean-up"].contains(&&*container.name));
    let mut steps = Vec::new();
    let mut seconds_between = 0.0;
    let mut previous_end = None;
    for container in containers {
        let (start, end) = start_and_end(node, &container)
            .with_context(|| format!("containerd has no times of {}", container.name))?;
        seconds_between += start - previous_end.unwrap_or(start);
        previous_end = Some(end);
        // A very short container can end before containerd has recorded its start.
        steps.push((container.name, (end - start).max(0.0)));
    }
    let peak_mebibytes = read_log(cluster, name, SAMPLER)
        .await?
        .lines()
        .last()
        .context("there is no sample")?
        .parse()?;
    Ok(Cost {
        peak_mebibytes,
        seconds: steps.iter().map(|(_, seconds)| seconds).sum(),
        seconds_between,
        steps,
    })
}

/// Returns the Unix times of a finished container. They come from containerd, because the status
/// of a Pod has only whole seconds, and several steps are shorter than one.
fn start_and_end(node: &Node, container: &ContainerStatus) -> Option<(f64, f64)> {
    let id = container
        .container_id
        .as_ref()?
        .strip_prefix("containerd://")?;
    let text = node.seen_file(&format!("{CONTAINERS}/{id}/status"))?;
    let status: Value = serde_json::from_str(&text).ok()?;
    let seconds = |field: &str| status[field].as_f64().map(|nanoseconds| nanoseconds / 1e9);
    seconds("StartedAt").zip(seconds("FinishedAt"))
}

async fn read_log(cluster: &Cluster, pod: &str, container: &str) -> anyhow::Result<String> {
    let pods: Api<Pod> = Api::default_namespaced(cluster.client()?);
    let params = LogParams {
        container: Some(container.to_owned()),
        ..LogParams::default()
    };
    Ok(pods.logs(pod, &params).await?)
}

/// Starts an empty registry, which keeps its images in memory. Returns its address and process.
fn start_registry(cluster: &Cluster, port: u16) -> anyhow::Result<(String, ProcessHandle)> {
    let address = format!("{REGISTRY_HOST}:{port}");
    let crane = assets::tool(Tool::Crane)?.display().to_string();
    let argv = [&*crane, "registry", "serve", "--address", &address];
    let network = cluster.network_namespace().context("there is no network")?;
    let server = Process::new(format!("registry-{port}"), argv, "").network_namespace(network);
    Ok((address, cluster.spawn(server)?))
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
