//! Builds the container of one step: its image, its command and its privileges.

use api_types::osartifact::StepResources;
use api_types::text::escape_for_kubelet;
use k8s_openapi::api::core::v1::{
    AppArmorProfile, Capabilities, Container, EnvVar, ResourceRequirements, SeccompProfile,
    SecurityContext,
};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;

use super::volumes::{clean_up_mounts, mounts, uses_pull_secrets};
use crate::args::Settings;
use crate::plan::run_option::RunOption;
use crate::plan::step_name::{Privileges, StepName, Tool};
use crate::plan::steps::Step;
use crate::plan::{Plan, paths};
use crate::worker::{PLAN, THEN};

/// Path of the worker in its own image.
const WORKER: &str = "/artifact-worker";
/// User ID of unprivileged steps.
const USER: i64 = 65532;

/// Capabilities for creating a root file system: any owner and mode, devices, file capabilities.
const CREATE_ROOTFS: &str = "CHOWN DAC_OVERRIDE FOWNER FSETID MKNOD SETFCAP";
/// Capabilities for the instructions of a Dockerfile, which change users, root directory and
/// mounts. buildah needs them all, because it gives this default set to each of its processes.
const CHROOT: &str = "AUDIT_WRITE CHOWN DAC_OVERRIDE FOWNER FSETID KILL MKNOD NET_BIND_SERVICE \
    NET_RAW SETFCAP SETGID SETPCAP SETUID SYS_ADMIN SYS_CHROOT";
/// Capabilities for writing to the volume of finished files, also if another user owns it.
const WRITE_FILES: &str = "DAC_OVERRIDE FOWNER";

/// Returns the container of a step. Only the first one gets the plan, and saves it for the others.
pub(super) fn container(
    plan: &Plan,
    step: &Step,
    settings: &Settings,
    by_format: Option<&StepResources>,
) -> Container {
    let tool = step.name.tool();
    let image = match tool {
        Tool::Worker => &settings.worker_image,
        Tool::AuroraBoot => &settings.auroraboot_image,
        Tool::Buildah => &settings.buildah_image,
    };
    let from_spec = by_format.and_then(|by_format| resources_for(by_format, plan, step.name));
    Container {
        name: step.name.name().to_owned(),
        image: Some(image.clone()),
        command: Some(command(step)),
        env: Some(environment(plan, step.name)),
        termination_message_policy: Some(message_policy(plan, step.name).to_owned()),
        security_context: Some(security_context(tool, step.name.privileges())),
        resources: Some(from_spec.unwrap_or_else(|| resources(tool, settings))),
        volume_mounts: Some(mounts(plan, step.name)),
        ..Container::default()
    }
}

/// Returns the sidecar that clears the scratch volumes if no step can, because the Pod ends between
/// two steps or a step is killed. Returns `None` if the build has no scratch volume.
pub(super) fn clean_up(plan: &Plan, settings: &Settings) -> Option<Container> {
    plan.scratch_volume()?;
    Some(Container {
        name: "kairos-clean-up".to_owned(),
        image: Some(settings.worker_image.clone()),
        command: Some([WORKER, "clean-up"].map(str::to_owned).to_vec()),
        restart_policy: Some("Always".to_owned()),
        security_context: Some(security_context(Tool::Worker, Privileges::WriteFiles)),
        resources: Some(resources(Tool::Worker, settings)),
        volume_mounts: Some(clean_up_mounts(plan)),
        ..Container::default()
    })
}

/// Returns the resources that the spec sets for a step. If the step creates several output formats,
/// the first one with resources applies.
fn resources_for(
    by_format: &StepResources,
    plan: &Plan,
    step: StepName,
) -> Option<ResourceRequirements> {
    match step.tool() {
        Tool::Buildah => return by_format.buildah.clone(),
        _ if step.name().starts_with("unpack-") => return by_format.image_extractor.clone(),
        _ => {}
    }
    // The fields have the same names as the kinds of files.
    let fields = serde_json::to_value(by_format).ok()?;
    plan.formats
        .iter()
        .map(|format| format.row())
        .filter(|row| row.steps.contains(&step))
        .find_map(|row| serde_json::from_value(fields.get(row.kind)?.clone()).ok())
}

/// Returns the termination message policy. If the worker is killed before it writes a message, the
/// end of the log is used instead, unless the log may quote a Secret.
fn message_policy(plan: &Plan, step: StepName) -> &'static str {
    if plan.may_quote_secrets(step) {
        "File"
    } else {
        "FallbackToLogsOnError"
    }
}

