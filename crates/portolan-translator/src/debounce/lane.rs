/// How urgent a change is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lane {
    Config,
    Endpoints,
}

impl Lane {
    pub(crate) const ALL: [Self; 2] = [Self::Config, Self::Endpoints];
}
