//! The subscriptions that a client has added since a turn started. It has answered no version of these resources.

use portolan_core::{Name, SubscriptionChange, TypeUrl};

/// With more names than this, `*` replaces the further names of each type.
const MAX_NAMES: usize = 256;

#[derive(Debug, Default)]
pub(super) struct NewSubscriptions {
    types: Vec<TypeUrl>,
    names: Vec<(TypeUrl, Name)>,
}

impl NewSubscriptions {
    /// Notes a change that adds names or has a wildcard.
    pub(super) fn add(&mut self, change: &SubscriptionChange<'_>) {
        let url = change.type_url;
        if !self.types.contains(url) {
            self.types.push(url.clone());
        }
        let has_room = self.names.len() + change.added.len() <= MAX_NAMES;
        if has_room && !change.added.is_empty() {
            for name in change.added {
                self.names.push((url.clone(), name.clone()));
            }
            return;
        }
        let any_name = (url.clone(), Name::from("*"));
        if !self.names.contains(&any_name) {
            self.names.push(any_name);
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.types.is_empty()
    }

    pub(super) fn types(&self) -> &[TypeUrl] {
        &self.types
    }

    pub(super) fn names(&self) -> &[(TypeUrl, Name)] {
        &self.names
    }
}

#[cfg(test)]
mod tests {
    use portolan_core::well_known::SECRET;

    use super::*;

    #[test]
    fn one_wildcard_replaces_the_names_above_the_limit() {
        let mut subscriptions = NewSubscriptions::default();
        for number in 0..2 * MAX_NAMES {
            let added = [Name::from(number.to_string())];
            subscriptions.add(&SubscriptionChange::new(&SECRET, &added, &[], false));
        }
        assert_eq!(subscriptions.types(), [SECRET]);
        assert_eq!(subscriptions.names()[MAX_NAMES..], [(SECRET, "*".into())]);
    }
}
