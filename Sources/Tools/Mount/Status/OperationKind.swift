// SPDX-License-Identifier: Apache-2.0

package import FUSE

/// The kinds of ``FUSEOperation``, without their arguments.
package enum OperationKind: Int, CaseIterable, Sendable {
  case lookup, create, mknod, mkdir, symlink, link, unlink, rmdir, rename
  case getattr, setattr, readlink, access, statfs
  case getxattr, listxattr, setxattr, removexattr
  case open, read, write, flush, release, fsync, fallocate, lseek, copyFileRange
  case getlk, setlk
  case opendir, readdir, releasedir, fsyncdir

  package init(_ operation: FUSEOperation) {
    self =
      switch operation {
      case .lookup: .lookup
      case .create: .create
      case .mknod: .mknod
      case .mkdir: .mkdir
      case .symlink: .symlink
      case .link: .link
      case .unlink: .unlink
      case .rmdir: .rmdir
      case .rename: .rename
      case .getattr: .getattr
      case .setattr: .setattr
      case .readlink: .readlink
      case .access: .access
      case .statfs: .statfs
      case .getxattr: .getxattr
      case .listxattr: .listxattr
      case .setxattr: .setxattr
      case .removexattr: .removexattr
      case .open: .open
      case .read: .read
      case .write: .write
      case .flush: .flush
      case .release: .release
      case .fsync: .fsync
      case .fallocate: .fallocate
      case .lseek: .lseek
      case .copyFileRange: .copyFileRange
      case .getlk: .getlk
      case .setlk: .setlk
      case .opendir: .opendir
      case .readdir: .readdir
      case .releasedir: .releasedir
      case .fsyncdir: .fsyncdir
      }
  }
}
