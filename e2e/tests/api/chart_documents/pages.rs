//! Finds the commands and manifests in a page of the documentation.

/// A command, a block of commands, or a manifest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Piece {
    /// Commands for a shell.
    Commands(String),
    /// A manifest in YAML.
    Manifest(String),
}

/// Binaries whose invocations are run even when they appear outside a code block.
const COMMANDS: [&str; 4] = ["kubectl ", "helm ", "cargo xtask ", "artifact-controller "];

/// Returns the pieces of a Markdown page in order: code blocks of a shell or of YAML, and commands
/// within sentences. Two words within a sentence only name a command, so they are not run.
pub(crate) fn pieces(page: &str) -> Vec<Piece> {
    let mut pieces = Vec::new();
    let mut block: Option<(String, String)> = None;
    for line in page.lines() {
        let fence = line.trim_start().strip_prefix("```");
        match (&mut block, fence) {
            (None, Some(language)) => block = Some((language.trim().to_owned(), String::new())),
            (Some((language, text)), Some(_)) => {
                // A diagram has nothing to run, and observe_controllers runs the query.
                if !["mermaid", "promql"].contains(&&**language) {
                    pieces.push(piece(language, text));
                }
                block = None;
            }
            (Some((_, text)), None) => {
                text.push_str(line);
                text.push('\n');
            }
            (None, None) => pieces.extend(within_sentence(line)),
        }
    }
    assert!(block.is_none(), "a block that does not end");
    pieces
}

fn piece(language: &str, text: &str) -> Piece {
    match language {
        "sh" => Piece::Commands(text.to_owned()),
        "console" => Piece::Commands(
            text.lines()
                .filter_map(|line| line.trim_start().strip_prefix("$ "))
                .flat_map(|line| [line, "\n"])
                .collect(),
        ),
        "yaml" => Piece::Manifest(text.to_owned()),
        other => {
            panic!(
                "a block of language \"{other}\": write sh, console or yaml, so that a test runs it"
            )
        }
    }
}

fn within_sentence(line: &str) -> impl Iterator<Item = Piece> {
    line.split('`')
        .skip(1)
        .step_by(2)
        .filter(|span| COMMANDS.iter().any(|command| span.starts_with(command)))
        .filter(|span| span.split_whitespace().count() > 2 && !span.ends_with("--help"))
        .map(|span| Piece::Commands(format!("{span}\n")))
}

/// Returns the commands in the notes that helm prints after an installation: the indented lines.
pub(crate) fn commands_of_notes(notes: &str) -> impl Iterator<Item = &str> {
    let (_, notes) = notes.split_once("NOTES:").unwrap_or_default();
    notes.lines().filter_map(|line| line.strip_prefix("  "))
}

#[test]
fn finds_blocks_and_inline_commands_in_order() {
    let page = "Do `kubectl get pods -A` or `kubectl drain`, not `rm x`.\n\
                \n  ```console\n  $ kubectl get nodes\n  NAME\n  ```\n\
                ```yaml\na: 1\n```\n```sh\nhelm list |\n  cat\n```\n";
    let expected = [
        Piece::Commands("kubectl get pods -A\n".to_owned()),
        Piece::Commands("kubectl get nodes\n".to_owned()),
        Piece::Manifest("a: 1\n".to_owned()),
        Piece::Commands("helm list |\n  cat\n".to_owned()),
    ];
    assert_eq!(pieces(page), expected);
}
