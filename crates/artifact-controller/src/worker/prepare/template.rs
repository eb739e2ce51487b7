//! Renders Dockerfile templates: the text/template of Go, by the crate gotmpl, with string values.
//! docs/reference/osartifact.md says what differs from Go.

mod budget;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use anyhow::{Result, anyhow, ensure};
use gotmpl::parse::{CommandNode, Expr, ListNode, Node, Parser, PipeNode, Pos, TextNode};
use gotmpl::{MissingKey, Template, TemplateError, Value};
use operator_runtime::names::truncate;

use crate::worker::report::list_names;
use budget::Budget;

/// Maximum size of a template, as of a Secret.
pub(crate) const MAX_INPUT_BYTES: usize = 1 << 20;
/// Maximum number of actions in a template.
const MAX_ACTIONS: usize = 20_000;
/// Maximum number of actions and texts that are rendered, with the repetitions of loops.
const MAX_NODES: usize = 1_000_000;
/// Maximum number and length of the names that one action reports. A warning shows only a few.
const MAX_NAMES: usize = 8;
const MAX_NAME_BYTES: usize = 80;
/// Maximum total number of loop iterations.
const MAX_ITERATIONS: u64 = 100_000;
/// Maximum size of the rendered text.
const MAX_OUTPUT_BYTES: usize = 8 << 20;

const NAME: &str = "Dockerfile";
/// A marker appended to each template. If it is not the last node of the top level, a block has no
/// `end`, or an `end` has no block. gotmpl reports neither.
const END: &str = "\0end";
/// Prefix of a marker that is not printed. It holds the line number of the next node.
const LINE: &str = "\0line ";
/// Prefix of a marker that is not printed. It holds the names of the missing values that the next
/// node prints, one in each line.
const PRINTS: &str = "\0prints ";
/// Functions that handle a missing value on purpose.
const TESTS: [&str; 6] = ["and", "eq", "len", "ne", "not", "or"];
/// How to keep a template of Kairos, such as one in a cloud config.
const LITERAL_BRACES: &str = r#"To keep literal braces, write {{ "{{" }} instead of {{"#;
/// The function through which each argument of a function and of `range` passes. It charges the
/// [`Budget`], and hides the empty values that [`render`] has added for the missing ones.
const ARGUMENT: &str = "\0argument";

/// The result of a template.
pub(crate) struct Rendered {
    pub(crate) text: String,
    /// The names of the missing values that the template has printed as empty text.
    missing: BTreeSet<String>,
    /// The names of the values in the template that are one line with a line break, as from `echo`.
    with_line_break: BTreeSet<String>,
}

impl Rendered {
    /// Returns the warnings about values. `place` is where to set the missing ones.
    pub(crate) fn warnings(&self, place: &str) -> Vec<String> {
        let missing = list_names(&self.missing).map(|names| {
            format!(
                "The Dockerfile has empty text for these missing template values: {names}. Set \
                 them in {place}. {LITERAL_BRACES}."
            )
        });
        let with_line_break = list_names(&self.with_line_break).map(|names| {
            format!(
                "These template values end with a line break, which counts in comparisons and \
                 ends an instruction: {names}. Store them without it."
            )
        });
        missing.into_iter().chain(with_line_break).collect()
    }
}

/// What [`instrument`] learns about the values of a template.
struct Names<'a> {
    given: &'a BTreeMap<String, String>,
    /// The names of all values that the template refers to.
    mentioned: BTreeSet<String>,
    /// The names of the missing values from which each variable was last assigned.
    variables: BTreeMap<String, BTreeSet<String>>,
}

