//! The file system that a directory is on.

use nix::fcntl::OFlag;
use std::fs::{self, File};
use std::io::{self, Error};
use std::os::fd::AsRawFd;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

/// The file systems that another machine, or a virtual machine's host, keeps. An unknown one is not trusted to outlast this machine.
const ELSEWHERE: &str = "9p afs beegfs ceph cifs gfs2 gpfs lustre nfs nfs4 ocfs2 pvfs2 smb3 vboxsf virtiofs wekafs \
    blobfuse blobfuse2 ceph-fuse curlftpfs gcsfuse geesefs glusterfs goofys juicefs mfs mountpoint-s3 rclone s3fs s3ql seaweedfs sshfs vmhgfs-fuse";

#[derive(Debug)]
pub struct Mount {
    /// It is the same for all bind mounts and subvolumes of a file system.
    pub device: String,
    kind: String,
    source: String,
}

impl Mount {
    /// It needs no permission on the directory itself.
    pub fn of(directory: &Path) -> io::Result<Self> {
        let flags = (OFlag::O_PATH | OFlag::O_DIRECTORY).bits();
        let handle = File::options()
            .read(true)
            .custom_flags(flags)
            .open(directory)?;
        let details = fs::read_to_string(format!("/proc/self/fdinfo/{}", handle.as_raw_fd()))?;
        let id = details.lines().find_map(|it| it.strip_prefix("mnt_id:"));
        let table = fs::read("/proc/self/mountinfo")?;
        id.and_then(|id| Self::find(&String::from_utf8_lossy(&table), id.trim()))
            .ok_or_else(|| Error::other("/proc/self/mountinfo lacks its file system"))
    }

    fn find(table: &str, id: &str) -> Option<Self> {
        let line = table.lines().find(|it| it.split(' ').next() == Some(id))?;
        let (mount, file_system) = line.split_once(" - ")?;
        let mut fields = file_system.split(' ');
        Some(Mount {
            device: mount.split(' ').nth(2)?.to_owned(),
            kind: fields.next()?.to_owned(),
            source: fields.next()?.to_owned(),
        })
    }

    pub fn is_on_this_machine(&self) -> bool {
        let name = match self.kind.as_str() {
            // A FUSE program without a type of its own gives its name, or its server's address, as the source.
            "fuse" if self.source.contains(':') && !self.source.starts_with('/') => return false,
            "fuse" => self.source.as_str(),
            kind => kind.trim_start_matches("fuse."),
        };
        !ELSEWHERE.split(' ').any(|it| it == name)
    }

    pub fn is_fuse(&self) -> bool {
        self.kind.split('.').next() == Some("fuse")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_known_network_file_system_outlasts_the_machine() {
        for (file_system, is_local) in [
            ("ext4 /dev/vda1", true),
            ("zfs tank/backups", true),
            ("overlay overlay", true),
            ("fuseblk /dev/sdb1", true),
            ("fuse.mergerfs a:b", true),
            ("fuse /srv/data", true),
            ("nfs4 nas:/backups", false),
            ("cifs //nas/backups", false),
            ("virtiofs share", false),
            ("fuse.sshfs me@nas:", false),
            ("fuse blobfuse2", false),
            ("fuse https://nas/dav", false),
        ] {
            let table = format!(
                "31 1 0:9 / /mnt/b rw - autofs systemd-1 rw\n3 31 0:7 / /mnt/b rw shared:1 - {file_system} rw\n"
            );
            let mount = Mount::find(&table, "3").unwrap();
            assert_eq!(mount.is_on_this_machine(), is_local, "{file_system}");
        }
        assert_eq!(Mount::of(Path::new("/proc/self")).unwrap().kind, "proc");
    }
}
