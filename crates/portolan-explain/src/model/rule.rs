//! The `match` of a route, as conditions that hold, fail or are unknown.

use std::fmt;

use portolan_core::internal::REDACTED;
use portolan_types::envoy::config::core::v3::TypedExtensionConfig;
use portolan_types::envoy::config::route::v3::header_matcher::HeaderMatchSpecifier;
use portolan_types::envoy::config::route::v3::query_parameter_matcher::QueryParameterMatchSpecifier;
use portolan_types::envoy::config::route::v3::route_match::PathSpecifier;
use portolan_types::envoy::config::route::v3::{HeaderMatcher, RouteMatch};
use prost::Message;

use super::regex::{Re2, of_template};
use super::text::{Anchor, TextTest};
use crate::budget::Budget;
use crate::redact::is_credential;

#[derive(Debug, Default)]
pub(crate) struct RouteRule {
    /// All must hold. The one for the path is first.
    pub(crate) clauses: Vec<Clause>,
    /// A further condition that the request does not decide.
    pub(crate) doubt: Option<&'static str>,
    /// The reason why no request of ours matches.
    pub(crate) never: Option<&'static str>,
}

#[derive(Clone, Debug)]
pub(crate) struct Clause {
    pub(crate) subject: Subject,
    pub(crate) test: TextTest,
    pub(crate) is_inverted: bool,
    if_missing: IfMissing,
}

