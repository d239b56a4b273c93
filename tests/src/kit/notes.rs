//! The images of the example in `packaging/examples/notes`, from Debian's packages.

use super::{busybox, image, libc, unpack};
use crate::lab::apt::{self, Debian};
use crate::lab::cache;
use anyhow::Result;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

const LIBPQ: &str = "libpq5 libcom-err2 libffi8 libgcc-s1 libgmp10 libgnutls30 libgssapi-krb5-2 libhogweed6 libidn2-0 libk5crypto3 libkeyutils1
    libkrb5-3 libkrb5support0 libldap-2.5-0 libnettle8 libp11-kit0 libsasl2-2 libssl3 libtasn1-6 libunistring2 zlib1g";
const POSTGRES: &str = "postgresql-15 postgresql-client-15 libaudit1 libcap-ng0 libcap2 libgcrypt20 libgpg-error0 libicu72 liblz4-1 liblzma5
    libpam0g libreadline8 libstdc++6 libsystemd0 libtinfo6 libxml2 libzstd1 tzdata";
const PYTHON: &str =
    "python3.11-minimal libpython3.11-minimal libpython3.11-stdlib python3-psycopg2 libexpat1";
const PATRONI: &str = "patroni python3-minimal python3-cdiff python3-click python3-dateutil python3-pkg-resources python3-prettytable
    python3-psutil python3-six python3-urllib3 python3-wcwidth python3-yaml libyaml-0-2";

/// Writes the database's image into the folder `out`.
pub fn pack_database(out: &Path) -> Result<()> {
    let scratch = tempfile::tempdir()?;
    let database = scratch.path();
    let libc = libc()?;
    let libpq = files(LIBPQ)?;
    fs::create_dir_all(database.join("etc"))?;
    fs::create_dir_all(database.join("usr/local"))?;
    fs::write(
        database.join("etc/passwd"),
        "root:x:0:0::/:/bin/sh\npostgres:x:999:999::/:/bin/sh\n",
    )?;
    symlink("../lib/postgresql/15/bin", database.join("usr/local/bin"))?;
    let python = files(PYTHON)?;
    let postgres = files(POSTGRES)?;
    let patroni = files(PATRONI)?;
    let layers: [&Path; 7] = [
        &libc,
        &libpq,
        &python,
        &busybox()?,
        &postgres,
        &patroni,
        database,
    ];
    image::pack(
        "registry.example/notes-database:15-1",
        &layers,
        &["postgres"],
        &out.join("postgres.tar"),
    )
}

/// Writes the database's image, and the web application's with this version and program, into the folder `out`.
pub fn pack(version: &str, program: &str, out: &Path) -> Result<()> {
    pack_database(out)?;
    let scratch = tempfile::tempdir()?;
    let web = scratch.path().to_owned();
    let libc = libc()?;
    let libpq = files(LIBPQ)?;
    let python = files(PYTHON)?;
    fs::write(web.join("notes.py"), program)?;
    let layers: [&Path; 4] = [&libc, &libpq, &python, &web];
    let name = format!("registry.example/notes:{version}");
    let archive = out.join(format!("notes-{version}.tar"));
    image::pack(&name, &layers, &["python3.11", "/notes.py"], &archive)
}

/// With /usr/share, where PostgreSQL has the template of a database.
fn files(packages: &str) -> Result<PathBuf> {
    let names = Vec::from_iter(packages.split_whitespace());
    cache::folder("files", &names, |root| {
        unpack(&apt::alone(&[Debian::Bookworm], &names)?, root)
    })
}
