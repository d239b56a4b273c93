//! Types that read less of an object than k8s-openapi does, or more. A field of another type is an error in both.

use kube::Resource;
use kube::api::ObjectMeta;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;
use std::borrow::Cow;
use std::marker::PhantomData;
use std::ops::Deref;

/// An object of the kind `K` for a long list. It has its metadata without the managed fields, and only the fields of `Spec` and `Status`.
/// If it has neither, the API server sends only the metadata.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(bound = "Spec: Deserialize<'de> + Default, Status: Deserialize<'de> + Default")]
pub struct Slim<K, Spec = IgnoredAny, Status = IgnoredAny> {
    #[serde(deserialize_with = "without_managed_fields")]
    pub metadata: ObjectMeta,
    #[serde(default)]
    pub spec: Spec,
    #[serde(default)]
    pub status: Status,
    #[serde(skip)]
    kind: PhantomData<K>,
}

/// The managed fields are skipped, because they take about ten times the memory of the other metadata.
fn without_managed_fields<'de, D: Deserializer<'de>>(from: D) -> Result<ObjectMeta, D::Error> {
    #[derive(Deserialize)]
    struct Metadata {
        #[serde(default, rename = "managedFields")]
        _skipped: IgnoredAny,
        #[serde(flatten)]
        kept: ObjectMeta,
    }
    Ok(Metadata::deserialize(from)?.kept)
}

impl<K: Resource, Spec, Status> Resource for Slim<K, Spec, Status> {
    type DynamicType = K::DynamicType;
    type Scope = K::Scope;

    fn kind(of: &Self::DynamicType) -> Cow<'_, str> {
        K::kind(of)
    }

    fn group(of: &Self::DynamicType) -> Cow<'_, str> {
        K::group(of)
    }

    fn version(of: &Self::DynamicType) -> Cow<'_, str> {
        K::version(of)
    }

    fn plural(of: &Self::DynamicType) -> Cow<'_, str> {
        K::plural(of)
    }

    fn metadata_api() -> bool {
        size_of::<(Spec, Status)>() == 0
    }

    fn meta(&self) -> &ObjectMeta {
        &self.metadata
    }

    fn meta_mut(&mut self) -> &mut ObjectMeta {
        &mut self.metadata
    }
}

/// An object, or a part of one, with a list that a merge patch writes back whole. It is read as a `T`, and serialized with every field that it came with.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Verbatim<T>(T, Value);

impl<T> Verbatim<T> {
    pub fn of(value: T) -> Self
    where
        T: Serialize,
    {
        let json = serde_json::json!(value);
        Verbatim(value, json)
    }

    /// The elements of one of its lists, which is at `pointer` and has been read as `read`.
    pub fn elements<U: Clone>(&self, pointer: &str, read: &[U]) -> Vec<Verbatim<U>> {
        let sent = self.1.pointer(pointer).and_then(Value::as_array);
        let pairs = read.iter().zip(sent.into_iter().flatten());
        pairs
            .map(|(read, json)| Verbatim(read.clone(), json.clone()))
            .collect()
    }

    pub fn json(&self) -> &Value {
        &self.1
    }
}

impl<K: k8s_openapi::Resource> k8s_openapi::Resource for Verbatim<K> {
    const API_VERSION: &'static str = K::API_VERSION;
    const GROUP: &'static str = K::GROUP;
    const KIND: &'static str = K::KIND;
    const VERSION: &'static str = K::VERSION;
    const URL_PATH_SEGMENT: &'static str = K::URL_PATH_SEGMENT;
    type Scope = K::Scope;
}

impl<K: k8s_openapi::Metadata> k8s_openapi::Metadata for Verbatim<K> {
    type Ty = K::Ty;

    fn metadata(&self) -> &K::Ty {
        self.0.metadata()
    }

    fn metadata_mut(&mut self) -> &mut K::Ty {
        self.0.metadata_mut()
    }
}

impl<'de, T: DeserializeOwned> Deserialize<'de> for Verbatim<T> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let json = Value::deserialize(from)?;
        let read = T::deserialize(&json).map_err(serde::de::Error::custom)?;
        Ok(Verbatim(read, json))
    }
}

impl<T> Serialize for Verbatim<T> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        self.1.serialize(to)
    }
}

impl<T> Deref for Verbatim<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}