/// The part of a request that a clause tests.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Subject {
    /// Without the query, and without `;` parameters if the route configuration ignores them.
    Path,
    /// With ignored `;` parameters, as URI templates see it.
    PathWithParameters,
    Header(String),
    Query(String),
    Cookie(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum IfMissing {
    /// Also if the clause is inverted.
    ClauseFails,
    TestFails,
    IsEmpty,
}

/// The result of a rule for a request.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Fit<'r> {
    Matches,
    Fails(&'r Clause),
    Never(&'static str),
    Undecided(&'r Clause),
    Depends(&'static str),
}

/// The configuration of both URI template extensions, which `portolan-types` has only with a feature.
#[derive(Clone, PartialEq, Message)]
struct UriTemplate {
    #[prost(string, tag = "1")]
    template: String,
}

impl RouteRule {
    pub(crate) fn new(matcher: &RouteMatch, ignores_parameters: bool) -> Self {
        let mut rule = Self::default();
        let literal = |text, at| TextTest::literal(text, at, matcher.case_sensitive == Some(false));
        let mut subject = Subject::Path;
        let test = match &matcher.path_specifier {
            Some(PathSpecifier::Prefix(text)) => literal(text, Anchor::Start),
            Some(PathSpecifier::Path(text)) => literal(text, Anchor::Whole),
            Some(PathSpecifier::PathSeparatedPrefix(text)) => literal(text, Anchor::Segments),
            Some(PathSpecifier::SafeRegex(regex)) => TextTest::regex(&regex.regex),
            Some(PathSpecifier::PathMatchPolicy(policy)) => {
                if ignores_parameters {
                    subject = Subject::PathWithParameters;
                }
                uri_template(policy).map_or(TextTest::Custom, |template| {
                    let regex = Re2::whole(of_template(&template));
                    TextTest::Template(template, regex)
                })
            }
            Some(PathSpecifier::ConnectMatcher(_)) => {
                rule.never = Some("the method is CONNECT");
                TextTest::Any
            }
            None => TextTest::Custom,
        };
        rule.clauses.push(Clause::new(subject, test));
        rule.clauses
            .extend(matcher.headers.iter().map(Clause::of_header));
        if matcher.grpc.is_some() {
            let subject = Subject::Header("content-type".to_owned());
            rule.clauses.push(Clause::new(
                subject,
                TextTest::regex(r"application/grpc(\+.*)?"),
            ));
        }
        for parameter in &matcher.query_parameters {
            use QueryParameterMatchSpecifier::{PresentMatch, StringMatch};
            let (test, is_inverted) = match &parameter.query_parameter_match_specifier {
                Some(StringMatch(matcher)) => (TextTest::of(matcher), false),
                Some(PresentMatch(is_present)) => (TextTest::Any, !is_present),
                None => (TextTest::Any, false),
            };
            let clause = Clause::new(Subject::Query(parameter.name.clone()), test);
            rule.clauses.push(Clause {
                is_inverted,
                ..clause
            });
        }
        for cookie in &matcher.cookies {
            let test = cookie
                .string_match
                .as_ref()
                .map_or(TextTest::Custom, TextTest::of);
            let clause = Clause::new(Subject::Cookie(cookie.name.clone()), test);
            rule.clauses.push(Clause {
                is_inverted: cookie.invert_match,
                ..clause
            });
        }
        rule.add_circumstances(matcher);
        rule
    }

    fn add_circumstances(&mut self, matcher: &RouteMatch) {
        if let Some(fraction) = &matcher.runtime_fraction {
            let share = fraction.default_value.unwrap_or_default();
            let whole = 100_u32.pow(share.denominator.clamp(0, 2).unsigned_abs() + 1);
            match share.numerator {
                _ if !fraction.runtime_key.is_empty() => self.doubt = Some("a runtime value"),
                0 => self.never = Some("its runtime_fraction is above 0"),
                part if part < whole => self.doubt = Some("chance"),
                _ => {}
            }
        }
        if matcher.tls_context.is_some() {
            self.doubt = Some("the client's certificate");
        }
        if !matcher.dynamic_metadata.is_empty() || !matcher.filter_state.is_empty() {
            self.doubt = Some("dynamic metadata or filter state");
        }
    }

    pub(crate) fn path(&self) -> &TextTest {
        &self.clauses[0].test
    }

    /// A clause that fails decides, also if another one is unknown.
    pub(crate) fn fit(&self, mut holds: impl FnMut(&Clause) -> Option<bool>) -> Fit<'_> {
        let mut fit = self.doubt.map_or(Fit::Matches, Fit::Depends);
        for clause in &self.clauses {
            match holds(clause) {
                Some(true) => {}
                Some(false) => return Fit::Fails(clause),
                None => fit = Fit::Undecided(clause),
            }
        }
        self.never.map_or(fit, Fit::Never)
    }
}

impl Clause {
    pub(crate) fn new(subject: Subject, test: TextTest) -> Self {
        Self {
            subject,
            test,
            is_inverted: false,
            if_missing: IfMissing::TestFails,
        }
    }

    #[expect(deprecated, reason = "Envoy still reads these fields")]
    pub(crate) fn of_header(matcher: &HeaderMatcher) -> Self {
        use HeaderMatchSpecifier as How;
        let literal = |text, at| TextTest::literal(text, at, false);
        let mut is_inverted = matcher.invert_match;
        let mut if_missing = IfMissing::ClauseFails;
        let test = match &matcher.header_match_specifier {
            Some(How::StringMatch(matcher)) => TextTest::of(matcher),
            Some(How::ExactMatch(text)) if text.is_empty() => TextTest::Any,
            Some(How::ExactMatch(text)) => literal(text, Anchor::Whole),
            Some(How::PrefixMatch(text)) => literal(text, Anchor::Start),
            Some(How::SuffixMatch(text)) => literal(text, Anchor::End),
            Some(How::ContainsMatch(text)) => literal(text, Anchor::Anywhere),
            Some(How::SafeRegexMatch(regex)) => TextTest::regex(&regex.regex),
            Some(How::RangeMatch(range)) => TextTest::Range(range.start, range.end),
            presence @ (Some(How::PresentMatch(_)) | None) => {
                is_inverted ^= matches!(presence, Some(How::PresentMatch(false)));
                if_missing = IfMissing::TestFails;
                TextTest::Any
            }
        };
        if matcher.treat_missing_header_as_empty {
            if_missing = IfMissing::IsEmpty;
        }
        let name = match matcher.name.to_ascii_lowercase() {
            name if name == "host" => ":authority".to_owned(),
            name => name,
        };
        Self {
            subject: Subject::Header(name),
            test,
            is_inverted,
            if_missing,
        }
    }

    /// The clause holds only if the subject has a value with each of these texts, in any case. The empty text stands for any value.
    pub(crate) fn required_texts(&self) -> Vec<&[u8]> {
        if self.is_inverted {
            return Vec::new();
        }
        let mut texts = self.test.literals();
        texts.retain(|text| !text.is_empty());
        if self.if_missing != IfMissing::IsEmpty {
            texts.push(b"");
        }
        texts
    }

    /// The test passes if one of the values of a repeated header passes it.
    pub(crate) fn holds(&self, values: &[impl AsRef<[u8]>], budget: &Budget) -> Option<bool> {
        budget.spend(10);
        let mut passes = match (values.is_empty(), self.if_missing) {
            (true, IfMissing::ClauseFails) => return Some(false),
            (true, IfMissing::IsEmpty) => self.test.passes(b"", budget)?,
            _ => false,
        };
        for value in values {
            passes |= self.test.passes(value.as_ref(), budget)?;
        }
        Some(passes != self.is_inverted)
    }
}

impl fmt::Display for Clause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.subject {
            Subject::Path | Subject::PathWithParameters => f.write_str("the path")?,
            Subject::Header(name) if name == ":method" => f.write_str("the method")?,
            Subject::Header(name) => write!(f, "the header {name}")?,
            Subject::Query(name) => write!(f, "the parameter {name}")?,
            Subject::Cookie(name) => write!(f, "the cookie {name}")?,
        }
        let is_secret = match &self.subject {
            Subject::Path | Subject::PathWithParameters => false,
            Subject::Header(name) | Subject::Query(name) | Subject::Cookie(name) => {
                is_credential(name)
            }
        };
        let test = match &self.test {
            TextTest::Literal { .. } | TextTest::Regex(_) if is_secret => {
                format!("matches {REDACTED}")
            }
            test => test.to_string(),
        };
        match (self.is_inverted, &self.test, self.if_missing) {
            (false, ..) => write!(f, " {test}"),
            (true, TextTest::Any, _) => f.write_str(" is missing"),
            (true, _, IfMissing::ClauseFails) => {
                write!(f, " is present, with no value that {test}")
            }
            (true, ..) => write!(f, " has no value that {test}"),
        }
    }
}

impl fmt::Display for RouteRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let clauses: Vec<_> = self.clauses.iter().map(Clause::to_string).collect();
        f.write_str(&clauses.join(", and "))
    }
}

/// The template of a path matcher or rewriter. `None` for another extension.
pub(crate) fn uri_template(extension: &TypedExtensionConfig) -> Option<String> {
    let config = extension.typed_config.as_ref()?;
    let name = config.type_url.rsplit('/').next()?;
    let known = [
        "envoy.extensions.path.match.uri_template.v3.UriTemplateMatchConfig",
        "envoy.extensions.path.rewrite.uri_template.v3.UriTemplateRewriteConfig",
    ];
    if !known.contains(&name) {
        return None;
    }
    Some(UriTemplate::decode(config.value.clone()).ok()?.template)
}