/// Renders a template: `{{ .KEY }}` becomes the value of the key, or nothing if there is none. An
/// error names the line, and may quote values.
pub(crate) fn render(source: &str, given: &BTreeMap<String, String>) -> Result<Rendered> {
    let mut names = Names {
        given,
        mentioned: BTreeSet::new(),
        variables: BTreeMap::new(),
    };
    let mut tree = parse(source)?;
    instrument(&mut tree, &mut names)?;
    let text = |text: &str| Value::String(text.into());
    let mut values: BTreeMap<Arc<str>, Value> = given
        .iter()
        .map(|(key, value)| (key.as_str().into(), text(value)))
        .collect();
    let template = template(tree, Value::Map(Arc::new(values.clone())));
    for name in &names.mentioned {
        values.entry(name.as_str().into()).or_insert(text(""));
    }
    let mut output = Output::default();
    let root = Value::Map(Arc::new(values));
    if let Err(error) = template.execute_template_fmt(&mut output, NAME, &root) {
        let reason = match error {
            TemplateError::Write if output.nodes > MAX_NODES => {
                format!("the loops repeat more than {MAX_NODES} actions and texts")
            }
            TemplateError::Write => {
                format!("the rendered text is larger than {MAX_OUTPUT_BYTES} bytes")
            }
            TemplateError::RangeIterLimit => {
                format!("the loops have more than {MAX_ITERATIONS} iterations")
            }
            TemplateError::UndefinedFunction(_) => format!("{error}. {LITERAL_BRACES}"),
            _ => error.to_string(),
        };
        return Err(at_line(output.line, &reason));
    }
    let is_echoed = |value: &String| value.ends_with('\n') && value.lines().count() == 1;
    let mut with_line_break = names.mentioned;
    with_line_break.retain(|name| given.get(name).is_some_and(is_echoed));
    Ok(Rendered {
        text: output.text,
        missing: output.missing,
        with_line_break,
    })
}

/// Returns the template with its functions. `given` is the map of the values that are not missing.
fn template(tree: ListNode, given: Value) -> Template {
    let budget = Budget::default();
    let for_printf = budget.clone();
    Template::new(NAME)
        .add_parse_tree(NAME, tree)
        .missing_key(MissingKey::Error)
        .max_range_iters(MAX_ITERATIONS)
        .func("printf", move |arguments| for_printf.printf(arguments))
        .func("index", index)
        .func(ARGUMENT, move |arguments| {
            let argument = match arguments.first() {
                Some(Value::Map(_)) => &given,
                other => other.unwrap_or(&Value::Nil),
            };
            budget.charge(argument)?;
            Ok(argument.clone())
        })
}

fn at_line(line: usize, reason: &str) -> anyhow::Error {
    anyhow!("template: {line}: {reason}")
}

fn parse(source: &str) -> Result<ListNode> {
    ensure!(
        source.len() <= MAX_INPUT_BYTES && source.matches("{{").count() <= MAX_ACTIONS,
        "template: it has more than {MAX_INPUT_BYTES} bytes or {MAX_ACTIONS} actions"
    );
    // After a comment, gotmpl 0.6.1 also trims the text behind it if only `{{-` asks for trimming.
    let mut source = source.replace("{{- /*", "{{- \"\"}}{{/*");
    // Parse the source without the marker first, so that an action without `}}` is reported before
    // it can swallow END.
    Parser::new(&source, "{{", "}}")?;
    source.push_str(END);
    let (mut tree, definitions) = Parser::new(&source, "{{", "}}")?.parse()?;
    if let Some(definition) = definitions.first() {
        return Err(unsupported(definition.pos.line));
    }
    match tree.nodes.last_mut() {
        Some(Node::Text(last)) if last.text.ends_with(END) => {
            last.text = last.text.trim_end_matches(END).into();
        }
        last => {
            let line = last.map_or(1, |node| line(node));
            let reason = "from here on, the number of blocks (if, with, range) and of ends differs";
            return Err(at_line(line, reason));
        }
    }
    Ok(tree)
}

