//! Logs as text or JSON on stderr.

use std::fmt;
use std::io::{IsTerminal as _, stderr};

use anyhow::Context as _;
use clap::ValueEnum;
use serde_json::{Map, Value};
use tracing::{Event, Subscriber};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::{LevelFilter, filter_fn};
use tracing_subscriber::fmt::format::{self, JsonFields, Writer};
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormattedFields};
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::registry::{LookupSpan, Scope};
use tracing_subscriber::util::SubscriberInitExt as _;

/// The module of kube that logs response bodies, which contain other users' data. It is off at
/// every level.
const TARGET_WITH_BODIES: &str = "kube_client::client";

/// Format of the log lines.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum LogFormat {
    /// Lines for people.
    Text,
    /// One flat JSON object per line.
    Json,
}

/// Writes the logs of this process to stderr in the given format. The level is a word such as
/// `info`, or directives such as `info,kube=debug`.
pub(crate) fn init(format: LogFormat, level: &str) -> anyhow::Result<()> {
    let filter = filter(level).with_context(|| {
        format!(
            "failed to read the log level {level:?}; write error, warn, info, debug or trace, or \
         \"info,module=debug\""
        )
    })?;
    let lines = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(stderr);
    let no_bodies = filter_fn(|metadata| metadata.target() != TARGET_WITH_BODIES);
    match format {
        LogFormat::Text => {
            let text = lines.with_ansi(stderr().is_terminal());
            text.finish().with(no_bodies).try_init()
        }
        LogFormat::Json => {
            let json = lines.fmt_fields(JsonFields::new()).event_format(FlatJson);
            json.finish().with(no_bodies).try_init()
        }
    }
    .context("failed to set up logging")
}

/// Returns `None` for an invalid level. The library takes any unknown word for the name of a
/// module, and then logs nothing else.
fn filter(level: &str) -> Option<EnvFilter> {
    // A list of modules must not silence the others.
    let mut directives = vec!["info".to_owned()];
    for directive in level.trim().trim_end_matches(',').split(',') {
        let (module, level) = directive.rsplit_once('=').unwrap_or(("", directive));
        let level: LevelFilter = match level.trim() {
            "" => return None,
            // The spelling of syslog, Python and logrus.
            level if level.eq_ignore_ascii_case("warning") => LevelFilter::WARN,
            level => level.parse().ok()?,
        };
        match module.trim() {
            "" => directives[0] = level.to_string(),
            module => directives.push(format!("{module}={level}")),
        }
    }
    EnvFilter::builder().parse(directives.join(",")).ok()
}

/// Writes an event and the fields of its spans as one JSON object without nesting. If a key occurs
/// twice, the innermost value wins. The library's own format nests spans, and repeats the key
/// `name`.
struct FlatJson;

impl<S: Subscriber + for<'a> LookupSpan<'a>> FormatEvent<S, JsonFields> for FlatJson {
    fn format_event(
        &self,
        context: &FmtContext<'_, S, JsonFields>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let parse =
            |json: &str| serde_json::from_str::<Map<String, Value>>(json).unwrap_or_default();
        let mut line = Map::new();
        for span in context.event_scope().into_iter().flat_map(Scope::from_root) {
            // Skip kube's own span, which would name the object a second time.
            if !span.metadata().target().starts_with("kube_runtime")
                && let Some(fields) = span.extensions().get::<FormattedFields<JsonFields>>()
            {
                line.extend(parse(fields));
            }
        }
        let mut own = String::new();
        format::json()
            .flatten_event(true)
            .with_current_span(false)
            .with_span_list(false)
            .format_event(context, Writer::new(&mut own), event)?;
        line.extend(parse(&own));
        writeln!(writer, "{}", Value::Object(line))
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Seek as _};

    use super::*;

    #[test]
    fn no_spelling_of_level_silences_log() {
        for (level, expected) in [
            ("warning", Some("warn")),
            ("WARN\n", Some("warn")),
            ("kube=debug", Some("kube=debug,info")),
            ("error, kube = Warning,", Some("kube=warn,error")),
            ("verbose", None),
            ("info,kube=loud", None),
            ("", None),
        ] {
            let found = filter(level).map(|filter| filter.to_string());
            assert_eq!(found.as_deref(), expected, "{level}");
        }
    }

    #[test]
    fn json_line_is_flat_without_duplicate_keys() {
        let mut file = tempfile::tempfile().unwrap();
        let subscriber = tracing_subscriber::fmt()
            .with_writer(file.try_clone().unwrap())
            .fmt_fields(JsonFields::new())
            .event_format(FlatJson)
            .finish();
        tracing::subscriber::with_default(subscriber, || {
            let _object = tracing::info_span!("reconcile", name = "to-v2", node = "a").entered();
            let _node = tracing::info_span!("node", node = "b").entered();
            tracing::info!(node = "c", attempt = 2, "node entered a step");
        });
        let mut text = String::new();
        file.rewind().unwrap();
        file.read_to_string(&mut text).unwrap();
        assert_eq!(text.matches("\"node\":").count(), 1, "{text}");
        let mut line: Map<String, Value> = serde_json::from_str(&text).unwrap();
        assert!(line.remove("timestamp").is_some());
        let expected = serde_json::json!({
            "level": "INFO", "message": "node entered a step", "target": module_path!(),
            "name": "to-v2", "node": "c", "attempt": 2,
        });
        assert_eq!(Value::Object(line), expected);
    }
}
