//! Random requests.

use serde_json::Value;

use crate::generate::{Dice, HEADERS, SEGMENTS, VALUES};

const NAMES: &[&str] = &[
    "shop.test",
    "shop.test",
    "pay.test",
    "PAY.test",
    "a.shop.test",
    "a.eu.shop.test",
    "api.eu.shop.test",
    "x-beta.test",
    "api.x",
    "api.eu.x",
    "dot.test.",
    "shop.test.",
    "none.test",
];
const ODD_SEGMENTS: &[&str] = &[
    "", ".", "..", "%2e%2E", "%61pi", "a%2Fv1", "api%5cv1", "api;x", "..;x", "a\\v1", "a%20b",
    "a|b", "%00", "a=*", "[a]", "apix",
];

/// A request in the terms of curl.
#[derive(Clone, Debug)]
pub(crate) struct Sent {
    pub(crate) method: String,
    pub(crate) url: String,
    pub(crate) headers: Vec<(String, String)>,
}

impl Dice {
    /// Most requests use the transport that the listener expects.
    pub(crate) fn request(&mut self, listener: &Value) -> Sent {
        let chains = listener["filter_chains"]
            .as_array()
            .expect("a listener has chains");
        let is_tls = chains[self.rng.usize(..chains.len())]
            .get("transport_socket")
            .is_some()
            != self.one_in(40);
        let target = self.target();
        let (name, port) = (self.pick(NAMES), self.port);
        let ports = [
            String::new(),
            format!(":{port}"),
            ":81".to_owned(),
            ":80".to_owned(),
            ":443".to_owned(),
        ];
        let mut headers = vec![(
            "host",
            format!(
                "{name}{}",
                ports[self.pick(&[0, 0, 0, 0, 0, 1, 1, 2, 3, 4])]
            ),
        )];
        for _ in 0..self.rng.u8(..5) {
            headers.push(match self.rng.u8(..14) {
                0 if headers.iter().all(|it| it.0 != "x-forwarded-proto") => (
                    "x-forwarded-proto",
                    self.pick(&["http", "https"]).to_owned(),
                ),
                1 if headers.iter().all(|it| it.0 != "content-type") => (
                    "content-type",
                    format!("application/grpc{}", self.pick(&["", "+proto", "-web"])),
                ),
                2 | 3 => (
                    "cookie",
                    format!(
                        "{}c={}",
                        self.pick(&["", "d=1; ", "c=7;"]),
                        self.pick(VALUES)
                    ),
                ),
                4 if self.one_in(4) => ("x-a", "é".to_owned()),
                _ => (self.pick(HEADERS), self.pick(VALUES).to_owned()),
            });
        }
        let server = if chains.len() > 1 {
            self.pick(&[
                "shop.test",
                "PAY.test",
                "a.shop.test",
                "a.eu.shop.test",
                "b.a.shop.test",
                "x.example",
            ])
        } else {
            "shop.test"
        };
        Sent {
            method: self
                .pick(&["GET", "GET", "GET", "POST", "POST", "HEAD", "DELETE"])
                .to_owned(),
            url: format!(
                "http{}://{server}:{port}{target}",
                if is_tls { "s" } else { "" }
            ),
            headers: headers
                .into_iter()
                .map(|(name, value)| (name.to_owned(), value))
                .collect(),
        }
    }

    fn target(&mut self) -> String {
        let mut target = String::new();
        for _ in 0..self.pick(&[1, 1, 2, 2, 3, 4]) {
            let pool = if self.one_in(5) {
                ODD_SEGMENTS
            } else {
                SEGMENTS
            };
            target = format!("{target}/{}", self.pick(pool));
        }
        for separator in ["?", "&", "&"]
            .into_iter()
            .take(self.pick(&[0, 0, 1, 2, 3]))
        {
            let (name, value) = (self.pick(&["q", "r"]), self.pick(VALUES));
            target = format!(
                "{target}{separator}{name}{}{value}",
                self.pick(&["=", "=", "=", ""])
            );
        }
        target
    }
}
