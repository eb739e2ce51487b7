//! The table of binaries, with the source and version of each. It excludes Prometheus and
//! libfaketime (`debian.rs`), and cargo-deny, which only `cargo xtask deny` needs.

/// The default Kubernetes version of clusters. conda-forge has prebuilt binaries for it, and it is
/// compatible with the images in the examples.
pub const KUBERNETES_VERSION: &str = "v1.34.3";
/// The Kubernetes version that the module in `e2e/tools` pins. One nightly test runs it, with
/// containerd 2, because new Kairos images contain such versions. Go builds them.
pub const NEWEST_KUBERNETES: &str = "v1.36.3";

/// The etcd of conda-forge, for machines without apt. It is five times slower under load than
/// Debian's, which does not matter to the demo without root.
pub(super) const CONDA_ETCD_VERSION: &str = "3.4.16";

/// A binary of the test cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Tool {
    /// etcd, the API server's database.
    Etcd,
    /// `kube-apiserver`
    KubeApiServer,
    /// `kube-controller-manager`
    KubeControllerManager,
    /// `kube-scheduler`
    KubeScheduler,
    /// `kubelet`
    Kubelet,
    /// `kube-proxy`
    KubeProxy,
    /// `kubectl`
    Kubectl,
    /// Simulates nodes and Pods.
    Kwok,
    /// The container runtime of real nodes.
    Containerd,
    /// The binary that containerd starts for each Pod.
    ContainerdShim,
    /// The command-line client of containerd. Only nodes with the disk of a Kairos system need it.
    Ctr,
    /// Serves a registry that keeps images in memory.
    Crane,
    /// Renders and installs charts.
    Helm,
    /// The DNS server of the cluster, which resolves names of Services.
    CoreDns,
    /// Checks the workflows of this repository.
    Actionlint,
    /// Evaluates the health checks of Argo CD.
    ArgoCd,
    /// Computes the status of an object with the library that Flux uses.
    Kstatus,
    /// Signs images.
    Cosign,
    /// Checks the dashboards against the schemas of Grafana.
    CheckDashboards,
}

/// The binaries of a control plane.
pub const CONTROL_PLANE: [Tool; 4] = [
    Tool::Etcd,
    Tool::KubeApiServer,
    Tool::KubeControllerManager,
    Tool::KubeScheduler,
];
/// The binaries of a real node.
pub const NODE: [Tool; 4] = [
    Tool::Containerd,
    Tool::ContainerdShim,
    Tool::Kubelet,
    Tool::KubeProxy,
];

/// The binaries that only tests need.
pub const OTHERS: [Tool; 7] = [
    Tool::Kwok,
    Tool::Kubectl,
    Tool::Helm,
    Tool::Crane,
    Tool::CoreDns,
    Tool::Kstatus,
    Tool::CheckDashboards,
];

/// A package that contains a prebuilt binary.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Package {
    /// A package of conda-forge, and its version.
    Conda(&'static str, &'static str),
    /// A package of Debian, in the version of this release. It needs the C library of the release,
    /// or that of a newer one.
    Debian(&'static str, &'static str),
}

/// The package of Go from which a binary is built.
#[derive(Debug, Clone, Copy)]
pub(super) struct GoPackage {
    /// Directory below `e2e/tools` with the `go.mod` that pins the version.
    pub(super) module: &'static str,
    pub(super) path: &'static str,
}

/// Where a binary comes from.
#[derive(Debug, Clone, Copy)]
pub(super) struct Source {
    /// File name of the binary.
    pub(super) binary: &'static str,
    /// The package to take, if there is one.
    pub(super) package: Option<Package>,
    /// How to build the binary if it has no package, or for another version of Kubernetes.
    pub(super) go: Option<GoPackage>,
}

impl Tool {
    /// The table of binaries.
    pub(super) const fn source(self) -> Source {
        match self {
            Self::Etcd => debian("etcd", "etcd-server", "trixie"),
            Self::KubeApiServer => kubernetes(
                "kube-apiserver",
                "kubernetes-server",
                "k8s.io/kubernetes/cmd/kube-apiserver",
            ),
            Self::KubeControllerManager => kubernetes(
                "kube-controller-manager",
                "kubernetes-server",
                "k8s.io/kubernetes/cmd/kube-controller-manager",
            ),
            Self::KubeScheduler => kubernetes(
                "kube-scheduler",
                "kubernetes-server",
                "k8s.io/kubernetes/cmd/kube-scheduler",
            ),
            Self::Kubelet => kubernetes(
                "kubelet",
                "kubernetes-node",
                "k8s.io/kubernetes/cmd/kubelet",
            ),
            Self::KubeProxy => kubernetes(
                "kube-proxy",
                "kubernetes-node",
                "k8s.io/kubernetes/cmd/kube-proxy",
            ),
            Self::Kubectl => kubernetes(
                "kubectl",
                "kubernetes-client",
                "k8s.io/kubernetes/cmd/kubectl",
            ),
            Self::Containerd => debian("containerd", "containerd", "trixie").or_go(
                "containerd",
                "github.com/containerd/containerd/v2/cmd/containerd",
            ),
            Self::ContainerdShim => debian("containerd-shim-runc-v2", "containerd", "trixie")
                .or_go(
                    "containerd",
                    "github.com/containerd/containerd/v2/cmd/containerd-shim-runc-v2",
                ),
            Self::Ctr => debian("ctr", "containerd", "trixie")
                .or_go("containerd", "github.com/containerd/containerd/v2/cmd/ctr"),
            Self::Helm => {
                conda("helm", "kubernetes-helm", "4.2.0").or_go("helm", "helm.sh/helm/v4/cmd/helm")
            }
            Self::Crane => conda("crane", "crane", "0.21.6"),
            Self::Actionlint => conda("actionlint", "actionlint", "1.7.12"),
            Self::ArgoCd => conda("argocd", "argocd-cli", "3.4.3"),
            Self::Kstatus => nowhere("kstatus").or_go("kstatus", "."),
            Self::Cosign => conda("cosign", "cosign", "3.0.4"),
            Self::CheckDashboards => nowhere("check-dashboards").or_go("check-dashboards", "."),
            Self::Kwok => nowhere("kwok").or_go("kwok", "sigs.k8s.io/kwok/cmd/kwok"),
            Self::CoreDns => conda("coredns", "coredns", "1.8.4"),
        }
    }
}

const fn kubernetes(binary: &'static str, package: &'static str, path: &'static str) -> Source {
    conda(binary, package, KUBERNETES_VERSION).or_go("kubernetes", path)
}

const fn conda(binary: &'static str, package: &'static str, version: &'static str) -> Source {
    Source {
        package: Some(Package::Conda(package, version)),
        ..nowhere(binary)
    }
}

const fn debian(binary: &'static str, package: &'static str, release: &'static str) -> Source {
    Source {
        package: Some(Package::Debian(package, release)),
        ..nowhere(binary)
    }
}

/// Returns the source of a binary for which no package exists.
const fn nowhere(binary: &'static str) -> Source {
    Source {
        binary,
        package: None,
        go: None,
    }
}

impl Source {
    const fn or_go(mut self, module: &'static str, path: &'static str) -> Self {
        self.go = Some(GoPackage { module, path });
        self
    }
}
