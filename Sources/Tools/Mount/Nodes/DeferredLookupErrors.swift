// SPDX-License-Identifier: Apache-2.0

internal import FUSE

/// Errors of lookups that the kernel was not told, because it would forget the name; see
/// ``FUSEReply/lastKnownEntry(_:)``.
///
/// The thread that has looked up the name uses the file next, and gets the error then.
struct DeferredLookupErrors: Sendable {
  typealias Instant = ContinuousClock.Instant

  private struct Failure {
    let node: FUSENode
    let number: Int32
    let expiry: Instant
  }

  /// Maximum time between the lookup and the next request of the same call, on a busy machine.
  static let errorLifetime = Duration.milliseconds(100)
  private static let countMax = 256

  private var failuresByThread: [UInt32: Failure] = [:]

  /// - Parameters:
  ///   - number: the error, as `errno`.
  ///   - thread: 0 if unknown; then the error is not remembered, and the next request must fail by itself.
  mutating func recordFailure(_ node: FUSENode, _ number: Int32, by thread: UInt32, at now: Instant) {
    if thread == 0 { return }
    if self.failuresByThread.count >= Self.countMax {
      self.failuresByThread = self.failuresByThread.filter { $0.value.expiry > now }
    }
    if self.failuresByThread.count >= Self.countMax { return }
    self.failuresByThread[thread] = Failure(node: node, number: number, expiry: now + Self.errorLifetime)
  }

  /// The error of the lookup before this request, if the request must fail with it. Call this for each request.
  mutating func takeFailure(for request: FUSERequest, at now: Instant) -> Int32? {
    guard !self.failuresByThread.isEmpty,
      let failure = self.failuresByThread.removeValue(forKey: request.callingThreadID),
      failure.node == request.node, now < failure.expiry, !request.operation.usesOpenFile
    else { return nil }
    return failure.number
  }
}

extension FUSEOperation {
  /// Whether the operation concerns a file or directory that was opened before.
  fileprivate var usesOpenFile: Bool {
    switch self {
    case .read, .write, .flush, .release, .fsync, .fallocate, .lseek, .copyFileRange, .getlk, .setlk, .readdir,
      .releasedir, .fsyncdir, .getattr(.some):
      true
    case .lookup, .create, .mknod, .mkdir, .symlink, .link, .unlink, .rmdir, .rename, .getattr(nil), .setattr,
      .readlink, .access, .statfs, .getxattr, .listxattr, .setxattr, .removexattr, .open, .opendir:
      false
    }
  }
}
