use std::fmt;

use prost::{Message, Name};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use crate::WriteError;

/// Writes a message as YAML, with the field names of Envoy's documentation. Private keys are written too.
///
/// ```
/// use portolan_files::to_yaml;
/// use portolan_resources::build;
///
/// let server = build::strict_dns_cluster("control_plane", "xds.example", 18000);
/// let bootstrap = to_yaml(&build::bootstrap(build::node("edge-1", "edge"), server))?;
/// assert!(bootstrap.starts_with("node:\n  id: edge-1\n  cluster: edge\n"));
/// # Ok::<(), portolan_files::WriteError>(())
/// ```
///
/// # Errors
/// The message, or one in an `Any`, is not part of the xDS APIs.
pub fn to_yaml<M: Message + Name>(message: &M) -> Result<String, WriteError> {
    let tree: Tree = serde_json::from_str(&crate::to_json(message)?)
        .map_err(|error| WriteError(error.to_string()))?;
    serde_saphyr::to_string(&tree).map_err(|error| WriteError(error.to_string()))
}

/// JSON with the order of its fields, and with whole numbers as integers. In metadata, Envoy reads the YAML `1.0` as a string.
#[derive(Deserialize, Serialize)]
#[serde(untagged)]
enum Tree {
    Integer(#[serde(deserialize_with = "whole")] i32),
    List(Vec<Self>),
    Object(Fields),
    Other(serde_json::Value),
}

struct Fields(Vec<(String, Tree)>);

fn whole<'de, D: Deserializer<'de>>(deserializer: D) -> Result<i32, D::Error> {
    let number = f64::deserialize(deserializer)?;
    let whole = Some(number as i32).filter(|whole| f64::from(*whole) == number);
    whole.ok_or_else(|| de::Error::custom("not an integer"))
}

impl<'de> Deserialize<'de> for Fields {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Self(Vec::new()))
    }
}

impl<'de> de::Visitor<'de> for Fields {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: de::MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some(field) = map.next_entry()? {
            self.0.push(field);
        }
        Ok(self)
    }
}

impl Serialize for Fields {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|(key, value)| (key, value)))
    }
}
