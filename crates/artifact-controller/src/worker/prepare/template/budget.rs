//! Limits the memory and the time that the functions of a template can take. gotmpl limits only the
//! iterations of loops, so a few calls could double a text until no memory is left.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use gotmpl::{Result, TemplateError, Value};

/// Maximum total size of the arguments of all calls.
const MAX_BYTES: usize = 16 << 20;
/// What an argument costs beyond its text, which limits the number of calls.
const BYTES_PER_ARGUMENT: usize = 16;
/// The largest width that gotmpl's `printf` pads to.
const MAX_WIDTH: usize = 65_535;

/// The bytes that one run of a template has used. Clones share them.
#[derive(Clone, Default)]
pub(super) struct Budget(Arc<AtomicUsize>);

impl Budget {
    /// Charges for an argument of a function.
    pub(super) fn charge(&self, argument: &Value) -> Result<()> {
        self.spend(size(argument))
    }

    /// The function `printf`, whose result can be far larger than its arguments.
    pub(super) fn printf(&self, arguments: &[Value]) -> Result<Value> {
        if let [Value::String(format), values @ ..] = arguments {
            let largest = values.iter().map(size).max().unwrap_or_default();
            for verb in format.split('%').skip(1) {
                self.spend(largest + padding(verb))?;
            }
        }
        // gotmpl offers its own `printf` only to templates.
        let indexes: Vec<String> = (0..arguments.len())
            .map(|index| format!("(index . {index})"))
            .collect();
        let call = format!("{{{{ printf {} }}}}", indexes.join(" "));
        let text = gotmpl::execute(&call, &Value::List(arguments.into()))?;
        Ok(Value::String(text.into()))
    }

    fn spend(&self, bytes: usize) -> Result<()> {
        if self.0.fetch_add(bytes, Ordering::Relaxed) + bytes > MAX_BYTES {
            let reason = format!("the functions get more than {MAX_BYTES} bytes of arguments");
            return Err(TemplateError::Exec(reason));
        }
        Ok(())
    }
}

fn size(value: &Value) -> usize {
    BYTES_PER_ARGUMENT
        + match value {
            Value::String(text) => text.len(),
            Value::Map(values) => values
                .iter()
                .map(|(key, value)| key.len() + size(value))
                .sum(),
            _ => 0,
        }
}

/// Returns at least the width and the precision at the start of the text after a `%`.
fn padding(verb: &str) -> usize {
    let flags = verb.split(char::is_alphabetic).next().unwrap_or_default();
    let numbers: usize = flags
        .split(|character: char| !character.is_ascii_digit())
        .filter(|digits| !digits.is_empty())
        .map(|digits| digits.parse().unwrap_or(MAX_WIDTH).min(MAX_WIDTH))
        .sum();
    numbers + MAX_WIDTH * flags.matches('*').count()
}
