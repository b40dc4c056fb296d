//! Compares the address ranges of the builders with the listeners that apply them.
//!
//! A builder that cannot see the connection manager leaves a range in a form that is recognizable here. Other principals are the
//! user's own choice.

use super::access::Effect;
use super::fault::Fault;
use super::fields::{listener, listener_filter, manager, principal, principals};
use crate::schema::structure::Body;

const PROXY_PROTOCOL: &str = "envoy.extensions.filters.listener.proxy_protocol.v3.ProxyProtocol";

/// The address that `remote_ip` matches in a filter. `direct_remote_ip` always matches the other end of the connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum RemoteAddress {
    /// The other end of the connection too.
    Connection,
    /// The one that a load balancer reports, in the PROXY protocol or as a trusted hop.
    Forwarded,
    /// The last entry of `x-forwarded-for`, which is Envoy's default. Any client can write that header.
    Header {
        /// Whether the manager has `use_remote_address: false`, which suggests that a load balancer writes the header.
        is_explicit: bool,
        has_proxy_protocol: bool,
    },
}

impl RemoteAddress {
    pub(super) fn in_network_filter(has_proxy_protocol: bool) -> Self {
        if has_proxy_protocol {
            Self::Forwarded
        } else {
            Self::Connection
        }
    }

    pub(super) fn in_manager(config: Body<'_>, has_proxy_protocol: bool) -> Self {
        if config.number(manager::TRUSTED_HOPS) > 0 || config.has(manager::IP_DETECTION) {
            return Self::Forwarded;
        }
        match config.wrapped(manager::USES_REMOTE_ADDRESS) {
            Some(1..) => Self::in_network_filter(has_proxy_protocol),
            flag => Self::Header {
                is_explicit: flag.is_some(),
                has_proxy_protocol,
            },
        }
    }
}

pub(super) fn reads_proxy_protocol(config: Body<'_>) -> bool {
    config.all(listener::FILTERS).any(|filter| {
        let message = filter.any(listener_filter::CONFIG);
        message.is_some_and(|(name, _)| name == PROXY_PROTOCOL)
    })
}

/// A range in a rule that admits or refuses clients.
#[derive(Clone, Copy, Debug)]
pub(super) struct RuleRange {
    form: RangeForm,
    /// Whether it is in a filter of the listener itself, and not in an override or in ECDS.
    is_inline: bool,
}

#[derive(Clone, Copy, Debug)]
enum RangeForm {
    /// A `remote_range` that compares both addresses.
    Pair {
        /// Whether a client is refused if only one of its addresses is in the range.
        fails_closed: bool,
    },
    /// A `remote_range` that `http_filter_chain` has resolved to `direct_remote_ip`, or a handwritten one.
    Direct,
    /// A `forwarded_range`.
    Forwarded,
}

impl RuleRange {
    /// `None` if the principal is no range, or has no effect.
    pub(super) fn of(rule: Body<'_>, effect: Effect, is_inline: bool) -> Option<Self> {
        let refuses = match effect {
            Effect::None => return None,
            effect => effect == Effect::Refuses,
        };
        if rule.has(principal::DIRECT_IP) {
            let form = RangeForm::Direct;
            return is_inline.then_some(Self { form, is_inline });
        }
        let is_either = rule.has(principal::ANY);
        let set = rule.message(principal::ALL);
        let mut ids = set
            .or_else(|| rule.message(principal::ANY))?
            .all(principals::IDS);
        let first = ids.next()?;
        let second = ids.next()?;
        // The builders repeat the second entry of an `or` set. Without that mark, the user means both addresses.
        let has_mark = !is_either || ids.next()?.as_bytes() == second.as_bytes();
        if !has_mark || ids.next().is_some() {
            return None;
        }
        let range = second.message(principal::REMOTE_IP)?.as_bytes();
        let first_has = |field| first.message(field).map(Body::as_bytes) == Some(range);
        let form = if first_has(principal::DIRECT_IP) {
            let fails_closed = is_either == refuses;
            RangeForm::Pair { fails_closed }
        } else if first_has(principal::REMOTE_IP) && !is_either {
            RangeForm::Forwarded
        } else {
            return None;
        };
        Some(Self { form, is_inline })
    }

    /// Each fault is an error. A range that reads the wrong address either admits strangers or locks its clients out.
    pub(super) fn fault(self, address: RemoteAddress) -> Option<Fault> {
        let (says, remedy) = match address {
            RemoteAddress::Connection => return None,
            RemoteAddress::Forwarded => self.behind_load_balancer()?,
            RemoteAddress::Header {
                is_explicit,
                has_proxy_protocol: true,
            } => self.with_ignored_proxy_protocol(is_explicit)?,
            RemoteAddress::Header { is_explicit, .. } => self.with_header(is_explicit)?,
        };
        Some(Fault::new(says, remedy).admitting_if(true))
    }

    fn behind_load_balancer(self) -> Option<(&'static str, &'static str)> {
        matches!(self.form, RangeForm::Pair { .. }).then_some((
            "this remote_range also tests the load balancer's address, because its listener has the PROXY protocol or trusted hops",
            "call build::forwarded_range instead, which is remote_ip",
        ))
    }

    fn with_ignored_proxy_protocol(
        self,
        is_explicit: bool,
    ) -> Option<(&'static str, &'static str)> {
        match self.form {
            RangeForm::Direct | RangeForm::Forwarded if is_explicit => None,
            RangeForm::Direct => Some((
                "matches the load balancer instead of the client, because the listener reads the PROXY protocol",
                "call with_trusted_hops(0) on the manager, which sets use_remote_address; remote_range and remote_ip then match the client, and direct_remote_ip the load balancer",
            )),
            RangeForm::Pair { .. } | RangeForm::Forwarded => Some((
                "this range reads x-forwarded-for, which a client can forge, instead of the address from the PROXY protocol",
                "call with_trusted_hops(0) on the manager, and use build::forwarded_range outside of the listener",
            )),
        }
    }

    fn with_header(self, is_explicit: bool) -> Option<(&'static str, &'static str)> {
        match self.form {
            RangeForm::Pair {
                fails_closed: false,
            } => Some((
                "a client evades this remote_range with a forged x-forwarded-for, because a manager that applies it has no trusted hops",
                "call with_trusted_hops(0) on the manager; behind HTTP load balancers, pass their number, and use build::forwarded_range",
            )),
            RangeForm::Pair { .. } if is_explicit && self.is_inline => Some((
                "use_remote_address: false does not say whether a load balancer writes x-forwarded-for, so this remote_range needs both addresses",
                "call with_trusted_hops with the number of load balancers, or remove use_remote_address; to trust the header, call build::forwarded_range",
            )),
            RangeForm::Forwarded if !is_explicit => Some((
                "a client can forge the address of this forwarded_range, because a manager that applies it has no trusted hops",
                "call with_trusted_hops on the manager, or use build::remote_range",
            )),
            _ => None,
        }
    }
}