/// Returns the container's command. The worker starts the tools in their own images too, so that
/// conditions and sequences of commands need no shell.
fn command(step: &Step) -> Vec<String> {
    if step.commands.is_empty() {
        return [WORKER, step.name.name()].map(str::to_owned).to_vec();
    }
    let mut command: Vec<String> = [paths::WORKER, "run"].map(str::to_owned).to_vec();
    command.extend(step.options.iter().copied().flat_map(RunOption::into_args));
    command.push("--".to_owned());
    let args = step.commands.join(&THEN.to_owned());
    // In a build argument, `$(NAME)` would otherwise become a value from `buildEnv`.
    command.extend(args.iter().map(|arg| escape_for_kubelet(arg)));
    command
}

fn environment(plan: &Plan, step: StepName) -> Vec<EnvVar> {
    let variable = |name: &str, value: &str| EnvVar {
        name: name.to_owned(),
        value: Some(value.to_owned()),
        value_from: None,
    };
    let mut environment = Vec::new();
    if step == StepName::Prepare {
        environment.push(variable(PLAN, &plan.to_variable()));
    }
    if step.accesses_registries() {
        let build_env = plan.image.build_env.as_deref().unwrap_or_default();
        environment.extend(build_env.iter().cloned());
        environment.extend(proxies_in_lower_case(build_env));
        // buildah and AuroraBoot are written in Go, so they read this directory in addition to the
        // certificates in their image.
        if plan.image.ca_certificates_volume.is_some() {
            environment.push(variable("SSL_CERT_DIR", paths::CERTIFICATES));
        }
    }
    // These come last, because the last definition of a variable wins.
    environment.push(variable("TMPDIR", paths::TMP));
    if uses_pull_secrets(plan, step) {
        environment.push(variable("DOCKER_CONFIG", paths::REGISTRY_AUTH));
    }
    environment
}

/// Returns lowercase copies of the proxy variables, unless they are set. apt, which runs in
/// Dockerfiles, reads only the lowercase names, and curl reads only `http_proxy`.
fn proxies_in_lower_case(all: &[EnvVar]) -> impl Iterator<Item = EnvVar> {
    all.iter()
        .map(|variable| EnvVar {
            name: variable.name.to_lowercase(),
            ..variable.clone()
        })
        .filter(move |renamed| {
            renamed.name.ends_with("_proxy") && all.iter().all(|other| other.name != renamed.name)
        })
}

fn resources(tool: Tool, settings: &Settings) -> ResourceRequirements {
    if tool != Tool::Worker {
        return settings.resources.clone().unwrap_or_default();
    }
    let requests = [("cpu", "10m"), ("memory", "32Mi")]
        .map(|(name, amount)| (name.to_owned(), Quantity(amount.to_owned())));
    ResourceRequirements {
        requests: Some(requests.into()),
        ..ResourceRequirements::default()
    }
}

/// Returns the security context of a step, as listed in docs/decisions/builds.md.
fn security_context(tool: Tool, privileges: Privileges) -> SecurityContext {
    let (user, capabilities) = match privileges {
        Privileges::Privileged => {
            return SecurityContext {
                privileged: Some(true),
                run_as_user: Some(0),
                ..SecurityContext::default()
            };
        }
        Privileges::None => (USER, ""),
        Privileges::WriteFiles => (0, WRITE_FILES),
        Privileges::CreateRootfs => (0, CREATE_ROOTFS),
        Privileges::Chroot => (0, CHROOT),
    };
    let added: Vec<String> = capabilities.split_whitespace().map(str::to_owned).collect();
    // Instructions of a Dockerfile use setuid binaries, which the kernel counts as escalation.
    let escalates = privileges == Privileges::Chroot;
    SecurityContext {
        run_as_user: Some(user),
        run_as_group: Some(user),
        run_as_non_root: (user == USER).then_some(true),
        allow_privilege_escalation: Some(escalates),
        read_only_root_filesystem: (tool == Tool::Worker).then_some(true),
        capabilities: Some(Capabilities {
            add: Some(added).filter(|added| !added.is_empty()),
            drop: Some(vec!["ALL".to_owned()]),
        }),
        seccomp_profile: Some(SeccompProfile {
            type_: "RuntimeDefault".to_owned(),
            localhost_profile: None,
        }),
        // The default profile forbids mounts, even with all capabilities.
        app_armor_profile: escalates.then(|| AppArmorProfile {
            type_: "Unconfined".to_owned(),
            localhost_profile: None,
        }),
        ..SecurityContext::default()
    }
}
