//! The line of code that lets a program publish a denied snapshot.

use portolan_core::well_known::{CLUSTER, ENDPOINT, FILTER_CHAIN, LISTENER, SECRET};

use crate::finding::{last_field, steps};
use crate::{Finding, FindingKind, Report, Severity};

/// The remedy of a regular expression above the proxies' limit.
pub(crate) const SHRINK_REGEX: &str = "use + or * instead of a counted repetition such as {1,32}, or raise \
                      re2.max_program_size.error_level in the bootstrap of the proxies";

/// The remedy of a regular expression that no proxy compiles.
pub(crate) const FEWER_REPETITIONS: &str = "use fewer repetitions";

/// Whether a finding with this remedy is about the size of a regular expression. It has the same field as one about the syntax.
pub(crate) fn is_about_regex_size(remedy: Option<&str>) -> bool {
    matches!(remedy, Some(SHRINK_REGEX | FEWER_REPETITIONS))
}

/// The advice for a filter chain whose certificate is missing. Its listener would warm, so the denial is right even during issuance.
const ISSUE_CERTIFICATE: &str = "if the certificate is not issued yet, publish its ACME challenge first, and then the \
                      filter chain together with the certificate";

/// The constructor from which a program's checks started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Origin {
    Default,
    #[cfg_attr(
        not(feature = "schema"),
        expect(dead_code, reason = "`Checks::all` needs the schema")
    )]
    All,
    #[default]
    Custom,
}

impl Report {
    /// How a program whose resources are correct can publish them despite this finding. `None` if the program has chosen the checks
    /// that deny it, unless a declaration may be missing or the model has a known correction. The correction comes first.
    #[doc(hidden)]
    #[must_use]
    pub fn way_out(&self, finding: &Finding) -> Option<String> {
        match (correction(finding), self.exception(finding)) {
            (Some(correction), Some(exception)) => Some(format!("{correction}; {exception}")),
            (correction, exception) => correction.map(str::to_owned).or(exception),
        }
    }

    /// The call that makes the checks accept the finding.
    fn exception(&self, finding: &Finding) -> Option<String> {
        let kind = finding.kind();
        if kind == FindingKind::Missing && finding.target() == Some(&CLUSTER) {
            return Some(format!(
                "if this cluster is in the proxies' bootstrap, call `with_external(well_known::CLUSTER, [{:?}])`",
                finding.value()
            ));
        }
        // The program has chosen these checks itself, so only the missing declaration above is worth a hint.
        if self.origin_of_checks == Origin::Custom {
            return None;
        }
        if kind == FindingKind::Missing && finding.target() == Some(&ENDPOINT) {
            return Some(format!(
                "if the cluster has no endpoints yet, add `build::assignment({:?}, [])`",
                finding.value()
            ));
        }
        // An ignored field has no effect on these findings.
        if is_about_regex_size(finding.remedy()) {
            let raise = "if the proxies' bootstrap raises the limit, pass a higher `RegexLimit`";
            return (finding.remedy() == Some(SHRINK_REGEX)).then(|| raise.to_owned());
        }
        let is_about_value = matches!(
            kind,
            FindingKind::Schema | FindingKind::Structure | FindingKind::NoEffect
        );
        let (constructor, place) = match self.origin_of_checks {
            Origin::Default => ("default()", ""),
            Origin::All if is_about_value => ("all(regex_limit)", " instead of `with_all_checks`"),
            Origin::All | Origin::Custom => return None,
        };
        let field = last_field(finding.path());
        let exception = if is_about_value && !field.is_empty() {
            format!("with_ignored_field(FindingKind::{kind:?}, {field:?})")
        } else {
            format!("with_policy(FindingKind::{kind:?}, Policy::Warn)")
        };
        // Clients accept each setting without effect, so their ACK is no reason for this exception.
        let is_access_rule = kind == FindingKind::NoEffect && finding.severity() == Severity::Error;
        let condition = if is_access_rule {
            "an exception does not repair the rule, so only if any client may pass it"
        } else {
            "if your clients accept it"
        };
        // A second call of `with_checks` would drop the exceptions of the first.
        if self.has_exceptions {
            return Some(format!(
                "{condition}, also call `{exception}` on your `Checks`"
            ));
        }
        Some(format!(
            "{condition}, call `with_checks(Checks::{constructor}.{exception})`{place}"
        ))
    }
}

/// How a model with a setting without effect, or one that lacks a resource on purpose, can reach its goal without a denial.
fn correction(finding: &Finding) -> Option<&'static str> {
    if finding.kind() == FindingKind::NoEffect {
        return finding.remedy();
    }
    if finding.kind() != FindingKind::Missing {
        return None;
    }
    let is_below =
        |field: &str| steps(finding.path()).any(|step| step.split('[').next() == Some(field));
    let target = finding.target()?;
    let is_backend =
        *target == CLUSTER && is_below("route") && !is_below("request_mirror_policies");
    let is_server_certificate = *target == SECRET
        && [LISTENER, FILTER_CHAIN].contains(finding.type_url())
        && is_below("tls_certificate_sds_secret_configs");
    if is_backend && finding.is_replacement() {
        Some(
            "to withdraw the backend, use `build::direct_response`, or set the route's \
             `cluster_not_found_response_code` to INTERNAL_SERVER_ERROR or NOT_FOUND",
        )
    } else if is_backend {
        // The code does not help if Envoy validates the route's cluster, or if the checks deny each missing resource.
        Some("to withdraw the backend, use `build::direct_response`")
    } else if is_server_certificate {
        Some(ISSUE_CERTIFICATE)
    } else {
        None
    }
}
