//! The tests that start a cluster. They are one binary, because separate ones would each compile
//! the same generic code of kube and serde again.
//!
//! Each directory is a suite, and each module in it is a *test file* for `cargo xtask test`, which
//! runs it in a process of its own. A cluster that the tests of a file share therefore stops when
//! the file ends. `--only` selects a file by its name, so no two files may have the same one.

#![allow(
    clippy::expect_used,
    clippy::panic,
    clippy::unwrap_used,
    reason = "a test ends at the first surprise"
)]

mod api {
    mod api_recipes;
    mod api_server;
    mod chart_cluster;
    pub(crate) mod chart_documents;
    pub(crate) mod chart_render;
    mod cluster;
}

mod kwok {
    mod kwok_artifact;
    mod kwok_bench;
    mod kwok_crash;
    mod kwok_labeller;
    mod kwok_nodeop;
    mod kwok_reference;
    mod kwok_tenants;
    mod observe_controllers;
}

mod nodes {
    mod artifact_build;
    pub(crate) mod kairos_build;
    mod node_agent;
    mod node_configuration;
    mod node_control_plane;
    mod node_fallback;
    mod node_kairos;
    mod node_labeller;
    mod node_network;
    mod node_nodeop;
    mod node_reboot;
    mod node_release;
    mod node_single;
    mod node_untrusted;
    mod node_upgrade;
}

mod vm {
    mod vm_artifacts;
    mod vm_configuration;
    mod vm_files;
    mod vm_guarded_nodeop;
    mod vm_hangs;
    mod vm_interrupted;
    mod vm_new_kairos;
    mod vm_rollback;
    mod vm_trusted_boot;
    mod vm_upgrade;
    mod vm_watchdog;
}
