//! Tests the pod network for `quorate check`. It borrows the network namespaces of running pods, so it needs no image and creates nothing.

pub mod probe;
pub mod survey;
