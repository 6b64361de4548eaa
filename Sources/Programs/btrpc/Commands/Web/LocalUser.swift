// SPDX-License-Identifier: Apache-2.0

internal import Glibc
internal import Trees
internal import Web

/// A user of this machine, as whom root works in that user's directory.
///
/// Files then get the right owner, and symbolic links in the directory cannot lead root to other files.
struct LocalUser {
  private let user: uid_t
  private let group: gid_t

  /// Nil unless root runs this program, and the directory belongs to another user.
  init?(owning directory: String) {
    var status = stat()
    guard getuid() == 0, stat(directory, &status) == 0, status.st_uid != 0 else { return nil }
    (self.user, self.group) = (status.st_uid, status.st_gid)
  }

  /// Continues as this user. This does not contain a break-in, because the idle main thread stays root.
  ///
  /// - Parameter isFinal: false if the program must become another user later.
  func become(isFinal: Bool) throws {
    guard seteuid(0) == 0, setgroups(0, nil) == 0, setgid(self.group) == 0,
      (isFinal ? setuid(self.user) : seteuid(self.user)) == 0
    else { throw CommandFailure.systemError("setuid", "user \(self.user)") }
  }
}
