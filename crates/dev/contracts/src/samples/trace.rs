//! Finds the names that a type stores. While a derived `Deserialize` reads a value, it passes the
//! names of all its fields or variants to the deserializer, also those that the value lacks.

use std::cell::RefCell;

use serde::de::value::{MapDeserializer, SeqDeserializer, StrDeserializer};
use serde::de::{
    DeserializeOwned, DeserializeSeed, Deserializer, EnumAccess, IntoDeserializer, VariantAccess,
    Visitor,
};
use serde_json::{Error, Result, Value, json};

/// A field or an enum value.
pub(super) struct Name {
    /// Such as `NodeStatus.step`.
    pub id: String,
    /// Whether the value that was read has it.
    pub is_present: bool,
    /// The JSON pointer of its struct or its enum.
    pointer: String,
    /// What a value that has it would have there.
    example: Value,
}

impl Name {
    /// Returns the value in which this name was missing, with the name.
    pub(super) fn add_to(self, value: &Value) -> Value {
        let mut value = value.clone();
        match (value.pointer_mut(&self.pointer).unwrap(), self.example) {
            (Value::Object(fields), Value::Object(field)) => fields.extend(field),
            (place, example) => *place = example,
        }
        value
    }
}

#[derive(Default)]
pub(super) struct Trace {
    names: RefCell<Vec<Name>>,
    replaces_enum_values: bool,
}

impl Trace {
    /// Returns a trace that reads an unknown word in the place of each enum value.
    pub(super) fn with_unknown_values() -> Self {
        Self {
            replaces_enum_values: true,
            ..Self::default()
        }
    }

    pub(super) fn read<T: DeserializeOwned>(&self, value: &Value) -> Result<T> {
        let pointer = String::new();
        T::deserialize(Reader {
            trace: self,
            value,
            pointer,
        })
    }

    pub(super) fn into_names(self) -> Vec<Name> {
        self.names.into_inner()
    }
}

struct Reader<'a> {
    trace: &'a Trace,
    value: &'a Value,
    pointer: String,
}

impl<'a> Reader<'a> {
    fn child(&self, key: &str, value: &'a Value) -> Self {
        let key = key.replace('~', "~0").replace('/', "~1");
        Self {
            trace: self.trace,
            value,
            pointer: format!("{}/{key}", self.pointer),
        }
    }

    fn read_struct<V: Visitor<'a>>(
        self,
        name: &str,
        fields: &[&str],
        visitor: V,
    ) -> Result<V::Value> {
        for field in fields {
            // An empty value would hide the names within its type.
            let is_present = ![Value::Null, json!([])].contains(&self.value[field]);
            self.note(
                format!("{name}.{field}"),
                is_present,
                json!({*field: "VALUE"}),
            );
        }
        self.deserialize_any(visitor)
    }

    fn note(&self, id: String, is_present: bool, example: Value) {
        let pointer = self.pointer.clone();
        let name = Name {
            id,
            is_present,
            pointer,
            example,
        };
        self.trace.names.borrow_mut().push(name);
    }
}

impl<'a> IntoDeserializer<'a, Error> for Reader<'a> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

impl<'a> Deserializer<'a> for Reader<'a> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value> {
        match self.value {
            Value::Object(fields) => visitor.visit_map(MapDeserializer::new(
                fields
                    .iter()
                    .map(|(key, value)| (key.as_str(), self.child(key, value))),
            )),
            Value::Array(items) => visitor.visit_seq(SeqDeserializer::new(
                items
                    .iter()
                    .enumerate()
                    .map(|(index, item)| self.child(&index.to_string(), item)),
            )),
            value => value.deserialize_any(visitor),
        }
    }

    fn deserialize_option<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value> {
        match self.value {
            Value::Null => visitor.visit_none(),
            _ => visitor.visit_some(self),
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'a>>(self, _: &str, visitor: V) -> Result<V::Value> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_struct<V: Visitor<'a>>(
        self,
        name: &str,
        fields: &[&str],
        visitor: V,
    ) -> Result<V::Value> {
        self.read_struct(name, fields, visitor)
    }

    fn deserialize_enum<V: Visitor<'a>>(
        self,
        name: &str,
        variants: &[&str],
        visitor: V,
    ) -> Result<V::Value> {
        let (stored, content) = match self.value.as_object().and_then(|map| map.iter().next()) {
            Some((variant, content)) => (variant.as_str(), self.child(variant, content)),
            None if self.trace.replaces_enum_values => ("Later", self.child("", &Value::Null)),
            None => (
                self.value.as_str().unwrap_or_default(),
                self.child("", &Value::Null),
            ),
        };
        // An `OsString` has a variant for Windows.
        for variant in variants.iter().filter(|_| name != "OsString") {
            self.note(
                format!("{name}.{variant}"),
                *variant == stored,
                json!(variant),
            );
        }
        visitor.visit_enum(Variant {
            name: stored,
            content,
        })
    }

    serde::forward_to_deserialize_any! {
        <W: Visitor<'a>>
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf unit unit_struct
        seq tuple tuple_struct map identifier ignored_any
    }
}

struct Variant<'a> {
    name: &'a str,
    content: Reader<'a>,
}

impl<'a> EnumAccess<'a> for Variant<'a> {
    type Error = Error;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'a>>(self, seed: S) -> Result<(S::Value, Self)> {
        Ok((
            seed.deserialize(StrDeserializer::<Error>::new(self.name))?,
            self,
        ))
    }
}

impl<'a> VariantAccess<'a> for Variant<'a> {
    type Error = Error;

    fn unit_variant(self) -> Result<()> {
        Ok(())
    }

    fn newtype_variant_seed<S: DeserializeSeed<'a>>(self, seed: S) -> Result<S::Value> {
        seed.deserialize(self.content)
    }

    fn tuple_variant<V: Visitor<'a>>(self, _: usize, visitor: V) -> Result<V::Value> {
        self.content.deserialize_any(visitor)
    }

    fn struct_variant<V: Visitor<'a>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        self.content.read_struct(self.name, fields, visitor)
    }
}
