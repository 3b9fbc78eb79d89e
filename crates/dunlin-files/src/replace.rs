//! Replaces a secret file while keeping it readable by the server, which often runs as another user.

use std::fs::{self, File, Metadata};
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, fchown};
use std::path::{Path, PathBuf};

use rustix::fs::{XattrFlags, fsetxattr, getxattr};
use tempfile::NamedTempFile;

/// Maximum length of a symlink chain, as on Linux.
const LINKS_MAX: usize = 40;
/// The extended attribute in which Linux stores the permissions set by `setfacl`.
const ACL: &str = "system.posix_acl_access";
/// Maximum size of an extended attribute on Linux, in bytes.
const ACL_LEN_MAX: usize = 64 << 10;

/// Atomically replaces a file's contents, and returns once they are on disk. Readers see either the old or
/// the new contents, even after a crash.
///
/// An existing file keeps its mode, owner, group and ACL. A symlink is preserved, and its target is replaced.
/// A new file is created with mode 0600. The caller needs write permission on the file's directory.
///
/// # Errors
///
/// Fails if the path is not a regular file, the directory isn't writable, or the caller isn't allowed to
/// preserve the file's owner. The file is left unchanged, unless only the final directory sync failed.
pub fn replace_secret(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let (path, present) = follow_links(path)?;
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));

    // The temporary file has mode 0600 and a unique name, and is removed on error.
    let mut new = NamedTempFile::new_in(folder)?;
    if let Some(present) = present {
        copy_access(&path, &present, new.as_file())?;
    }

    new.write_all(bytes)?;
    new.as_file().sync_all()?;
    new.persist(&path)?;
    File::open(folder)?.sync_all()
}

/// Resolves symlinks, and returns the final path along with its metadata if it exists.
fn follow_links(path: &Path) -> io::Result<(PathBuf, Option<Metadata>)> {
    let mut path = path.to_owned();
    for _ in 0..=LINKS_MAX {
        match fs::symlink_metadata(&path) {
            Ok(found) if found.is_symlink() => path.set_file_name(fs::read_link(&path)?),
            Ok(found) if found.is_file() => return Ok((path, Some(found))),
            Ok(_) => return Err(io::Error::new(io::ErrorKind::InvalidInput, "not a regular file")),
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok((path, None)),
            Err(error) => return Err(error),
        }
    }
    Err(rustix::io::Errno::LOOP.into())
}

/// Copies the owner and permissions of the file at `path` to `new`.
fn copy_access(path: &Path, present: &Metadata, new: &File) -> io::Result<()> {
    let user = present.uid();
    let group = present.gid();
    let created = new.metadata()?;
    // Some file systems reject any ownership change, even a no-op.
    if (created.uid(), created.gid()) != (user, group) {
        fchown(new, Some(user), Some(group)).map_err(|error| {
            io::Error::new(error.kind(), format!("cannot preserve the file's owner {user}:{group}: {error}"))
        })?;
    }
    let mut acl = vec![0; ACL_LEN_MAX];
    // An error means that the file has no ACL, or that the system doesn't support them.
    if let Ok(len) = getxattr(path, ACL, acl.as_mut_slice()) {
        acl.truncate(len);
        fsetxattr(new, ACL, &acl, XattrFlags::empty())?;
    }
    new.set_permissions(present.permissions())
}

#[cfg(test)]
mod tests {
    use std::fs::Permissions;
    use std::os::unix::fs::{PermissionsExt as _, chown, symlink};

    use super::*;

    fn access(path: &Path) -> (u32, u32, u32) {
        let found = fs::metadata(path).unwrap();
        (found.mode() & 0o7777, found.uid(), found.gid())
    }

    #[test]
    fn a_new_file_is_for_its_owner_alone_and_nothing_else_is_left() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("keys");
        replace_secret(&path, b"one").unwrap();
        assert_eq!((fs::read(&path).unwrap(), access(&path).0), (b"one".to_vec(), 0o600));
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
    }

    #[test]
    fn an_existing_file_keeps_mode_and_owner_and_its_readers_keep_the_old_content() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("keys");
        fs::write(&path, "one").unwrap();
        // Only root can change a file's owner. For other users this has no effect.
        chown(&path, Some(1234), Some(5678)).ok();
        for mode in [0o644, 0o640, 0o400] {
            fs::set_permissions(&path, Permissions::from_mode(mode)).unwrap();
            let (before, old) = (access(&path), fs::read_to_string(&path).unwrap());
            let reader = File::open(&path).unwrap();
            replace_secret(&path, mode.to_string().as_bytes()).unwrap();
            assert_eq!((access(&path), fs::read_to_string(&path).unwrap()), (before, mode.to_string()));
            assert_eq!(io::read_to_string(reader).unwrap(), old);
        }
    }

    #[test]
    #[ignore = "needs access control lists: runs alone"]
    fn an_existing_file_keeps_its_access_control_list() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("keys");
        fs::write(&path, "one").unwrap();
        // The result of `setfacl -m u:1234:r` on a file with mode 0600: the version, then each entry's tag,
        // permissions and ID.
        let mut acl = 2_u32.to_le_bytes().to_vec();
        for (tag, may, id) in [(1_u8, 6, !0), (2, 4, 1234_u32), (4, 0, !0), (16, 4, !0), (32, 0, !0)] {
            acl.extend([tag, 0, may, 0].into_iter().chain(id.to_le_bytes()));
        }
        rustix::fs::setxattr(&path, ACL, &acl, XattrFlags::empty()).unwrap();
        replace_secret(&path, b"two").unwrap();
        let mut kept = [0; 64];
        let len = getxattr(&path, ACL, &mut kept).unwrap();
        assert_eq!(kept[..len], acl);
    }

    #[test]
    fn links_stay_and_their_target_is_written_whether_it_exists_or_not() {
        let folder = tempfile::tempdir().unwrap();
        let at = |name: &str| folder.path().join(name);
        fs::create_dir(at("store")).unwrap();
        symlink(at("store/link"), at("keys")).unwrap();
        symlink("real", at("store/link")).unwrap();
        for text in ["one", "two"] {
            replace_secret(&at("keys"), text.as_bytes()).unwrap();
            assert!(at("keys").is_symlink() && at("store/link").is_symlink());
            assert_eq!(fs::read_to_string(at("store/real")).unwrap(), text);
        }
    }

    #[test]
    fn a_folder_and_a_loop_of_links_are_rejected() {
        let folder = tempfile::tempdir().unwrap();
        assert_eq!(replace_secret(folder.path(), b"").unwrap_err().to_string(), "not a regular file");
        let path = folder.path().join("loop");
        symlink("loop", &path).unwrap();
        assert!(replace_secret(&path, b"").is_err() && path.is_symlink());
    }
}
