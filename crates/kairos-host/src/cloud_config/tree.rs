//! Turns YAML into a tree by the rules of go-yaml, and checks the types in `users` on the way. An
//! error that a visitor returns gets the line of its value from the parser.

use std::cell::Cell;
use std::fmt;

use serde::de::{
    DeserializeSeed, Deserializer, EnumAccess, Error, IgnoredAny, MapAccess, SeqAccess,
    VariantAccess as _, Visitor,
};
use serde_json::{Map, Value};

use super::{Mistake, MistakeKind};

/// Maximum nesting of lists and maps.
pub(super) const MAX_DEPTH: usize = 100;
/// Maximum number of keys and values. An alias counts as often as it is used.
pub(super) const MAX_VALUES: usize = 200_000;
/// A text counts as one more value for each this many bytes.
const BYTES_PER_VALUE: usize = 64;
/// The key whose maps are merged into the map around it.
const MERGE_KEY: &str = "<<";
/// go-yaml reads these texts as booleans where it needs one.
const YES_OR_NO: &str = "y Y yes Yes YES on On ON n N no No NO off Off OFF";
/// The fields of a user that yip reads.
const USER_FIELDS: [(&str, Shape); 14] = [
    ("name", Shape::Text),
    ("passwd", Shape::Text),
    ("gecos", Shape::Text),
    ("homedir", Shape::Text),
    ("primary_group", Shape::Text),
    ("shell", Shape::Text),
    ("uid", Shape::Text),
    ("groups", Shape::Texts),
    ("ssh_authorized_keys", Shape::Texts),
    ("lock_passwd", Shape::Boolean),
    ("no_create_home", Shape::Boolean),
    ("no_log_init", Shape::Boolean),
    ("no_user_group", Shape::Boolean),
    ("system", Shape::Boolean),
];

/// What Kairos accepts at a place. It accepts an empty value everywhere.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Shape {
    Any,
    Config,
    LaterDocument,
    Users,
    User,
    Texts,
    Text,
    Boolean,
}

/// Returns the first document. Fails at the key with the path `wanted`, to learn its line.
pub(super) fn read(text: &str, wanted: &[String]) -> Result<Value, Mistake> {
    let mut config = None;
    for document in yaml_serde::Deserializer::from_str(text) {
        let (shape, kind) = match config {
            None => (Shape::Config, MistakeKind::Syntax),
            Some(_) => (Shape::LaterDocument, MistakeKind::SecondDocument),
        };
        let kind = Cell::new(kind);
        let reader = Reader {
            kind: &kind,
            values: &Cell::new(0),
            depth: 0,
            field: "the top level",
            shape,
            is_merged: false,
            wanted,
        };
        let value = reader.deserialize(document).map_err(|error| Mistake {
            line: error.location().map_or(1, |location| location.line()),
            kind: kind.get(),
        })?;
        config.get_or_insert(value);
    }
    Ok(config.unwrap_or_default())
}

/// Reads one value.
#[derive(Clone, Copy)]
struct Reader<'a> {
    /// What an error means. The parser's own errors leave it unchanged.
    kind: &'a Cell<MistakeKind>,
    /// The number of values in the document so far.
    values: &'a Cell<usize>,
    depth: usize,
    field: &'static str,
    shape: Shape,
    /// Whether this is the value of a merge key: a map of this shape, or a list of such maps.
    is_merged: bool,
    /// The path from this value to the key at which to fail. Empty if that key is elsewhere.
    wanted: &'a [String],
}

impl Reader<'_> {
    fn fail<T, E: Error>(self, kind: MistakeKind) -> Result<T, E> {
        self.kind.set(kind);
        Err(E::custom("invalid cloud config"))
    }

    fn wrong_type<T, E: Error>(self) -> Result<T, E> {
        let expected = match self.shape {
            Shape::LaterDocument => return self.fail(MistakeKind::SecondDocument),
            Shape::Any | Shape::Config | Shape::User => "a map",
            Shape::Users | Shape::Texts => "a list",
            Shape::Text => "a text",
            Shape::Boolean => "true or false",
        };
        let field = self.field;
        self.fail(MistakeKind::WrongType { field, expected })
    }

    fn count<E: Error>(self, bytes: usize) -> Result<(), E> {
        let values = self.values.get() + 1 + bytes / BYTES_PER_VALUE;
        self.values.set(values);
        if values > MAX_VALUES || self.depth > MAX_DEPTH {
            return self.fail(MistakeKind::Limit);
        }
        Ok(())
    }

    fn child(self, field: &'static str, shape: Shape) -> Self {
        Self {
            depth: self.depth + 1,
            field,
            shape,
            is_merged: false,
            ..self
        }
    }

    /// Returns the reader for what lies below this key or index.
    fn below(self, segment: &impl fmt::Display) -> Self {
        let wanted = match self.wanted {
            [first, rest @ ..] if *first == segment.to_string() => rest,
            _ => &[],
        };
        Self { wanted, ..self }
    }

    fn value_of(self, key: &str) -> Self {
        let user_field = USER_FIELDS.iter().find(|(name, _)| *name == key);
        match (self.shape, key, user_field) {
            (_, MERGE_KEY, _) => Self {
                is_merged: true,
                ..self.child(MERGE_KEY, self.shape)
            },
            (Shape::Config, "users", _) => self.child("users", Shape::Users),
            (Shape::User, _, Some(&(name, shape))) => self.child(name, shape),
            _ => self.child("", Shape::Any),
        }
    }

    fn scalar<E: Error>(self, value: Value) -> Result<Value, E> {
        self.count(value.as_str().map_or(0, str::len))?;
        let fits = match self.shape {
            Shape::Any | Shape::Text => true,
            Shape::Boolean => value.is_boolean() || YES_OR_NO.split(' ').any(|word| value == word),
            _ => false,
        };
        if self.is_merged || !fits && !value.is_null() {
            return self.wrong_type();
        }
        Ok(value)
    }
}

