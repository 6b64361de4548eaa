// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import FUSE
private import Glibc
private import Support
internal import Trust

// Programs such as `tar` and `cp -p` write a file, and set its mode and times before they close it. All of this is
// stored in one step.
extension MountedTree {
  /// Buffers a change of attributes, to store it together with the bytes that were written before it.
  ///
  /// - Returns: the file as it will be. Nil if the change must be made separately, because the buffer does not
  ///   hold exactly one step, because it is another kind of change, or because the domain will refuse it.
  func bufferAttributeChange(_ change: FUSEAttributeChange, of node: FUSENode) async -> FUSEReply? {
    // The attributes for local users are set separately from the mode in the domain.
    let isForUsers = change.mode != nil || change.uid != nil || change.gid != nil
    if self.options.storesLocalOwners, isForUsers { return nil }
    let (openings, latest) = self.state.withLock { ($0.files.all(of: node), $0.files.latestInfo(node)) }
    let writing = openings.filter(\.writes.hasWritesOrFailure)
    // With several writers, the order of their steps is unknown.
    guard change.size == nil, writing.count == 1, let writes = writing.first?.writes, let latest else { return nil }
    let (uid, gid) = self.options.ownership.ownerIDs(of: latest)
    guard change.uid ?? uid == uid, change.gid ?? gid == gid else { return nil }
    guard change.mode == nil || self.options.ownership.isOwnedByProfile(latest) else { return nil }
    // A change of the group cannot be stored together with bytes.
    if let mode = change.mode.map({ FileMode(rawValue: UInt16(truncatingIfNeeded: $0)) }),
      latest.changes(toMode: mode).group != nil
    {
      return nil
    }
    let attributes = WrittenAttributes(
      mode: change.mode.map { FileMode(rawValue: UInt16(truncatingIfNeeded: $0)) },
      accessed: change.accessed.map(Timestamp.init), modified: change.modified.map(Timestamp.init),
      clearsSetID: change.clearsSetID && change.mode == nil)
    guard let bytes = await writes.set(attributes) else { return nil }
    let present = self.state.withLock { $0.files.latestInfo(node) } ?? latest
    // The kernel must ask again, to get the stored result with the domain's times.
    return .attributes(self.attributesForReply(bytes.applied(to: present)), validFor: .zero)
  }

  /// Stores the buffered bytes of a file in one step; see ``WriteQueue/Store``.
  func storePendingWrite(
    _ bytes: PendingWrite, in file: ReopenableFile<Tree.File>, as change: OpenFileChange, after former: OpenFileChange?
  ) async throws -> FileInfo {
    var attributes = bytes.attributes
    // Programs that have the file open must be able to continue, even if the new mode forbids it.
    if attributes.mode != nil { await self.registerOpeningsInDomain(file.node) }
    do {
      return try await self.writeToDomain(bytes, setting: attributes, in: file, as: change, after: former)
    } catch let error as BlocktreeError where error.reason == .permissionDenied && attributes.mode != nil {
      // The file was given to another owner meanwhile. Store its bytes anyway, without the mode. They are written only
      // once, because it is the same change.
      attributes.mode = nil
      _ = try await self.writeToDomain(bytes, setting: attributes, in: file, as: change, after: former)
      throw MountErrno(EPERM)
    } catch let error as BlocktreeError where error.reason != .outOfOrder {
      // The program was told that the mode is set, and may write more after the error. If no process can be reached,
      // do not try: it would only take long.
      if let mode = attributes.mode, !error.isOutage {
        _ = try? await self.setAttributes(file.node, AttributeChanges(mode: mode))
      }
      throw error
    }
  }

  private func writeToDomain(
    _ bytes: PendingWrite, setting attributes: WrittenAttributes, in file: ReopenableFile<Tree.File>,
    as change: OpenFileChange, after former: OpenFileChange?
  ) async throws -> FileInfo {
    let asked = ContinuousClock.now
    do {
      let info = try await file.use {
        try await $0.write(bytes.bytes, at: bytes.offset, setting: attributes, as: change, after: former)
      }
      self.recordNewVersion(info)
      self.timedLeases?.recordChange(info, asked: asked)
      return info
    } catch {
      // The write may have been done, or may still be done.
      self.dropFromCache(file.node)
      let failure: BlocktreeError? = error as? BlocktreeError
      let isRetried: Bool =
        failure?.reason == .outOfOrder || failure?.isOutage == true && self.options.closesBeforeStoring
      if !isRetried { self.freeSpace.recordFailure() }
      throw error
    }
  }
}

extension Ownership {
  /// Whether a file belongs to the profile's principal, which may set its mode.
  func isOwnedByProfile(_ info: FileInfo) -> Bool {
    self.profileIdentity.path?.bytes.elementsEqual(info.owner.utf8) ?? false
  }
}
