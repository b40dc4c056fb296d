use std::hash::{DefaultHasher, Hash, Hasher};

/// Ten random names for each stream, which are the same in each run.
#[derive(Clone, Copy, Debug)]
pub struct Sparse {
    resources: usize,
}

impl Sparse {
    /// The number of names of a stream.
    pub const NAMES: usize = 10;

    /// Chooses among this number of resources.
    ///
    /// # Panics
    /// Panics if there are fewer than a stream needs.
    #[must_use]
    pub fn among(resources: usize) -> Self {
        assert!(resources >= Self::NAMES, "a stream needs different names");
        Self { resources }
    }

    /// The indexes of the names of a stream.
    #[must_use]
    pub fn of(self, stream: usize) -> Vec<usize> {
        let (mut hasher, mut names) = (DefaultHasher::new(), Vec::new());
        while names.len() < Self::NAMES {
            stream.hash(&mut hasher);
            let name = hasher.finish() as usize % self.resources;
            if !names.contains(&name) {
                names.push(name);
            }
        }
        names
    }

    /// The number of subscribers of each name, with this number of streams.
    #[must_use]
    pub fn subscribers(self, streams: usize) -> Vec<usize> {
        let mut subscribers = vec![0; self.resources];
        let names = (0..streams).flat_map(|stream| self.of(stream));
        names.for_each(|name| subscribers[name] += 1);
        subscribers
    }
}
