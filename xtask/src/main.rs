//! The developer commands of this repository: `cargo xtask COMMAND`. Each command has a file or
//! directory. The other modules are shared by several commands.

mod agent;
mod arm64;
mod bench;
mod demo;
mod deny;
mod docs;
mod generate;
mod image;
mod inputs;
mod licenses;
mod links;
mod mutants;
mod output;
mod plugin;
mod release;
mod root;
mod suites;
mod test;
mod tidy;
mod workspace;

use std::process::ExitCode;

use clap::{Parser, Subcommand};

use workspace::Workspace;

/// Every developer command of this repository.
#[derive(Debug, Parser)]
#[command(name = "cargo xtask", bin_name = "cargo xtask")]
struct Arguments {
    #[command(subcommand)]
    command: Command,
    /// Also print the output of the compiler, and of checks and tests that pass.
    #[arg(long, short, global = true)]
    verbose: bool,
}

#[derive(Debug, Subcommand)]
enum Command {
    Generate(generate::Arguments),
    Tidy(tidy::Arguments),
    Test(test::Arguments),
    Deny(deny::Arguments),
    /// Collect the licenses of the crates, which the images and the plugin carry.
    Licenses,
    Image(image::Arguments),
    Plugin(plugin::Arguments),
    Release(release::Arguments),
    Arm64(arm64::Arguments),
    /// Build the node agent as a static binary, which tests with real nodes put into an image.
    Agent,
    Bench(bench::Arguments),
    Mutants(mutants::Arguments),
    Demo(demo::Arguments),
    Docs(docs::Arguments),
    /// Prepare real nodes. `test` and `demo` run this under sudo.
    #[command(hide = true)]
    Prepare {
        preparation: root::Preparation,
    },
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    output::set_verbose(arguments.verbose);
    match run(&arguments.command) {
        Ok(code) => code,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(command: &Command) -> anyhow::Result<ExitCode> {
    // `prepare` does not load the workspace, because root must not run cargo in the checkout.
    let workspace = Workspace::load;
    match command {
        Command::Generate(arguments) => generate::run(&workspace()?, arguments),
        Command::Tidy(arguments) => tidy::run(&workspace()?, arguments),
        Command::Test(arguments) => test::run(&workspace()?, arguments),
        Command::Deny(arguments) => deny::run(&workspace()?, arguments),
        Command::Licenses => licenses::run(&workspace()?),
        Command::Image(arguments) => image::run(&workspace()?, arguments),
        Command::Plugin(arguments) => plugin::run(&workspace()?, arguments),
        Command::Release(arguments) => release::run(&workspace()?, arguments),
        Command::Arm64(arguments) => arm64::run(&workspace()?, arguments),
        Command::Agent => agent::run(&workspace()?),
        Command::Bench(arguments) => bench::run(&workspace()?, arguments),
        Command::Mutants(arguments) => mutants::run(&workspace()?, arguments),
        Command::Demo(arguments) => demo::run(&workspace()?, arguments),
        Command::Docs(arguments) => docs::run(&workspace()?, arguments),
        Command::Prepare { preparation } => preparation.run().map(|()| ExitCode::SUCCESS),
    }
}
