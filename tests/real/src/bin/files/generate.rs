//! Random messages of the schema, in all shapes that people write, and with values near the edges of the parsers.

use fastrand::Rng;
use prost_reflect::{DescriptorPool, FieldDescriptor, Kind, MessageDescriptor};

/// The fields that the tested Envoy lacks. It ignores them, whatever their values are.
const UNRELEASED: &str = include_str!("../../../../../proto/unreleased.txt");

/// The packages whose messages are generated. Together they have each kind of field.
const PACKAGES: [&str; 5] = [
    "envoy.config.cluster.v3",
    "envoy.config.core.v3",
    "envoy.config.route.v3",
    "envoy.type.matcher.v3",
    "envoy.type.v3",
];

const WELL_KNOWN: &str = "BoolValue BytesValue DoubleValue Duration Empty FloatValue Int32Value Int64Value ListValue \
                          StringValue Struct Struct Struct Timestamp UInt32Value UInt64Value Value Value";
const BOOLEANS: &str =
    "y Y yes Yes YES yEs n No on ON oN off true true false True tRUE FALSE t f 1 0";
const WORDS: &str = "~ null Null NULL nULL .inf .nan Infinity NaN web /a a-b é 12:30 2024-01-02 <<";
const NUMBERS: &str = "0 1 7 010 089 0x1F 0XfF +5 -5 -0 1.0 1.10 5. .5 1e3 1E2 1_000 0o17 2147483647 2147483648 -2147483649 \
                       4294967295 4294967296 0xFFFFFFFF 9007199254740993 9223372036854775808 18446744073709551615";
const DURATIONS: &str = "5s 0.25s 05s -1.5s -0.5s 0s 1.000000001s 315576000000s 500ms .5s";
const TIMES: &str = "2026-01-02T03:04:05Z 2026-01-02T03:04:05.5+01:30 1969-12-31T23:59:59.9Z";
const BYTES: &str = "aGk= aGk aGl a-_b a+/b YQ== YQ";

/// A document without its syntax.
#[derive(Debug)]
pub(crate) enum Tree {
    /// A scalar that can be written with or without quotes.
    Word(String),
    /// A scalar that needs quotes or a block.
    Text(String),
    List(Vec<Self>),
    Map(Vec<(String, Self)>),
}

pub(crate) struct Generator<'a> {
    pub(crate) rng: &'a mut Rng,
    pub(crate) pool: &'a DescriptorPool,
}

