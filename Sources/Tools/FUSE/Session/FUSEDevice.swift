// SPDX-License-Identifier: Apache-2.0

private import Glibc
private import NIOPosix
private import Synchronization

/// The kernel's end of one mount: an open `/dev/fuse`. When its last reference is gone, or its ``FUSESession`` has
/// ended, the mount is dead, and programs that use it get ENOTCONN.
package final class FUSEDevice: Sendable {
  let descriptor: Int32
  private let expiresNames = Atomic(false)

  /// Closes the descriptor when the object is deallocated.
  init(takingOwnershipOf descriptor: Int32) { self.descriptor = descriptor }

  deinit { close(self.descriptor) }

  /// Whether the kernel knows ``FUSENotification/expiredName(_:in:)``, from Linux 6.5 on. False until it has said so.
  package var canExpireNames: Bool { self.expiresNames.load(ordering: .relaxed) }

  func noteFeatures(_ features: KernelFeatures) {
    self.expiresNames.store(features.contains(.expiresNames), ordering: .relaxed)
  }

  /// Lets the kernel know that requests are no longer answered.
  func end() {
    let nothing = open("/dev/null", O_WRONLY | O_CLOEXEC)
    guard nothing >= 0 else { return }
    // Keep the descriptor's number in use, so that a late answer cannot be written to another file.
    if dup2(nothing, self.descriptor) >= 0 { _ = fcntl(self.descriptor, F_SETFD, FD_CLOEXEC) }
    close(nothing)
  }

  /// Notifies the kernel of changes. Returns 0 or an `errno`; ENOENT if the kernel does not know the changed file.
  package func notify(_ notification: FUSENotification) -> Int32 {
    let errno = self.send(KernelReply(notification))
    if case .size = notification, errno == EFAULT { return 0 }
    return errno
  }

  /// Notifies the kernel from another thread, and returns when it is done. So request handlers may call this.
  @discardableResult
  package func notifyOnThreadPool(_ notification: FUSENotification) async -> Int32 {
    (try? await NIOThreadPool.singleton.runIfActive { self.notify(notification) }) ?? EIO
  }

  /// Sends notifications about names in order, and returns when all are done. They can wait for a request, so they have
  /// threads that no request needs.
  package func notifyOfNames(_ notifications: [FUSENotification]) async {
    try? await Self.nameThreads.runIfActive { for notification in notifications { _ = self.notify(notification) } }
  }

  private static let nameThreads: NIOThreadPool = {
    let pool = NIOThreadPool(numberOfThreads: 4)
    pool.start()
    return pool
  }()

  /// Returns 0 or an `errno`; ENOENT if the kernel no longer waits for the answer.
  func send(_ reply: KernelReply) -> Int32 {
    // The layout of `struct fuse_out_header`, which has no gaps.
    let header = (UInt32(clamping: reply.byteCount), reply.negativeErrnoOrCode, reply.unique)
    return withUnsafeBytes(of: header) { header in
      reply.body.withUnsafeBytes { body in
        reply.payload.withUnsafeBytes { payload in
          withUnsafeTemporaryAllocation(of: iovec.self, capacity: 4) { parts in
            var count: Int32 = 0
            for part in [header, body, payload] where !part.isEmpty {
              let base = UnsafeMutableRawPointer(mutating: part.baseAddress)
              parts.initializeElement(at: Int(count), to: iovec(iov_base: base, iov_len: part.count))
              count += 1
            }
            if reply.appendsUnreadableByte {
              // A byte that the kernel cannot read, because no program has mapped the first page.
              parts.initializeElement(
                at: Int(count), to: iovec(iov_base: UnsafeMutableRawPointer(bitPattern: 1), iov_len: 1))
              count += 1
            }
            while writev(self.descriptor, parts.baseAddress, count) < 0 {
              if errno != EINTR { return errno }
            }
            return 0
          }
        }
      }
    }
  }
}
