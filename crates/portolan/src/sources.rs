//! The sources of a control plane beside its translator.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use portolan_cache::MuxCache;
use portolan_core::{Source, TypeUrl};

#[derive(Debug, Default)]
pub(crate) struct Sources {
    sources: Vec<Arc<dyn Source>>,
    /// The role and the index of the source of each type.
    routes: BTreeMap<TypeUrl, (Role, usize)>,
    external: ExternalTypes,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    Alone,
    AfterTranslator,
}

/// The types that the translator does not serve. They are known at the start, so the order of the builder's calls is free.
#[derive(Clone, Debug, Default)]
pub(crate) struct ExternalTypes(Arc<OnceLock<Vec<TypeUrl>>>);

impl Sources {
    pub(crate) fn replace_translator(
        &mut self,
        types: impl IntoIterator<Item = TypeUrl>,
        source: Arc<dyn Source>,
    ) {
        self.add(types, source, Role::Alone);
    }

    pub(crate) fn follow_translator(
        &mut self,
        types: impl IntoIterator<Item = TypeUrl>,
        source: Arc<dyn Source>,
    ) {
        self.add(types, source, Role::AfterTranslator);
    }

    pub(crate) fn external_types(&self) -> ExternalTypes {
        self.external.clone()
    }

    /// Combines the sources with the cache of the translator.
    pub(crate) fn around(self, translated: Arc<dyn Source>) -> Arc<dyn Source> {
        if self.routes.is_empty() {
            return translated;
        }
        let mut mux = MuxCache::builder();
        // The first part with a node group names the group of a stream.
        let first = mux.part("translator", translated);
        mux.otherwise([first]);
        let sources = self.sources.into_iter().enumerate();
        let parts: Vec<_> = sources
            .map(|(at, source)| mux.part(&format!("source {at}"), source))
            .collect();
        let mut external = Vec::new();
        for (url, (role, at)) in self.routes {
            if role == Role::Alone {
                external.push(url.clone());
            }
            let before = (role == Role::AfterTranslator).then_some(first);
            mux.route(url, before.into_iter().chain([parts[at]]));
        }
        self.external.0.get_or_init(|| external);
        Arc::new(mux.build())
    }

    fn add(
        &mut self,
        types: impl IntoIterator<Item = TypeUrl>,
        source: Arc<dyn Source>,
        role: Role,
    ) {
        let route = (role, self.sources.len());
        self.routes
            .extend(types.into_iter().map(|url| (url, route)));
        self.sources.push(source);
    }
}

#[cfg(feature = "consistency")]
impl ExternalTypes {
    pub(crate) fn declare(&self, checks: crate::consistency::Checks) -> crate::consistency::Checks {
        let types = self.0.get().into_iter().flatten().cloned();
        types.fold(checks, crate::consistency::Checks::with_external_type)
    }
}