impl Generator<'_> {
    /// A file with one cluster. Envoy does not validate typed metadata, so its verdict depends only on the parsing.
    pub(crate) fn file(&mut self, name: &str) -> Tree {
        let typed = map([("a", self.any(3))]);
        let cluster = map([
            ("@type", type_url("envoy.config.cluster.v3.Cluster")),
            ("name", Tree::Text(name.to_owned())),
            ("metadata", map([("typed_filter_metadata", typed)])),
        ]);
        map([("resources", self.as_list(vec![cluster]))])
    }

    fn any(&mut self, depth: u8) -> Tree {
        let message = match self.rng.u8(..3) {
            0 => format!("google.protobuf.{}", self.one_of(WELL_KNOWN)),
            _ => {
                let all = self.pool.all_messages();
                let all =
                    all.filter(|it| PACKAGES.contains(&it.package_name()) && !it.is_map_entry());
                let chosen = self.rng.choice(all.collect::<Vec<_>>());
                chosen.expect("the packages exist").full_name().to_owned()
            }
        };
        let message = self.pool.get_message_by_name(&message);
        let message = message.expect("the type exists");
        let mut entries = match message.package_name() {
            "google.protobuf" if message.name() != "Empty" => {
                vec![("value".to_owned(), self.message(&message, depth))]
            }
            _ => self.fields(&message, depth),
        };
        let at = self.rng.usize(..=entries.len());
        entries.insert(at, ("@type".to_owned(), type_url(message.full_name())));
        Tree::Map(entries)
    }

    fn message(&mut self, message: &MessageDescriptor, depth: u8) -> Tree {
        let value = message.get_field_by_name("value");
        match (message.full_name().strip_prefix("google.protobuf."), value) {
            (Some("Any"), _) if depth > 0 => self.any(depth - 1),
            (Some("Any"), _) => map([]),
            (Some("Struct"), _) => self.object(2),
            (Some("Value"), _) => self.json(2),
            (Some("ListValue"), _) => Tree::List(vec![self.json(2), self.json(1)]),
            (Some("Duration"), _) if self.rng.u8(..8) > 0 => Tree::Word(self.one_of(DURATIONS)),
            (Some("Timestamp"), _) => Tree::Text(self.one_of(TIMES)),
            (Some(_), Some(value)) if self.rng.u8(..8) > 0 => self.single(&value, depth),
            _ => Tree::Map(self.fields(message, depth)),
        }
    }

    fn fields(&mut self, message: &MessageDescriptor, depth: u8) -> Vec<(String, Tree)> {
        let mut fields: Vec<_> = message.fields().collect();
        fields.retain(|field| !UNRELEASED.lines().any(|name| name == field.full_name()));
        self.rng.shuffle(&mut fields);
        fields.truncate(self.rng.usize(1..=3).min(depth.into()));
        let entry = |field: FieldDescriptor| {
            let key = match self.rng.u8(..4) {
                0 => field.json_name(),
                _ => field.name(),
            };
            (key.to_owned(), self.field(&field, depth - 1))
        };
        fields.into_iter().map(entry).collect()
    }

    fn field(&mut self, field: &FieldDescriptor, depth: u8) -> Tree {
        match field.kind() {
            Kind::Message(entry) if field.is_map() => {
                let value = self.single(&entry.map_entry_value_field(), depth);
                Tree::Map(vec![(self.word(), value)])
            }
            _ if field.is_list() => {
                let len = self.rng.usize(..3);
                let elements = (0..len).map(|_| self.single(field, depth)).collect();
                self.as_list(elements)
            }
            _ => self.single(field, depth),
        }
    }

    fn as_list(&mut self, mut elements: Vec<Tree>) -> Tree {
        match self.rng.u8(..6) {
            0 | 1 if elements.len() == 1 => elements.remove(0),
            2 => Tree::List(vec![Tree::List(elements)]),
            _ => Tree::List(elements),
        }
    }

    fn single(&mut self, field: &FieldDescriptor, depth: u8) -> Tree {
        match (self.rng.u8(..30), field.kind()) {
            (0, _) => Tree::Word("null".to_owned()),
            (1, _) => Tree::List(vec![Tree::Word(self.word())]),
            (_, Kind::Message(message)) => self.message(&message, depth),
            (2, _) | (_, Kind::String) => self.scalar(),
            (_, Kind::Bytes) => Tree::Word(self.one_of(BYTES)),
            (_, Kind::Bool) => Tree::Word(self.one_of(BOOLEANS)),
            (form, Kind::Enum(choices)) => {
                let value = self.rng.choice(choices.values());
                let value = value.expect("an enum has a value");
                Tree::Word(match form % 3 {
                    0 => value.number().to_string(),
                    1 => value.name().to_lowercase(),
                    _ => value.name().to_owned(),
                })
            }
            _ => Tree::Word(self.one_of(NUMBERS)),
        }
    }

    fn json(&mut self, depth: u8) -> Tree {
        match self.rng.u8(..6) {
            0 if depth > 0 => self.object(depth - 1),
            1 if depth > 0 => Tree::List(vec![self.json(depth - 1), self.json(depth - 1)]),
            _ => self.scalar(),
        }
    }

    fn object(&mut self, depth: u8) -> Tree {
        // Keys can be equal in their meaning only, such as `~` and `null`, so only one is random.
        let keys = [self.word(), "key".to_owned(), "other key".to_owned()];
        Tree::Map(keys.map(|key| (key, self.json(depth))).into())
    }

    fn scalar(&mut self) -> Tree {
        match self.rng.u8(..4) {
            0 => Tree::Text(self.made_of("ab1  \n\n\t\"'\\#:,{é😀")),
            _ => Tree::Word(self.word()),
        }
    }

    fn word(&mut self) -> String {
        match self.rng.u8(..5) {
            0 => self.one_of(WORDS),
            1 => self.one_of(BOOLEANS),
            2 => self.one_of(NUMBERS),
            _ => self.one_of("0 0 1 +0 -0 0x -1 .") + &self.made_of("00178af.xe+_"),
        }
    }

    fn made_of(&mut self, alphabet: &str) -> String {
        let alphabet: Vec<_> = alphabet.chars().collect();
        let len = self.rng.usize(..8);
        (0..len)
            .filter_map(|_| self.rng.choice(&alphabet))
            .collect()
    }

    fn one_of(&mut self, words: &str) -> String {
        let words: Vec<_> = words.split_whitespace().collect();
        self.rng.choice(words).unwrap_or_default().to_owned()
    }
}

fn map<const N: usize>(entries: [(&str, Tree); N]) -> Tree {
    Tree::Map(entries.map(|(key, tree)| (key.to_owned(), tree)).into())
}

fn type_url(name: &str) -> Tree {
    Tree::Text(format!("type.googleapis.com/{name}"))
}
