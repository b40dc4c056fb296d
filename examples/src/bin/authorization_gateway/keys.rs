//! Keeps the API keys in step with the published routes.

use std::collections::BTreeMap;
use std::sync::Arc;

use portolan::prelude::*;
use tokio::sync::RwLock;

use crate::model::{Model, Tenant};

/// The tenants by ID. `None` until the first model.
#[derive(Clone, Default)]
pub(crate) struct Keys(Arc<RwLock<Option<BTreeMap<String, Tenant>>>>);

impl Keys {
    /// Call it from only one task, because concurrent publications share one result.
    pub(crate) async fn publish(
        &self,
        plane: &ControlPlane<Model, String>,
        model: Model,
    ) -> Result<(), BoxError> {
        let tenants = model.tenants.clone();
        // New keys precede their routes, and a denial delays no revocation.
        let merged = tenants.clone();
        self.0.write().await.get_or_insert_default().extend(merged);
        plane.publish(model).await?;
        // A denied model may be incomplete, so only a published one removes tenants.
        *self.0.write().await = Some(tenants);
        Ok(())
    }

    /// Returns `None` until the first model.
    pub(crate) async fn is_valid(&self, tenant: &str, key: &str) -> Option<bool> {
        let tenants = self.0.read().await;
        let tenant = tenants.as_ref()?.get(tenant);
        Some(!key.is_empty() && tenant.is_some_and(|tenant| tenant.keys.contains(key)))
    }
}
