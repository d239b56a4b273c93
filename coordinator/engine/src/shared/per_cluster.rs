//! In-memory values that a cluster's loop and the operators' requests both use.

use quorate_proto::sync::lock;
use std::collections::BTreeMap;
use std::sync::Mutex;

/// One value for each cluster, by the cluster's name.
pub struct PerCluster<T>(Mutex<BTreeMap<String, T>>);

impl<T> Default for PerCluster<T> {
    fn default() -> Self {
        PerCluster(Mutex::default())
    }
}

impl<T: Clone> PerCluster<T> {
    pub fn get(&self, cluster: &str) -> Option<T> {
        lock(&self.0).get(cluster).cloned()
    }

    pub fn read<R>(&self, cluster: &str, part: impl FnOnce(&T) -> R) -> Option<R> {
        lock(&self.0).get(cluster).map(part)
    }

    /// Returns the previous value.
    pub fn set(&self, cluster: &str, value: T) -> Option<T> {
        lock(&self.0).insert(cluster.to_owned(), value)
    }

    pub fn update(&self, cluster: &str, change: impl FnOnce(&mut T))
    where
        T: Default,
    {
        change(lock(&self.0).entry(cluster.to_owned()).or_default());
    }

    pub fn remove(&self, cluster: &str) {
        lock(&self.0).remove(cluster);
    }
}
