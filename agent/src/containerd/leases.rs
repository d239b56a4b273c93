//! Keeps imported images available without the coordinator or a registry.
//!
//! A containerd lease holds the content of each image. If the kubelet or a user deletes the image, only its name is gone, and the name is
//! created again from what the lease's labels say.

use super::cri::Cri;
use prost::Message;
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::time::Duration;

/// The package's postrm script removes the leases with this prefix.
const PREFIX: &str = "quorate-image-";
const TIMEOUT: Duration = Duration::from_secs(10);
const LIST_IMAGES: &str = "/containerd.services.images.v1.Images/List";
const CREATE_IMAGE: &str = "/containerd.services.images.v1.Images/Create";
const GET_IMAGE: &str = "/containerd.services.images.v1.Images/Get";
const UPDATE_IMAGE: &str = "/containerd.services.images.v1.Images/Update";
const PINNED: &str = "io.cri-containerd.pinned";
const LIST_LEASES: &str = "/containerd.services.leases.v1.Leases/List";
const CREATE_LEASE: &str = "/containerd.services.leases.v1.Leases/Create";
const DELETE_LEASE: &str = "/containerd.services.leases.v1.Leases/Delete";
const ADD_RESOURCE: &str = "/containerd.services.leases.v1.Leases/AddResource";

#[derive(Clone, PartialEq, Message)]
struct Images {
    #[prost(message, repeated, tag = "1")]
    images: Vec<Image>,
}

#[derive(Clone, PartialEq, Message)]
struct Image {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(btree_map = "string, string", tag = "2")]
    labels: BTreeMap<String, String>,
    #[prost(message, optional, tag = "3")]
    target: Option<Descriptor>,
}

#[derive(Clone, PartialEq, Message)]
struct UpdateImage {
    #[prost(message, optional, tag = "1")]
    image: Option<Image>,
    /// A field mask with one path has the same encoding as a wrapped string.
    #[prost(message, optional, tag = "2")]
    field: Option<String>,
}

#[derive(Clone, PartialEq, Message)]
struct Descriptor {
    #[prost(string, tag = "1")]
    media_type: String,
    #[prost(string, tag = "2")]
    digest: String,
    #[prost(int64, tag = "3")]
    size: i64,
}

#[derive(Clone, PartialEq, Message)]
struct Leases {
    #[prost(message, repeated, tag = "1")]
    leases: Vec<Lease>,
}

/// Also the request to create or delete a lease.
#[derive(Clone, PartialEq, Message)]
struct Lease {
    #[prost(string, tag = "1")]
    id: String,
    #[prost(btree_map = "string, string", tag = "3")]
    labels: BTreeMap<String, String>,
}

#[derive(Clone, PartialEq, Message)]
struct AddResource {
    #[prost(string, tag = "1")]
    lease: String,
    #[prost(message, optional, tag = "2")]
    resource: Option<Resource>,
}

#[derive(Clone, PartialEq, Message)]
struct Resource {
    #[prost(string, tag = "1")]
    id: String,
    #[prost(string, tag = "2")]
    kind: String,
}

/// The images that were missing.
#[derive(Default)]
pub struct Missing {
    pub restored: Vec<String>,
    pub lost: Vec<String>,
}

/// Holds and pins the `wanted` images, which map a name to a digest, and releases all others. With `verify`, a lease that an interrupted call has left
/// empty is filled. A name that has other content by now, for example after a pull, is left alone.
pub async fn keep(
    client: &mut Cri,
    wanted: &BTreeMap<String, String>,
    verify: bool,
) -> Result<Missing, String> {
    let Images { images } = client.call(LIST_IMAGES, (), TIMEOUT).await?;
    let Leases { mut leases } = client.call(LIST_LEASES, (), TIMEOUT).await?;
    leases.retain(|it| it.id.starts_with(PREFIX));
    let mut missing = Missing::default();
    for (name, digest) in wanted {
        let id = lease_id(name, digest);
        let lease = leases.extract_if(.., |it| it.id == id).next();
        let image = images.iter().find(|it| it.name == *name);
        match (image.map(|it| it.target.as_ref()), lease) {
            (Some(Some(target)), lease)
                if target.digest == *digest && (lease.is_none() || verify) =>
            {
                hold(client, id, target, lease.is_none()).await?
            }
            (Some(_), _) => {}
            (None, Some(lease)) => {
                let images = Vec::from_iter(restored(name, digest, &lease));
                client
                    .call::<_, ()>(CREATE_IMAGE, Images { images }, TIMEOUT)
                    .await?;
                missing.restored.push(name.clone());
            }
            (None, None) => missing.lost.push(name.clone()),
        }
    }
    for image in &images {
        let digest = image.target.as_ref().map(|target| &target.digest);
        let is_released = |digest: &String| {
            leases
                .iter()
                .any(|lease| lease.id == lease_id(&image.name, digest))
        };
        // Each pull replaces the labels.
        match image.labels.contains_key(PINNED) {
            false if wanted.get(&image.name) == digest => set_pin(client, image, "pinned").await?,
            true if digest.is_some_and(is_released) => set_pin(client, image, "").await?,
            true | false => {}
        }
    }
    for Lease { id, .. } in leases {
        let labels = BTreeMap::new();
        let request = Lease { id, labels };
        client.call::<_, ()>(DELETE_LEASE, request, TIMEOUT).await?;
    }
    Ok(missing)
}

/// The digest that a name has now.
pub async fn digest_of(client: &mut Cri, name: &str) -> Option<String> {
    let Images { mut images } = client
        .call(GET_IMAGE, name.to_owned(), TIMEOUT)
        .await
        .ok()?;
    Some(images.pop()?.target?.digest)
}

fn lease_id(name: &str, digest: &str) -> String {
    format!(
        "{PREFIX}{}",
        hex::encode(&Sha256::digest(format!("{name} {digest}"))[..12])
    )
}

async fn set_pin(client: &mut Cri, image: &Image, value: &str) -> Result<(), String> {
    let labels = BTreeMap::from([(PINNED.to_owned(), value.to_owned())]);
    let request = UpdateImage {
        image: Some(Image {
            labels,
            ..image.clone()
        }),
        field: Some(format!("labels.{PINNED}")),
    };
    client.call(UPDATE_IMAGE, request, TIMEOUT).await
}

async fn hold(
    client: &mut Cri,
    id: String,
    target: &Descriptor,
    is_new: bool,
) -> Result<(), String> {
    if is_new {
        let labels = [
            ("mediaType", target.media_type.clone()),
            ("size", target.size.to_string()),
        ];
        let lease = Lease {
            id: id.clone(),
            labels: labels.map(|(key, value)| (key.to_owned(), value)).into(),
        };
        client.call::<_, ()>(CREATE_LEASE, lease, TIMEOUT).await?;
    }
    let resource = Some(Resource {
        id: target.digest.clone(),
        kind: "content".to_owned(),
    });
    let request = AddResource {
        lease: id,
        resource,
    };
    client.call(ADD_RESOURCE, request, TIMEOUT).await
}

fn restored(name: &str, digest: &str, lease: &Lease) -> Option<Image> {
    Some(Image {
        name: name.to_owned(),
        labels: BTreeMap::from([(PINNED.to_owned(), "pinned".to_owned())]),
        target: Some(Descriptor {
            media_type: lease.labels.get("mediaType")?.clone(),
            digest: digest.to_owned(),
            size: lease.labels.get("size")?.parse().ok()?,
        }),
    })
}
