// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
package import FUSE
private import FoundationEssentials
private import Glibc
private import Support

/// Counts the requests of a mounted tree, and returns a ``MountStatus`` to the user who has mounted it.
///
/// The user asks through the folder itself, so there is no other access to protect or clean up.
package final class CountedFilesystem<Tree: DomainTree>: FUSEFilesystem {
  private let filesystem: MountedTree<Tree>
  private let mountingUserID: UInt32
  private let offlineStatus: (@Sendable () -> OfflineStatus)?
  private let mountedAt = Timestamp.now
  private let counts = Mutex(OperationCounts())

  /// - Parameters:
  ///   - user: the user who may ask for the status.
  ///   - offlineStatus: the state of the files that are kept on this machine; nil if none are.
  package init(
    _ filesystem: MountedTree<Tree>, user: UInt32, offlineStatus: (@Sendable () -> OfflineStatus)? = nil
  ) {
    self.filesystem = filesystem
    self.offlineStatus = offlineStatus
    self.mountingUserID = user
  }

  package func forget(_ nodes: [FUSEForgottenNode]) { self.filesystem.forget(nodes) }

  package func timeoutReply(to request: FUSERequest) -> FUSEReply { self.filesystem.timeoutReply(to: request) }

  package func transferCounter(ofRequest unique: UInt64) -> UInt64 {
    self.filesystem.transferCounter(ofRequest: unique)
  }

  package func immediateReply(to request: FUSERequest) -> FUSEReply? {
    let begin = Self.now
    guard let reply = self.filesystem.immediateReply(to: request) else { return nil }
    let end = Self.now
    self.counts.withLock { $0.end($0.begin(request, at: begin), reply, at: end) }
    return reply
  }

  package func reply(to request: FUSERequest) async -> FUSEReply {
    if request.node == .root, case .getxattr(let name) = request.operation {
      let asksForStatus = name.elementsEqual(MountStatus.attribute.utf8)
      if asksForStatus || name.elementsEqual(MountStatus.awaitMountWritesAttribute.utf8) {
        guard request.uid == self.mountingUserID else { return .failed(EPERM) }
        if asksForStatus { return self.statusAttributeReply }
        return await self.filesystem.withProgressTracking(request) {
          do { try await self.filesystem.storeEverything() } catch { return .failed(EIO) }
          return .bytes(self.filesystem.lostWrites.with { $0.hasEverFailed } ? [1] : [])
        }
      }
    }
    let begin = Self.now
    let ticket = self.counts.withLock { $0.begin(request, at: begin) }
    let reply = await self.filesystem.reply(to: request)
    let end = Self.now
    self.counts.withLock { $0.end(ticket, reply, at: end) }
    return reply
  }

  /// Nanoseconds in 64 bits. Each operation reads the clock twice, and does not need the 128 bits of a `Duration`.
  private static var now: UInt64 {
    var time = timespec()
    clock_gettime(CLOCK_MONOTONIC, &time)
    return UInt64(time.tv_sec) * 1_000_000_000 + UInt64(time.tv_nsec)
  }

  private var statusAttributeReply: FUSEReply {
    var status = self.describe(self.counts.withLock { $0 })
    while true {
      guard let text = try? JSONEncoder().encode(status) else { return .failed(EIO) }
      if text.count <= MountStatus.byteCountMax { return .bytes(Array(text)) }
      // Paths can be long, so leave out operations until the text fits.
      guard !status.waiting.isEmpty else { return .failed(E2BIG) }
      status.waiting.removeLast((status.waiting.count + 1) / 2)
    }
  }

  private func describe(_ counts: OperationCounts) -> MountStatus {
    let operations = OperationKind.allCases.compactMap { kind -> MountStatus.OperationStatistics? in
      let finished = counts[kind]
      guard finished.times.count > 0 else { return nil }
      return MountStatus.OperationStatistics(
        name: "\(kind)", count: finished.times.count, errorCount: finished.errorCount,
        medianMicroseconds: finished.times.medianMicroseconds, slowestMicroseconds: finished.times.slowestMicroseconds)
    }
    let waiting = counts.running
    let (now, clock) = (Timestamp.now, Self.now)
    return MountStatus(
      since: self.mountedAt.description, operations: operations.sorted { ($1.count, $0.name) < ($0.count, $1.name) },
      readBytes: counts.readByteCount, writtenBytes: counts.writtenByteCount, waitingCount: waiting.count,
      waiting: waiting.prefix(MountStatus.reportedOperationsMax).map { operation in
        let age = max(clock, operation.since) - operation.since
        return MountStatus.RunningOperation(
          name: "\(operation.kind)", path: self.filesystem.pathForLog(of: operation.node, operation.name),
          thread: operation.thread, since: Timestamp(sinceEpoch: now.sinceEpoch - Int128(age)).description,
          milliseconds: age / 1_000_000)
      }, offline: self.offlineStatus?())
  }
}
