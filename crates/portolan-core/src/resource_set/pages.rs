//! The resources of a chunk. A copy with a replaced resource shares all other pages, and so changes few reference counts.

use std::ops::Index;
use std::sync::Arc;

use super::chunk::MAX_CHUNK;
use crate::Resource;

/// The number of resources in each page but the last.
const PAGE: usize = 16;

/// A list of at most [`MAX_CHUNK`] resources.
#[derive(Clone)]
pub(super) struct Pages {
    len: usize,
    pages: [Option<Arc<[Resource]>>; MAX_CHUNK / PAGE],
}

impl Pages {
    pub(super) fn new(mut resources: Vec<Resource>) -> Self {
        let (len, mut pages) = (resources.len(), [const { None }; MAX_CHUNK / PAGE]);
        for page in (0..len.div_ceil(PAGE)).rev() {
            pages[page] = Some(resources.drain(page * PAGE..).collect());
        }
        Self { len, pages }
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    #[inline]
    pub(super) fn get(&self, at: usize) -> Option<&Resource> {
        self.pages.get(at / PAGE)?.as_ref()?.get(at % PAGE)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Resource> + Clone {
        (0..self.len).map(|at| &self[at])
    }

    /// Replaces an existing resource, and returns it.
    pub(super) fn replace(&mut self, at: usize, resource: Resource) -> Resource {
        let page = self.pages[at / PAGE].as_mut().expect("the position exists");
        std::mem::replace(&mut Arc::make_mut(page)[at % PAGE], resource)
    }
}

impl Index<usize> for Pages {
    type Output = Resource;

    #[inline]
    fn index(&self, at: usize) -> &Resource {
        self.get(at).expect("the position exists")
    }
}
