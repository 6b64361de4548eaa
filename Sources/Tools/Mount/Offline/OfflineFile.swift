// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient
private import Glibc
private import Support

private import struct Synchronization.Atomic

/// An open file of an ``OfflineTree``: one of the domain, or a version in the copy.
///
/// When the connection is lost or returns, the file reports that it is lost. The mount then opens it in the copy, or in
/// the domain again. Files that a program writes or locks stay in the domain.
package final class OfflineFile<Live: DomainFile>: DomainFile {
  package let infoAtOpening: FileInfo
  /// The file of the domain; nil for one of the copy.
  let live: Live?
  private let content: OfflineContent?
  private let reachability: DomainReachability
  private let writes: Bool
  private let usesLocks: Atomic<Bool>
  /// The version that the program has opened, even if the file was opened again since.
  let firstInfo: FileInfo
  /// Set while the file is open for writing.
  private let completion = Mutex<WriteCompletion?>(nil)

  /// - Parameter completion: nil if the file is only read.
  init(
    _ live: Live, _ reachability: DomainReachability, writing completion: WriteCompletion?, usesLocks: Bool = false,
    firstInfo: FileInfo? = nil
  ) {
    self.infoAtOpening = live.infoAtOpening
    self.firstInfo = firstInfo ?? live.infoAtOpening
    (self.live, self.content, self.reachability) = (live, nil, reachability)
    self.writes = completion != nil
    self.usesLocks = Atomic(usesLocks)
    self.completion.withLock { $0 = completion }
    completion?.opened(self.firstInfo)
  }

  init(_ content: OfflineContent, _ info: FileInfo, _ reachability: DomainReachability) {
    (self.infoAtOpening, self.firstInfo) = (info, info)
    (self.live, self.content, self.reachability) = (nil, content, reachability)
    self.writes = false
    self.usesLocks = Atomic(false)
  }

  deinit { self.completion.withLock { $0 }?.closed(self.firstInfo, at: nil) }

  /// Whether the copy must not replace this file.
  var requiresLiveFile: Bool { self.writes || self.usesLocks.load(ordering: .relaxed) }

  package var isOfflineCopy: Bool { self.live == nil }
  package var isLost: Bool { self.live?.isLost ?? self.reachability.isReachable }

  private static var reopenRequiredError: BlocktreeError {
    BlocktreeError(code: .notFound, reason: .noSuchActor, message: "The connection was lost, or has returned.")
  }

  private func read<Result: Sendable>(
    _ ask: @escaping @Sendable (Live) async throws -> Result, offline: (OfflineContent) async throws -> Result
  ) async throws -> Result {
    guard let live = self.live else {
      guard !self.reachability.isReachable, let content = self.content else { throw Self.reopenRequiredError }
      do { return try await offline(content) } catch OfflineStoreError.damaged {
        throw MountErrno(EIO, "the copy is damaged")
      }
    }
    if self.requiresLiveFile { return try await self.reachability.trackingDuration { try await ask(live) } }
    guard self.reachability.isReachable else { throw Self.reopenRequiredError }
    do { return try await self.reachability.whileReachable { try await ask(live) } } catch is DomainUnreachable {
      throw Self.reopenRequiredError
    }
  }

  package func describe() async throws -> FileInfo {
    try await self.read {
      try await $0.describe()
    } offline: { _ in
      self.infoAtOpening
    }
  }

  package func read(at offset: UInt64, count: Int, since oldestVersion: UInt64?) async throws -> FileBytes {
    try await self.read {
      try await $0.read(at: offset, count: count, since: oldestVersion)
    } offline: { content in
      FileBytes(
        info: self.infoAtOpening, bytes: try await LocalFile.onThread { try content.read(at: offset, count: count) })
    }
  }

  package func dataOrHoleExtent(at offset: UInt64) async throws -> FileExtent {
    try await self.read {
      try await $0.dataOrHoleExtent(at: offset)
    } offline: { _ in
      FileExtent(dataOf: self.infoAtOpening)
    }
  }

  package func extendedAttributes() async throws -> [String: [UInt8]] {
    try await self.read {
      try await $0.extendedAttributes()
    } offline: { _ in
      throw MountErrno(EOPNOTSUPP)
    }
  }

  package func close() async {
    self.completion.withLock { $0.take() }?.closed(self.firstInfo, at: self.isLost ? nil : .now)
    await self.live?.close()
  }

  // MARK: Changes

  private func requireLive() throws -> Live {
    guard let live = self.live else {
      throw self.reachability.isReachable ? Self.reopenRequiredError : MountErrno(EROFS)
    }
    return live
  }

  package func write(
    _ bytes: [UInt8], at offset: UInt64?, setting attributes: WrittenAttributes, as change: OpenFileChange,
    after former: OpenFileChange?
  ) async throws -> FileInfo {
    let live = try self.requireLive()
    return try await self.reachability.trackingDuration {
      try await live.write(bytes, at: offset, setting: attributes, as: change, after: former)
    }
  }

  package func truncate(to size: UInt64, as change: OpenFileChange) async throws -> FileInfo {
    try await self.requireLive().truncate(to: size, as: change)
  }

  package func enlarge(to size: UInt64, as change: OpenFileChange) async throws -> FileInfo {
    try await self.requireLive().enlarge(to: size, as: change)
  }

  package func setAttributes(_ changes: AttributeChanges, as change: OpenFileChange) async throws -> FileInfo {
    try await self.requireLive().setAttributes(changes, as: change)
  }

  package func changeExtendedAttribute(
    _ name: String, _ attribute: ExtendedAttributeChange, as change: OpenFileChange
  ) async throws -> FileInfo {
    try await self.requireLive().changeExtendedAttribute(name, attribute, as: change)
  }

  // MARK: Locks

  // Refuse locks without a connection: other machines would not respect them.

  private func requireLockable() throws -> Live {
    guard let live = self.live else {
      throw self.reachability.isReachable ? Self.reopenRequiredError : MountErrno(ENOLCK)
    }
    return live
  }

  package func lock(_ kind: FileLockKind, _ range: Range<UInt64>, waits: Bool) async throws {
    let live = try self.requireLockable()
    self.usesLocks.store(true, ordering: .relaxed)
    try await live.lock(kind, range, waits: waits)
  }

  package func takeOverLock(
    _ kind: FileLockKind, _ range: Range<UInt64>, after former: OfflineFile<Live>
  ) async throws {
    guard let live = self.live, let former = former.live else { throw MountErrno(ENOLCK) }
    self.usesLocks.store(true, ordering: .relaxed)
    try await live.takeOverLock(kind, range, after: former)
  }

  package func conflictingLock(against kind: FileLockKind, _ range: Range<UInt64>) async throws -> FoundFileLock? {
    try await self.requireLockable().conflictingLock(against: kind, range)
  }

  package func unlock(_ range: Range<UInt64>) async throws {
    // The file stays in the domain even now: the program is likely to lock it again.
    try await self.live?.unlock(range)
  }
}
