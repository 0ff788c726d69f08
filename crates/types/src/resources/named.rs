//! Amounts by name in files, in whole units: `{"cpus": 2, "mem": 1024}`.

use super::{AmountError, Amounts};
use crate::kind::{KINDS, ResourceKind};
use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{DeserializeSeed, Error, MapAccess, Visitor},
};
use std::fmt;

/// Whole units of some kinds, under Mesos' names.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Units(pub [Option<f64>; KINDS]);

impl Serialize for Units {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let named = ResourceKind::NAMES.into_iter().zip(self.0);
        serializer.collect_map(named.filter_map(|(name, units)| Some((name, units?))))
    }
}

impl<'de> Deserialize<'de> for Units {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        read(deserializer, &ResourceKind::NAMES).map(Self)
    }
}

/// Zeros are left out.
impl From<Amounts> for Units {
    fn from(amounts: Amounts) -> Self {
        Self(amounts.units().map(|units| (units > 0.0).then_some(units)))
    }
}

impl TryFrom<Units> for Amounts {
    type Error = AmountError;

    fn try_from(Units(given): Units) -> Result<Self, AmountError> {
        Self::from_units(given.map(Option::unwrap_or_default))
    }
}

/// For `#[serde(with)]`: amounts under the names of our messages, zeros included.
pub mod by_field {
    use super::{Amounts, Deserializer, Error, ResourceKind, Serializer, Units, read};

    pub fn serialize<S: Serializer>(amounts: &Amounts, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(ResourceKind::FIELDS.into_iter().zip(amounts.units()))
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Amounts, D::Error> {
        let units = read(deserializer, &ResourceKind::FIELDS)?;
        Units(units).try_into().map_err(Error::custom)
    }
}

fn read<'de, D: Deserializer<'de>>(
    deserializer: D,
    names: &'static [&'static str; KINDS],
) -> Result<[Option<f64>; KINDS], D::Error> {
    deserializer.deserialize_struct("resources", names, ByName(names))
}

struct ByName(&'static [&'static str; KINDS]);

impl<'de> Visitor<'de> for ByName {
    type Value = [Option<f64>; KINDS];

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "amounts by name: {}", self.0.join(", "))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let mut units = [None; KINDS];
        while let Some(kind) = map.next_key_seed(Name(self.0))? {
            if units[kind].replace(map.next_value()?).is_some() {
                return Err(Error::duplicate_field(self.0[kind]));
            }
        }
        Ok(units)
    }
}

/// Reads a name as its position.
struct Name(&'static [&'static str; KINDS]);

impl<'de> DeserializeSeed<'de> for Name {
    type Value = usize;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<usize, D::Error> {
        deserializer.deserialize_identifier(self)
    }
}

impl Visitor<'_> for Name {
    type Value = usize;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the name of a resource")
    }

    fn visit_str<E: Error>(self, name: &str) -> Result<usize, E> {
        let known = self.0.iter().position(|known| *known == name);
        known.ok_or_else(|| E::unknown_field(name, self.0))
    }
}
