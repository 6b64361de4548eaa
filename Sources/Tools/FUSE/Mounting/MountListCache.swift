// SPDX-License-Identifier: Apache-2.0

private import Glibc
private import Synchronization

/// The mounts of a type. The mount table is read again only after something was mounted or unmounted.
package final class MountListCache: Sendable {
  private let list: @Sendable () throws -> [FUSEMount]
  /// The descriptor that signals changes; negative if it could not be opened.
  private let mountTableDescriptor: Int32
  private let cachedMounts = Mutex<[FUSEMount]?>(nil)

  package convenience init(type: String) { self.init { try FUSEMount.list(ofType: type) } }

  /// - Parameter list: reads the mount table.
  init(list: @escaping @Sendable () throws -> [FUSEMount]) {
    self.list = list
    self.mountTableDescriptor = open("/proc/self/mountinfo", O_RDONLY | O_CLOEXEC)
  }

  deinit { if self.mountTableDescriptor >= 0 { close(self.mountTableDescriptor) } }

  /// The present mounts; empty if the table cannot be read.
  package var currentMounts: [FUSEMount] {
    self.cachedMounts.withLock { mounts in
      var change = pollfd(fd: self.mountTableDescriptor, events: Int16(POLLPRI), revents: 0)
      let hasChanged = self.mountTableDescriptor < 0 || poll(&change, 1, 0) != 0
      if let mounts, !hasChanged { return mounts }
      // If this fails, the next call must try again, because the descriptor signals each change only once.
      mounts = try? self.list()
      return mounts ?? []
    }
  }
}
