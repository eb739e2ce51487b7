//! Parses selected fields of a JSON document, within a memory limit. Pure.

use std::cell::Cell;
use std::fmt;

use serde::de::{DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Value};

/// Length at which strings are truncated in an object that has a size limit. A termination
/// message, the longest string that a controller needs in full, has at most 4 KiB.
const MAX_STRING_BYTES: usize = 8 << 10;
/// Estimated memory of a parsed JSON object and of any other value, without their contents.
const OBJECT_OVERHEAD_BYTES: usize = 256;
const VALUE_OVERHEAD_BYTES: usize = 32;
/// Suffixes of the fields that hold times, by the Kubernetes API conventions.
const TIME_SUFFIXES: [&str; 3] = ["Time", "Timestamp", "At"];

/// The part of a JSON value to parse. For an array, it applies to each element.
#[derive(Clone, Copy, Debug)]
pub enum Fields {
    /// Everything except `managedFields`, which is often half of an object and can be nested deeper
    /// than `serde_json` allows.
    All,
    /// Only these keys of an object.
    Only(&'static [(&'static str, Fields)]),
}

impl Fields {
    fn for_key(self, key: &str) -> Option<Self> {
        match self {
            Self::All => (key != "managedFields").then_some(Self::All),
            Self::Only(keys) => keys
                .iter()
                .find_map(|(name, fields)| (*name == key).then_some(*fields)),
        }
    }
}

/// Builds [`Fields`]: `fields! {"metadata": METADATA, "spec": {"nodeName"}, "status"}`.
macro_rules! fields {
    (@value) => { Fields::All };
    (@value {$($nested:tt)*}) => { fields! {$($nested)*} };
    (@value $constant:ident) => { $constant };
    ($($key:literal $(: $value:tt)?),* $(,)?) => {
        Fields::Only(&[$(($key, fields!(@value $($value)?))),*])
    };
}
pub(super) use fields;

/// Returns the selected fields of a document. Fails if they need more than about `max_bytes` of
/// memory. Fields that are not selected are skipped without allocation, at any nesting depth.
pub(super) fn project(
    json: &[u8],
    fields: Fields,
    max_bytes: Option<usize>,
) -> serde_json::Result<Value> {
    let bytes_left = max_bytes.map(Cell::new);
    let projection = Projection {
        fields,
        bytes_left: bytes_left.as_ref(),
    };
    projection.deserialize(&mut serde_json::Deserializer::from_slice(json))
}

#[derive(Clone, Copy)]
struct Projection<'a> {
    fields: Fields,
    bytes_left: Option<&'a Cell<usize>>,
}

impl Projection<'_> {
    fn charge<E: Error>(self, bytes: usize) -> Result<(), E> {
        if let Some(bytes_left) = self.bytes_left {
            let rest = bytes_left.get().checked_sub(bytes);
            bytes_left.set(rest.ok_or_else(|| E::custom("the object is too large"))?);
        }
        Ok(())
    }
}

impl<'de> DeserializeSeed<'de> for Projection<'_> {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        self.charge(VALUE_OVERHEAD_BYTES)?;
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Projection<'_> {
    type Value = Value;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a JSON value")
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_i64<E>(self, value: i64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_u64<E>(self, value: u64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_f64<E>(self, value: f64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Value, E> {
        let text = match self.bytes_left {
            Some(_) => &text[..text.floor_char_boundary(MAX_STRING_BYTES)],
            None => text,
        };
        self.charge(text.len())?;
        Ok(text.into())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<Value, A::Error> {
        let mut array = Vec::new();
        while let Some(element) = elements.next_element_seed(self)? {
            array.push(element);
        }
        Ok(Value::Array(array))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Value, A::Error> {
        self.charge(OBJECT_OVERHEAD_BYTES)?;
        let mut object = Map::new();
        while let Some(key) = entries.next_key::<String>()? {
            let Some(fields) = self.fields.for_key(&key) else {
                entries.next_value::<IgnoredAny>()?;
                continue;
            };
            self.charge(key.len())?;
            let mut value = entries.next_value_seed(Self { fields, ..self })?;
            if let Some(clamped) = value.as_str().and_then(|text| clamp_time(&key, text)) {
                value = clamped.into();
            }
            object.insert(key, value);
        }
        Ok(Value::Object(object))
    }
}

/// Returns the nearest supported time if this field holds a time before 1970 or after 2999.
fn clamp_time(key: &str, text: &str) -> Option<&'static str> {
    if !text.ends_with('Z') || !TIME_SUFFIXES.iter().any(|suffix| key.ends_with(suffix)) {
        return None;
    }
    // The year may have a sign, or more than four digits.
    let year_length = text.get(1..)?.find('-')? + 1;
    match text[..year_length].parse::<i64>().ok()? {
        ..1970 => Some("1970-01-01T00:00:00Z"),
        1970..3000 => None,
        3000.. => Some("2999-12-31T23:59:59Z"),
    }
}
