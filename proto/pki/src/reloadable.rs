//! A value that can be replaced while it is being read.

use std::fmt;
use std::sync::Arc;

use arc_swap::ArcSwap;

/// Holds a TLS configuration (or anything else) that is swapped as a whole on reload.
///
/// Readers take the current value once per connection and keep it; a swap never disturbs them.
pub struct Reloadable<T>(ArcSwap<T>);

impl<T> Reloadable<T> {
    /// Starts with `value`.
    pub fn new(value: T) -> Self {
        Self(ArcSwap::from_pointee(value))
    }

    /// The current value.
    pub fn load(&self) -> Arc<T> {
        self.0.load_full()
    }

    /// Stores `value` and returns the previous one.
    pub fn swap(&self, value: T) -> Arc<T> {
        self.0.swap(Arc::new(value))
    }
}

impl<T> fmt::Debug for Reloadable<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The value may contain keys that its own Debug would print.
        f.debug_struct("Hot").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_swap_does_not_affect_a_loaded_value() {
        let hot = Reloadable::new(1);
        let before = hot.load();
        assert_eq!(*hot.swap(2), 1);
        assert_eq!((*before, *hot.load()), (1, 2));
    }
}