/// Inserts a line marker before each node, because gotmpl's execution errors have no position,
/// [`PRINTS`] before each action, and the calls of [`ARGUMENT`].
fn instrument(list: &mut ListNode, names: &mut Names<'_>) -> Result<()> {
    for mut node in std::mem::take(&mut list.nodes) {
        let line = line(&node);
        let is_range = matches!(node, Node::Range(_));
        let mut markers = vec![format!("{LINE}{line}")];
        match &mut node {
            Node::Action(action) => {
                let missing = missing_values(&action.pipe, names);
                if let Some(variable) = action.pipe.decl.first() {
                    names.variables.insert(variable.to_string(), missing);
                } else if !missing.is_empty() {
                    markers.push(format!("{PRINTS}{}", Vec::from_iter(missing).join("\n")));
                }
                instrument_pipeline(&mut action.pipe, &mut names.mentioned);
            }
            Node::If(branch) | Node::With(branch) | Node::Range(branch) => {
                instrument_pipeline(&mut branch.pipe, &mut names.mentioned);
                if is_range {
                    branch.pipe.commands.push(argument_call(branch.pos, None));
                }
                instrument(&mut branch.body, names)?;
                if let Some(body) = &mut branch.else_body {
                    instrument(body, names)?;
                }
            }
            Node::Template(_) => return Err(unsupported(line)),
            _ => {}
        }
        for marker in markers {
            list.nodes.push(Node::Text(TextNode {
                pos: list.pos,
                text: marker.into(),
            }));
        }
        list.nodes.push(node);
    }
    Ok(())
}

/// Passes each argument of a function through [`ARGUMENT`], and collects the names of values.
fn instrument_pipeline(pipe: &mut PipeNode, mentioned: &mut BTreeSet<String>) {
    for mut command in std::mem::take(&mut pipe.commands) {
        let pos = command.pos;
        mentioned.extend(indexed_key(&command).map(str::to_owned));
        for expression in &mut command.args {
            instrument_expression(expression, mentioned);
        }
        if let [Expr::Identifier(_, function), arguments @ ..] = &mut command.args[..]
            // This function only looks up a value, however large the map is.
            && function != "index"
        {
            for argument in arguments {
                let inner = std::mem::replace(argument, Expr::Nil(pos));
                let call = PipeNode {
                    pos,
                    decl: Vec::new(),
                    commands: vec![argument_call(pos, Some(inner))],
                    is_assign: false,
                };
                *argument = Expr::Pipe(pos, call);
            }
        }
        if !pipe.commands.is_empty() {
            pipe.commands.push(argument_call(pos, None));
        }
        pipe.commands.push(command);
    }
}

fn instrument_expression(expression: &mut Expr, mentioned: &mut BTreeSet<String>) {
    match expression {
        Expr::Field(_, fields) | Expr::Variable(_, _, fields) => {
            mentioned.extend(fields.first().map(ToString::to_string));
        }
        Expr::Chain(_, inner, fields) => {
            mentioned.extend(fields.first().map(ToString::to_string));
            instrument_expression(inner, mentioned);
        }
        Expr::Pipe(_, inner) => instrument_pipeline(inner, mentioned),
        _ => {}
    }
}

/// Returns a call of [`ARGUMENT`]. Without an argument, it gets the result of the previous command.
fn argument_call(pos: Pos, argument: Option<Expr>) -> CommandNode {
    let function = Expr::Identifier(pos, ARGUMENT.into());
    let args = [function].into_iter().chain(argument).collect();
    CommandNode { pos, args }
}

/// Returns the key of a command such as `index . "my-name"`.
fn indexed_key(command: &CommandNode) -> Option<&str> {
    match &command.args[..] {
        [Expr::Identifier(_, function), _, Expr::String(_, key)] if function == "index" => {
            Some(key)
        }
        _ => None,
    }
}

/// Returns the first names of the missing values that become part of a pipeline's result.
fn missing_values(pipe: &PipeNode, names: &Names<'_>) -> BTreeSet<String> {
    let if_missing = |name: &str| {
        let missing = !names.given.contains_key(name);
        BTreeSet::from_iter(missing.then(|| truncate(name, MAX_NAME_BYTES)))
    };
    let mut missing = BTreeSet::new();
    for command in &pipe.commands {
        match (indexed_key(command), &command.args[..]) {
            (Some(key), _) => missing.extend(if_missing(key)),
            (_, [Expr::Identifier(_, function), ..]) if TESTS.contains(&function.as_str()) => {
                missing.clear();
            }
            (_, args) => missing.extend(args.iter().flat_map(|arg| {
                match arg {
                    Expr::Variable(_, name, fields) if fields.is_empty() => names
                        .variables
                        .get(name.as_str())
                        .cloned()
                        .unwrap_or_default(),
                    Expr::Field(_, fields) | Expr::Variable(_, _, fields) => {
                        fields.iter().flat_map(|name| if_missing(name)).collect()
                    }
                    Expr::Pipe(_, inner) => missing_values(inner, names),
                    _ => BTreeSet::new(),
                }
            })),
        }
    }
    missing.into_iter().take(MAX_NAMES).collect()
}

