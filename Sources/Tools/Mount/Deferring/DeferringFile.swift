// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient

/// An open file of a ``DeferringTree``. An operation that needs the domain stores a deferred file first.
final class DeferringFile<Stored: DomainFile>: DomainFile {
  let infoAtOpening: FileInfo
  /// Nil for the opening that has created a deferred file.
  private let direct: Stored?
  private let changes: DeferredChanges

  init(_ file: Stored, _ changes: DeferredChanges) {
    (self.infoAtOpening, self.direct, self.changes) = (changes.shown(file.infoAtOpening), file, changes)
  }

  init(deferred info: FileInfo, _ changes: DeferredChanges) {
    (self.infoAtOpening, self.direct, self.changes) = (info, nil, changes)
  }

  private var id: FileID { self.infoAtOpening.id }
  /// The opening at a process, if there is one.
  var opening: Stored? { self.direct ?? self.changes.outcome(of: self.id)?.opening as? Stored }
  var isLost: Bool { self.opening?.isLost ?? false }

  private func stored() async throws -> Stored {
    if let direct { return direct }
    try await self.changes.store(self.id)
    let outcome: DeferredFileWriter.Outcome? = self.changes.outcome(of: self.id)
    if let opening = outcome?.opening as? Stored { return opening }
    if let failure = outcome?.failure { throw MountErrno(late: failure.error) }
    // The caller opens the file again.
    throw BlocktreeError(code: .notFound, reason: .noSuchActor, message: "No node has the file open.")
  }

  func describe() async throws -> FileInfo {
    if let info = self.changes.info(of: self.id) { return info }
    return self.changes.shown(try await self.stored().describe())
  }

  func read(at offset: UInt64, count: Int, since oldestVersion: UInt64?) async throws -> FileBytes {
    let read: FileBytes = try await self.stored().read(at: offset, count: count, since: oldestVersion)
    return FileBytes(info: self.changes.shown(read.info), bytes: read.bytes)
  }

  func dataOrHoleExtent(at offset: UInt64) async throws -> FileExtent {
    let extent: FileExtent = try await self.stored().dataOrHoleExtent(at: offset)
    return FileExtent(
      info: self.changes.shown(extent.info), isHole: extent.isHole, end: extent.end, mayGoOn: extent.mayContinue)
  }

  func write(
    _ bytes: [UInt8], at offset: UInt64?, setting attributes: WrittenAttributes, as change: OpenFileChange,
    after former: OpenFileChange?
  ) async throws -> FileInfo {
    if self.opening == nil {
      guard former == nil else {
        throw BlocktreeError(code: .aborted, reason: .outOfOrder, message: "The previous write has not ended.")
      }
      if let info = self.changes.change(self.id, { $0.write(bytes, at: offset, setting: attributes) }) { return info }
    }
    return self.changes.shown(
      try await self.stored().write(bytes, at: offset, setting: attributes, as: change, after: former))
  }

  func truncate(to size: UInt64, as change: OpenFileChange) async throws -> FileInfo {
    self.changes.shown(try await self.stored().truncate(to: size, as: change))
  }

  func enlarge(to size: UInt64, as change: OpenFileChange) async throws -> FileInfo {
    self.changes.shown(try await self.stored().enlarge(to: size, as: change))
  }

  func setAttributes(_ changes: AttributeChanges, as change: OpenFileChange) async throws -> FileInfo {
    if let info = self.changes.change(self.id, { $0.set(changes) }) { return info }
    return self.changes.shown(try await self.stored().setAttributes(changes, as: change))
  }

  func extendedAttributes() async throws -> [String: [UInt8]] {
    self.changes.info(of: self.id) == nil ? try await self.stored().extendedAttributes() : [:]
  }

  func changeExtendedAttribute(
    _ name: String, _ attribute: ExtendedAttributeChange, as change: OpenFileChange
  ) async throws -> FileInfo {
    self.changes.shown(try await self.stored().changeExtendedAttribute(name, attribute, as: change))
  }

  func lock(_ kind: FileLockKind, _ range: Range<UInt64>, waits: Bool) async throws {
    try await self.stored().lock(kind, range, waits: waits)
  }

  func takeOverLock(_ kind: FileLockKind, _ range: Range<UInt64>, after former: DeferringFile) async throws {
    try await self.stored().takeOverLock(kind, range, after: former.stored())
  }

  func conflictingLock(against kind: FileLockKind, _ range: Range<UInt64>) async throws -> FoundFileLock? {
    try await self.stored().conflictingLock(against: kind, range)
  }

  func unlock(_ range: Range<UInt64>) async throws { try await self.stored().unlock(range) }

  func close() async {
    if let direct { await direct.close() } else { await self.changes.close(self.id) }
  }
}
