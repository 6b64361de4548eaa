// SPDX-License-Identifier: Apache-2.0

private import Glibc

extension MountStatus {
  private typealias Get =
    @convention(c) @Sendable (UnsafePointer<CChar>, UnsafePointer<CChar>, UnsafeMutableRawPointer?, Int) -> Int

  /// `getxattr`, which the module of the C library does not declare.
  private static let get = dlsym(nil, "getxattr").map { unsafeBitCast($0, to: Get.self) }

  /// Asks a mount for its status, as JSON. Waits while the mount is working on as many requests as it accepts.
  ///
  /// - Parameter folder: the mount point, as in the system's mount table.
  /// - Throws: EPERM or EACCES if another user has mounted it; ENOTCONN if the program that served it has ended.
  package static func ask(_ folder: String) throws(MountErrno) -> [UInt8] {
    try self.read(self.attribute, of: folder)
  }

  /// Returns when all earlier writes of programs to a mount are stored or have failed.
  ///
  /// - Returns: false if a delayed change has failed since mounting.
  /// - Throws: the errors of ``ask(_:)``; EIO if this takes too long.
  @discardableResult
  package static func waitUntilStored(_ folder: String) throws(MountErrno) -> Bool {
    try self.read(self.awaitMountWritesAttribute, of: folder).isEmpty
  }

  private static func read(_ attribute: String, of folder: String) throws(MountErrno) -> [UInt8] {
    guard let get = self.get else { throw MountErrno(ENOSYS) }
    var text = [UInt8](repeating: 0, count: self.byteCountMax)
    let count = get(folder, attribute, &text, text.count)
    guard count >= 0 else { throw MountErrno(errno) }
    return Array(text.prefix(count))
  }
}
