use super::*;
use crate::testing::{describe, populate, temp_folder};
use crate::tree::Folder;
use std::fs;
use std::path::Path;
use std::process::Command;
use tar::{EntryType, Header};
use tempfile::TempDir;

const TAR_OPTIONS: [&str; 3] = ["--xattrs", "--xattrs-include=*", "--numeric-owner"];

fn packed(top: &Path) -> Vec<u8> {
    let mut archive = Vec::new();
    pack(&Folder::top(top).unwrap(), &mut archive).unwrap();
    archive
}

/// The directory, or the problem's code.
fn unpacked(mut archive: &[u8]) -> Result<TempDir, String> {
    let (place, folder) = temp_folder();
    let result = unpack(&mut archive, &Target::new(&folder, &|_| Ok(())));
    result
        .map(|_| place)
        .map_err(|it| it.explain("unpack", "").code)
}

#[test]
fn a_tree_survives_quorate_and_gnu_tar_in_both_directions() {
    let (source, _) = temp_folder();
    populate(source.path());
    let expected = describe(source.path());
    let archive = packed(source.path());
    assert!(archive.len() < 1 << 20);
    assert_eq!(describe(unpacked(&archive).unwrap().path()), expected);

    let (file, (target, _)) = (tempfile::NamedTempFile::new().unwrap(), temp_folder());
    let tar = |mode: &[&str], place: &TempDir, members: &[&str]| {
        let mut tar = Command::new("tar");
        tar.args(TAR_OPTIONS)
            .args(mode)
            .arg(file.path())
            .args(members);
        assert!(tar.current_dir(place).status().unwrap().success());
    };
    fs::write(&file, archive).unwrap();
    tar(&["--warning=no-timestamp", "-xpf"], &target, &[]);
    assert_eq!(describe(target.path()), expected);
    tar(&["--format=posix", "-Scf"], &source, &["."]);
    assert_eq!(
        describe(unpacked(&fs::read(&file).unwrap()).unwrap().path()),
        expected
    );
}

#[test]
fn an_archive_that_is_cut_anywhere_is_damaged() {
    let (source, _) = temp_folder();
    populate(source.path());
    fs::remove_file(source.path().join("sub/plain")).unwrap();
    let archive = packed(source.path());
    for end in (0..archive.len()).step_by(256) {
        assert_eq!(
            unpacked(&archive[..end]).unwrap_err(),
            "volume-damaged",
            "{end}"
        );
    }
    assert_eq!(
        unpacked(&[&archive[..], b"more"].concat()).unwrap_err(),
        "volume-damaged"
    );
}

#[test]
fn a_failed_archive_has_no_end_marker() {
    let (source, folder) = temp_folder();
    fs::create_dir_all(source.path().join("d/".repeat(300))).unwrap();
    let mut archive = Vec::new();
    assert!(pack(&folder, &mut archive).is_err());
    assert!(!archive.is_empty() && !archive.ends_with(&[0; 512]));
}

fn member(kind: EntryType, path: &str, link: &str) -> Vec<u8> {
    let mut header = Header::new_ustar();
    header.as_old_mut().name[..path.len()].copy_from_slice(path.as_bytes());
    header.as_old_mut().linkname[..link.len()].copy_from_slice(link.as_bytes());
    header.set_entry_type(kind);
    header.set_size(0);
    header.set_mode(0o777);
    header.set_uid(nix::unistd::geteuid().as_raw().into());
    header.set_gid(nix::unistd::getegid().as_raw().into());
    header.set_cksum();
    header.as_bytes().to_vec()
}

#[test]
fn no_archive_reaches_outside_its_directory() {
    use EntryType::{Directory, Link, Regular, Symlink};
    let (outside, _) = temp_folder();
    fs::write(outside.path().join("kept"), "kept").unwrap();
    let before = describe(outside.path());
    let place = outside.path().to_str().unwrap();
    let kept = format!("{place}/kept");
    let sibling = format!("../{}/new", outside.path().file_name().unwrap().display());
    let archive = |members: &[Vec<u8>]| {
        [member(Directory, "./", ""), members.concat(), vec![0; 1024]].concat()
    };
    assert!(unpacked(&archive(&[member(Symlink, "l", place)])).is_ok());
    for members in [
        [member(Directory, "d", ""), member(Regular, &sibling, "")],
        [member(Directory, "d", ""), member(Regular, &kept, "")],
        [member(Directory, "d", ""), member(Link, "h", &kept)],
        [member(Symlink, "l", place), member(Regular, "l/new", "")],
        [member(Symlink, "l", place), member(Directory, "l", "")],
        [member(Symlink, "l", place), member(Link, "h", "l/kept")],
        [member(Symlink, "l", &kept), member(Regular, "l", "")],
    ] {
        assert_eq!(unpacked(&archive(&members)).unwrap_err(), "volume-damaged");
        assert_eq!(describe(outside.path()), before);
    }
}