impl<'de> DeserializeSeed<'de> for Reader<'_> {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Reader<'_> {
    type Value = Value;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a value")
    }

    fn visit_none<E: Error>(self) -> Result<Value, E> {
        self.scalar(Value::Null)
    }

    fn visit_unit<E: Error>(self) -> Result<Value, E> {
        self.scalar(Value::Null)
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<Value, E> {
        self.scalar(value.into())
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<Value, E> {
        self.scalar(value.into())
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<Value, E> {
        self.scalar(value.into())
    }

    // JSON cannot hold every number of the next three types, so they become text.
    fn visit_i128<E: Error>(self, value: i128) -> Result<Value, E> {
        self.visit_str(&value.to_string())
    }

    fn visit_u128<E: Error>(self, value: u128) -> Result<Value, E> {
        self.visit_str(&value.to_string())
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<Value, E> {
        self.visit_str(&value.to_string())
    }

    fn visit_str<E: Error>(self, value: &str) -> Result<Value, E> {
        self.scalar(value.into())
    }

    /// Reads a value with a tag such as `!name`, which go-yaml ignores.
    fn visit_enum<A: EnumAccess<'de>>(self, tagged: A) -> Result<Value, A::Error> {
        tagged.variant::<IgnoredAny>()?.1.newtype_variant_seed(self)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Value, A::Error> {
        self.count(0)?;
        let reader = match self.shape {
            _ if self.is_merged => self.value_of(MERGE_KEY),
            Shape::Any => self.child("", Shape::Any),
            Shape::Users => self.child("an entry of users", Shape::User),
            Shape::Texts => self.child(self.field, Shape::Text),
            _ => return self.wrong_type(),
        };
        let mut list = Vec::new();
        let reader_at = |index: usize| {
            if self.is_merged {
                reader
            } else {
                reader.below(&index)
            }
        };
        while let Some(item) = items.next_element_seed(reader_at(list.len()))? {
            list.push(item);
        }
        Ok(list.into())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Value, A::Error> {
        self.count(0)?;
        if !matches!(self.shape, Shape::Any | Shape::Config | Shape::User) {
            return self.wrong_type();
        }
        let mut map = Map::new();
        while let Some(key) = entries.next_key_seed(Key(self, &map))? {
            let mut reader = self.value_of(&key);
            if !reader.is_merged {
                reader = reader.below(&key);
            }
            let value = entries.next_value_seed(reader)?;
            map.insert(key, value);
        }
        let merged = match map.remove(MERGE_KEY) {
            Some(Value::Array(maps)) => maps,
            other => Vec::from_iter(other),
        };
        for other in merged {
            let Value::Object(other) = other else {
                return self.value_of(MERGE_KEY).wrong_type();
            };
            for (key, value) in other {
                map.entry(key).or_insert(value);
            }
        }
        Ok(map.into())
    }
}

/// Reads a key that this map does not have yet. As in Kairos, a list or a map is not a key, so an
/// unquoted `{{ template }}` is a syntax error.
struct Key<'a>(Reader<'a>, &'a Map<String, Value>);

impl<'de> DeserializeSeed<'de> for Key<'_> {
    type Value = String;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<String, D::Error> {
        deserializer.deserialize_str(self)
    }
}

impl Visitor<'_> for Key<'_> {
    type Value = String;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a key")
    }

    fn visit_str<E: Error>(self, key: &str) -> Result<String, E> {
        let Self(reader, map) = self;
        reader.count(key.len())?;
        if map.contains_key(key) {
            return reader.fail(MistakeKind::RepeatedKey);
        }
        if reader.wanted == [key] {
            return reader.fail(MistakeKind::UnknownKey);
        }
        Ok(key.to_owned())
    }
}
