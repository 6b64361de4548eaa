// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import FUSE
private import Glibc
private import Support

extension MountedTree {
  /// Returns when all earlier writes and deferred changes are stored or have failed.
  func storeEverything() async throws {
    await self.waitForAllWrites()
    try await self.tree.deferredChanges?.storeAll()
  }

  /// Identifies a caller only if that can matter. Throws if the caller no longer waits.
  func programIfWritesWereLost(_ thread: UInt32) throws -> CallingProgram? {
    try Task.checkCancellation()
    return self.lostWrites.with { $0.isEmpty } ? nil : CallingProgram(thread: thread)
  }

  /// Looks up a name. The writer of a refused file finds its placeholder.
  func lookUpOrFindPlaceholder(_ place: EntryName, by thread: UInt32) async throws -> FUSEEntry {
    do { return try await self.lookUp(place) } catch  where MountErrno(error).errorNumber == ENOENT {
      guard let program = try self.programIfWritesWereLost(thread),
        let path = try? self.path(of: place).path,
        let info = self.lostWrites.with({ $0.placeholder(at: path, writtenBy: program) })
      else { throw error }
      return self.entryForReply(info, at: place, asked: .now)
    }
  }

  /// Notes that a program relies on the writes through an opening.
  func recordWriter(of handle: FUSEHandle, _ request: FUSERequest) {
    guard self.options.closesBeforeStoring, !Task.isCancelled, let opening = try? self.opening(handle),
      let file = self.state.withLock({ $0.nodes.file(opening.file.node) }),
      let program = opening.writers?.add(thread: request.callingThreadID)
    else { return }
    self.lostWrites.with { losses in
      losses.recordWriter(program)
      if case .create(_, _, let flags, _) = request.operation, flags & O_EXCL != 0 {
        losses.lockFiles.recordCreation(of: file, by: program)
      }
      guard case .write(let write) = request.operation else { return }
      losses.lockFiles.forget(file)
      guard write.flags & O_APPEND == 0 else { return }
      losses.recordChange(of: Range(from: write.offset, count: write.bytes.count), in: file, by: program)
    }
  }

  /// Extends `store` for writes whose program may not wait for them: retries during outages, and records failures.
  func storingLate(
    _ file: FileID, _ node: FUSENode, _ writers: FileWriters, _ store: @escaping WriteQueue.Store
  ) -> WriteQueue.Store {
    { bytes, change, former in
      if bytes.isAwaited { return try await store(bytes, change, former) }
      do { try await self.outageRetry.run { _ in try await store(bytes, change, former) } } catch {
        if former != nil, (error as? BlocktreeError)?.reason == .outOfOrder { throw error }
        let name: EntryName? = self.state.withLock { $0.nodes.entryName(of: node) }
        let place: PathAndFileID? = try? name.map { try self.path(of: $0) } ?? self.path(of: node)
        self.lostWrites.with {
          $0.record(
            MountErrno(late: error), of: file, at: place,
            leaving: .incomplete(bytes.offset.map { Range(from: $0, count: bytes.bytes.count) }),
            writers: writers.programs)
        }
        throw error
      }
    }
  }
}
