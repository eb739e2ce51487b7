//! The worker binary, which runs the steps of a build inside the builder Pod.

fn main() -> std::process::ExitCode {
    artifact_controller::worker::main()
}