fn line(node: &Node) -> usize {
    let position = match node {
        Node::List(list) => list.pos,
        Node::Text(text) => text.pos,
        Node::Action(action) => action.pos,
        Node::If(branch) | Node::With(branch) | Node::Range(branch) => branch.pos,
        Node::Template(call) => call.pos,
        Node::Define(definition) => definition.pos,
        Node::Break(position) | Node::Continue(position) => *position,
    };
    position.line
}

fn unsupported(line: usize) -> anyhow::Error {
    let reason = "define, template and block are not supported. Write the text where it is used";
    at_line(line, reason)
}

/// The function `index` of Go, in which a missing value is an empty string too.
fn index(arguments: &[Value]) -> gotmpl::Result<Value> {
    let mut found = arguments.first().cloned().unwrap_or(Value::Nil);
    for key in arguments.iter().skip(1) {
        found = found.index(key)?;
    }
    Ok(match found {
        Value::Nil => Value::String("".into()),
        found => found,
    })
}

/// The rendered text, and what the markers have said.
#[derive(Default)]
struct Output {
    text: String,
    /// The line that is being rendered.
    line: usize,
    /// The number of nodes so far.
    nodes: usize,
    /// The names of the missing values that were printed.
    missing: BTreeSet<String>,
}

impl fmt::Write for Output {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        if let Some(line) = text.strip_prefix(LINE) {
            self.line = line.parse().map_err(|_| fmt::Error)?;
            self.nodes += 1;
            if self.nodes > MAX_NODES {
                return Err(fmt::Error);
            }
        } else if let Some(names) = text.strip_prefix(PRINTS) {
            self.missing.extend(names.lines().map(str::to_owned));
        } else if self.text.len() + text.len() > MAX_OUTPUT_BYTES {
            return Err(fmt::Error);
        } else {
            self.text.push_str(text);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rendered(source: &str) -> Result<String, String> {
        let values = [
            ("A", "x"),
            ("Base", "debian:13"),
            ("Count", "3"),
            ("Empty", ""),
            ("Packages", "vim curl"),
            ("Text", "<a&'\">"),
            ("my-name", "dash"),
        ]
        .map(|(key, value)| (key.to_owned(), value.to_owned()));
        render(source, &values.into())
            .map(|rendered| rendered.text)
            .map_err(|error| error.to_string())
    }

    /// Typical templates, with the output that Go 1.26 renders.
    const SAME_AS_GO: &[(&str, &str)] = &[
        // Values.
        ("FROM {{ .Base }}\nRUN a", "FROM debian:13\nRUN a"),
        ("{{.A}}|{{.Missing}}|{{ .Empty }}|{{$.A}}", "x|||x"),
        ("{{ index . \"my-name\" }}{{ index . \"missing\" }}", "dash"),
        (
            "{{ .A }}#${{.Count}}${A}$(cmd){% x %}{# y #} }} é",
            "x#$3${A}$(cmd){% x %}{# y #} }} é",
        ),
        ("{{ \"{{\" }} {{ `a\nb` }} {{ \"\\t}}\" }}", "{{ a\nb \t}}"),
        // Conditions.
        (
            "{{ if .A }}t{{ else }}f{{ end }}{{ if .Missing }}t{{ else }}f{{ end }}",
            "tf",
        ),
        (
            "{{ if .Empty }}1{{ else if .A }}2{{ else }}3{{ end }}|",
            "2|",
        ),
        (
            "{{ if .Empty }}1{{ else if .Empty }}2{{ else }}3{{ end }}|",
            "3|",
        ),
        ("{{ if .A }}{{ if .Empty }}1{{ end }}2{{ end }}3", "23"),
        (
            "{{ if eq .Count \"3\" }}t{{ end }}{{ if ne .A \"x\" }}t{{ end }}",
            "t",
        ),
        (
            "{{ if eq .Missing \"\" }}t{{ end }}{{ if ne .Missing \"\" }}t{{ end }}",
            "t",
        ),
        ("{{ if eq .A \"y\" \"x\" }}t{{ end }}", "t"),
        ("{{ if and .A (not .Missing) }}t{{ end }}", "t"),
        (
            "{{ if or .Missing .A }}t{{ end }}{{ if \"0\" }}t{{ end }}{{ if 0 }}t{{ end }}",
            "tt",
        ),
        ("{{ if lt (len .A) 2 }}short{{ end }}", "short"),
        (
            "{{ with .A }}{{ . }}{{ $.Count }}{{ else }}none{{ end }}",
            "x3",
        ),
        ("{{ with .Empty }}{{ . }}{{ else }}none{{ end }}", "none"),
        ("{{ with $y := .A }}{{ $y }}{{ end }}", "x"),
        // Defaults.
        (
            "{{ or .Missing \"default\" }} {{ or .A \"default\" }}",
            "default x",
        ),
        ("{{ .Missing | or \"default\" }}", "default"),
        // Loops.
        (
            "{{ range $name, $value := . }}{{ $name }}={{ $value }};{{ end }}",
            "A=x;Base=debian:13;Count=3;Empty=;Packages=vim curl;Text=<a&'\">;my-name=dash;",
        ),
        (
            "{{ range $i := 3 }}{{ $i }}{{ end }}{{ range 2 }}{{ . }}{{ end }}",
            "01201",
        ),
        ("{{ range 0 }}a{{ else }}none{{ end }}", "none"),
        (
            "{{ .Missing }}{{ range $name, $value := . }}{{ slice $name 0 1 }}{{ end }}",
            "ABCEPTm",
        ),
        (
            "{{ range 5 }}{{ if eq . 1 }}{{ continue }}{{ end }}{{ if eq . 3 }}{{ break }}{{ end \
             }}{{ . }}{{ end }}",
            "02",
        ),
        // Variables.
        ("{{ $x := .A }}{{ $x = \"q\" }}{{ $x }}", "q"),
        ("{{ $x := 1 }}{{ if .A }}{{ $x = 2 }}{{ end }}{{ $x }}", "2"),
        (
            "{{ $x := 1 }}{{ if .A }}{{ $x := 2 }}{{ end }}{{ $x }}",
            "1",
        ),
        (
            "{{ $x := 1 }}{{ range 3 }}{{ $x = . }}{{ end }}{{ $x }}",
            "2",
        ),
        // White space.
        ("a\n{{- if .A }}\nb\n{{- end }}\nc\n", "a\nb\nc\n"),
        ("a \n {{- .A }} \n {{ .A -}} \n b", "ax \n xb"),
        ("{{ if .A -}}\n  a\n{{- end }}\n", "a\n"),
        ("{{ .A -}}-{{- .A }}", "x-x"),
        ("{{- -3 }} {{ .A\n}}", "-3 x"),
        // Comments.
        ("FROM a\n{{/* c */}}RUN b", "FROM a\nRUN b"),
        ("FROM a\n{{- /* c */}}\nRUN b", "FROM a\nRUN b"),
        ("FROM a\n{{/* c */ -}}\nRUN b", "FROM a\nRUN b"),
        ("a {{- /* has }} and\nlines */ -}} b", "ab"),
        // Functions.
        ("{{ printf \"%s:%s\" .Base .Missing }}", "debian:13:"),
        (
            "{{ printf \"%05d|%-4s|%4s|%q|%x|%v\" 42 .A .A .A 255 true }}",
            "00042|x   |   x|\"x\"|ff|true",
        ),
        (
            "{{ printf \"%.2f%%\" 99.5 }} {{ printf \"%d\" .A }}",
            "99.50% %!d(string=x)",
        ),
        (
            "{{ .A | printf \"%s-%s\" \"b\" | printf \"%q\" }}",
            "\"b-x\"",
        ),
        (
            "{{ print 1 2 }} {{ print \"a\" \"b\" }} {{ print 1 \"a\" 2 }}",
            "1 2 ab 1a2",
        ),
        ("{{ println .A 1 }}", "x 1\n"),
        (
            "{{ .Packages | len }} {{ slice .Packages 0 3 }} {{ slice .Packages 4 }}",
            "8 vim curl",
        ),
        (
            "{{ html .Text }} {{ urlquery .Text }}",
            "&lt;a&amp;&#39;&#34;&gt; %3Ca%26%27%22%3E",
        ),
        ("{{ js .Text }}", "\\u003Ca\\u0026\\'\\\"\\u003E"),
        (
            "{{ 1_000 }} {{ 0x1F }} {{ 017 }} {{ 1.5 }} {{ 'a' }}",
            "1000 31 15 1.5 97",
        ),
    ];

    #[test]
    fn output_matches_go() {
        for (source, expected) in SAME_AS_GO {
            assert_eq!(rendered(source).as_deref(), Ok(*expected), "{source}");
        }
    }

    #[test]
    fn error_names_line_and_reason() {
        for (source, expected) in [
            (
                "a\n{{ .A.B }}",
                "2: execution error: can't evaluate field B in type string",
            ),
            (
                "\n{{ .Missing.B }}",
                "2: execution error: can't evaluate field B in type string",
            ),
            (
                "{{ if .A }}\n\n{{ upper .A }}{{ end }}",
                "3: undefined function: upper. To keep literal braces, write {{ \"{{\" }} \
                 instead of {{",
            ),
            (
                "{{ range .Packages }}\n{{ end }}",
                "1: cannot range over string",
            ),
            (
                "{{ if .Empty }}\n{{ else if eq .Count 3 }}{{ end }}",
                "2: execution error: incompatible types for comparison: string and int",
            ),
            (
                "a\n{{ .A == \"x\" }}",
                "2:7: expected closing delimiter, got Assign (\"=\")",
            ),
            ("a\n{{ .A", "2:6: unclosed action"),
            (
                "{{ range 1000000 }}{{ end }}",
                "1: the loops have more than 100000 iterations",
            ),
            (
                "{{ range 100 }}\n{{ printf \"%60000s%60000s\" $.A $.A }}{{ end }}",
                "2: the rendered text is larger than 8388608 bytes",
            ),
        ] {
            let expected = format!("template: {expected}");
            assert_eq!(rendered(source), Err(expected), "{source}");
        }
    }

    #[test]
    fn unbalanced_blocks_are_rejected() {
        for (source, line) in [
            ("a\n{{ if .A }}b", 2),
            ("a\n{{ if .Empty }}b", 2),
            ("a\n{{ range 2 }}{{ if .A }}b{{ end }}\nc", 2),
            ("a\nb{{ end }}c", 2),
            ("{{ end }}", 1),
            ("a{{ else }}b", 1),
            ("{{ if .A }}a{{ end }}\n{{ if .A }}b{{ end }}{{ end }}", 2),
        ] {
            let error = rendered(source).unwrap_err();
            let expected = format!("template: {line}: from here on, ");
            assert!(error.starts_with(&expected), "{source}: {error}");
        }
    }

    #[test]
    fn nested_templates_are_rejected() {
        for source in [
            "\n{{ define \"x\" }}a{{ end }}",
            "\n{{- block \"x\" . }}a{{ end }}",
            "\n{{ if .Empty }}{{ template \"x\" }}{{ end }}",
            "\n{{ template \"Dockerfile\" . }}",
        ] {
            let error = rendered(source).unwrap_err();
            let expected = "template: 2: define, template and block are not supported. ";
            assert!(error.starts_with(expected), "{source}: {error}");
        }
    }
}
