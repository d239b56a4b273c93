//! Fields of the cluster file that can be written in more than one form.

use super::{Addon, Controller, Ingress, Switch, Taint};
use quorate_proto::kubeadm::security::Security;
use serde::de::value::{MapAccessDeserializer, SeqAccessDeserializer, StrDeserializer};
use serde::de::{Error, IntoDeserializer, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::Value;
use std::collections::BTreeMap;
use std::fmt;
use std::marker::PhantomData;

/// `[worker]`, or just `worker`.
pub fn one_or_list<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    from: D,
) -> Result<Vec<T>, D::Error> {
    struct OneOrList<T>(PhantomData<T>);

    impl<'de, T: Deserialize<'de>> Visitor<'de> for OneOrList<T> {
        type Value = Vec<T>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("one value or a list")
        }

        fn visit_str<E: Error>(self, text: &str) -> Result<Vec<T>, E> {
            let words = text.split(',').map(str::trim);
            words
                .map(|word| T::deserialize(word.into_deserializer()))
                .collect()
        }

        fn visit_unit<E: Error>(self) -> Result<Vec<T>, E> {
            Ok(Vec::new())
        }

        fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Vec<T>, A::Error> {
            T::deserialize(MapAccessDeserializer::new(map)).map(|one| vec![one])
        }

        fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<Vec<T>, A::Error> {
            Vec::deserialize(SeqAccessDeserializer::new(list))
        }
    }

    from.deserialize_any(OneOrList(PhantomData))
}

/// Unlike [`one_or_list`], it does not split at a comma, which a path may have.
pub fn one_path_or_list<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<String>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged, expecting = "expected a path or a list of paths")]
    enum Paths {
        One(String),
        List(Vec<String>),
    }
    Ok(match Option::deserialize(from)? {
        Some(Paths::One(path)) => vec![path],
        Some(Paths::List(paths)) => paths,
        None => Vec::new(),
    })
}

/// A section whose name alone turns it on, as when all of its fields are commented out.
pub fn present<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(
    from: D,
) -> Result<Option<T>, D::Error> {
    Ok(Some(Option::deserialize(from)?.unwrap_or_default()))
}

/// The section's name alone turns on its defaults, and `false` turns all of it off.
pub fn security<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Security>, D::Error> {
    let section: Option<Switch<Security>> = present(from)?;
    Ok(section.map(|it| it.settings().unwrap_or(Security::OFF)))
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Switch<T> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        struct Forms<T>(PhantomData<T>);

        impl<'de, T: Deserialize<'de>> Visitor<'de> for Forms<T> {
            type Value = Switch<T>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("true, false, or a map of settings")
            }

            fn visit_bool<E: Error>(self, enabled: bool) -> Result<Switch<T>, E> {
                Ok(Switch::Enabled(enabled))
            }

            fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Switch<T>, A::Error> {
                T::deserialize(MapAccessDeserializer::new(map)).map(Switch::Settings)
            }
        }

        from.deserialize_any(Forms(PhantomData))
    }
}

/// The name of a controller, or a map of settings.
pub fn ingress<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Ingress>, D::Error> {
    struct Forms;

    impl<'de> Visitor<'de> for Forms {
        type Value = Option<Ingress>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("traefik, none, or a map of Traefik's settings")
        }

        fn visit_str<E: Error>(self, name: &str) -> Result<Self::Value, E> {
            Ok(Some(Ingress {
                controller: Controller::deserialize(StrDeserializer::<E>::new(name))?,
                ..Ingress::default()
            }))
        }

        fn visit_unit<E: Error>(self) -> Result<Self::Value, E> {
            Ok(None)
        }

        fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Self::Value, A::Error> {
            Ingress::deserialize(MapAccessDeserializer::new(map)).map(Some)
        }
    }

    from.deserialize_any(Forms)
}

/// A label without a value, such as `node-role.kubernetes.io/worker:`, has the empty value.
pub fn labels<'de, D: Deserializer<'de>>(from: D) -> Result<BTreeMap<String, String>, D::Error> {
    let labels = BTreeMap::<String, Option<String>>::deserialize(from)?.into_iter();
    Ok(labels
        .map(|(key, value)| (key, value.unwrap_or_default()))
        .collect())
}

/// A value that is a map, or a text as a short form.
trait FromText {
    const EXPECTING: &str;
    fn from_text(text: &str) -> Self;
}

struct TextOrMap<T>(T);

impl<'de, T: FromText + Deserialize<'de>> Deserialize<'de> for TextOrMap<T> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        struct Either<T>(PhantomData<T>);
        impl<'de, T: FromText + Deserialize<'de>> Visitor<'de> for Either<T> {
            type Value = T;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(T::EXPECTING)
            }

            fn visit_str<E: Error>(self, text: &str) -> Result<T, E> {
                Ok(T::from_text(text))
            }

            fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<T, A::Error> {
                T::deserialize(MapAccessDeserializer::new(map))
            }
        }
        from.deserialize_any(Either(PhantomData)).map(TextOrMap)
    }
}

impl FromText for Taint {
    const EXPECTING: &str =
        "a taint such as key=value:NoSchedule, or a map of key, value and effect";

    // What is missing stays empty, and is reported with the node's other mistakes.
    fn from_text(text: &str) -> Self {
        let (pair, effect) = text.rsplit_once(':').unwrap_or((text, ""));
        let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
        Taint {
            key: key.to_owned(),
            value: value.to_owned(),
            effect: effect.to_owned(),
        }
    }
}

impl FromText for Addon {
    const EXPECTING: &str = "the path of a manifest, or a map with path, url or chart";

    fn from_text(text: &str) -> Self {
        Addon {
            path: Some(text.to_owned()),
            plain: true,
            ..Addon::default()
        }
    }
}

/// Each taint is a map, or `key=value:Effect` as kubectl takes it.
pub fn taints<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<Taint>, D::Error> {
    let taints = one_or_list::<D, TextOrMap<Taint>>(from)?.into_iter();
    Ok(taints.map(|it| it.0).collect())
}

pub fn addons<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<Addon>, D::Error> {
    let addons = Vec::<TextOrMap<Addon>>::deserialize(from)?.into_iter();
    Ok(addons.map(|it| it.0).collect())
}

/// A text of YAML documents, or one document or a list of them written as YAML of the cluster file itself.
pub fn documents<'de, D: Deserializer<'de>>(from: D) -> Result<Option<String>, D::Error> {
    let text = |document: &Value| match document.as_str() {
        Some(text) => text.to_owned(),
        None => document.to_string(),
    };
    let value = Option::<Value>::deserialize(from)?;
    Ok(value.map(|value| match value.as_array() {
        Some(list) => list.iter().map(text).collect::<Vec<_>>().join("\n---\n"),
        None => text(&value),
    }))
}
