// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import FUSE
private import Glibc
private import Support
internal import Trust

// A program can always open, read and describe a file that other machines keep replacing; see `RetriedReads`. A writer
// gets ESTALE instead, because its data would go to a file without a name.
extension MountedTree {
  /// Opens a file for reading only.
  ///
  /// - Parameters:
  ///   - open: throws ESTALE if the file has lost its name.
  ///   - useHeld: then uses the file that the lookup has opened.
  func openingReplacedFile(
    _ node: FUSENode, by thread: UInt32, open: () async throws -> FUSEReply, useHeld: (Tree.File) -> FUSEReply
  ) async throws -> FUSEReply {
    var held: (node: FUSENode, file: Tree.File)? = self.state.withLock { $0.retriedReads.end(by: thread) }
    defer { self.closeHeld(held?.file) }
    do { return try await open() } catch  where MountErrno(error).errorNumber == ESTALE {
      guard let file = held?.file, held?.node == node, !self.state.withLock({ $0.nodes.isRetired(node) }) else {
        self.expectRetry(for: node, by: thread)
        throw error
      }
      held = nil
      return useHeld(file)
    }
  }

  /// Handles `stat` and `fstat`.
  func attributes(of node: FUSENode, by thread: UInt32) async throws -> FUSEReply {
    do { return try await self.attributes(of: node) } catch  where MountErrno(error).errorNumber == ESTALE {
      guard let file = self.state.withLock({ $0.retriedReads.file(node, heldFor: thread) }) else {
        self.expectRetry(for: node, by: thread)
        throw error
      }
      try self.requireCurrent(node, file.infoAtOpening)
      return .attributes(self.attributesForReply(file.infoAtOpening), validFor: .zero)
    }
  }

  private func expectRetry(for node: FUSENode, by thread: UInt32) {
    guard !self.state.withLock({ $0.nodes.isDirectory(node) }), let path = try? self.path(of: node).path else { return }
    self.closeHeld(self.state.withLock { $0.retriedReads.begin(path, by: thread, at: .now) })
  }

  func isRetriedLookup(_ place: EntryName, by thread: UInt32) -> Bool {
    self.state.withLock { state in
      state.retriedReads.path(retriedBy: thread).map { $0 == (try? state.nodes.path(of: place)) } ?? false
    }
  }

  /// Looks up a name by opening its file. Nil if an ordinary lookup must answer, or report the error.
  func entryForRetry(at place: EntryName, by thread: UInt32) async -> FUSEEntry? {
    guard self.isRetriedLookup(place, by: thread) else { return nil }
    self.closeHeld(self.state.withLock { $0.retriedReads.hold(nil, for: thread) })
    let asked: ContinuousClock.Instant = .now
    guard let path = try? self.path(of: place), let file = await self.openWithoutFollowingLink(path) else { return nil }
    let info: FileInfo = file.infoAtOpening
    // The description lacks the writes that are buffered here.
    if let node = self.state.withLock({ $0.nodes.node(of: info.id) }), self.hasUnflushedWrites(node) {
      self.closeHeld(file)
      return nil
    }
    let entry: FUSEEntry = self.entryForReply(info, at: place, asked: asked)
    self.closeHeld(self.state.withLock { $0.retriedReads.hold((entry.node, file), for: thread) })
    return entry
  }

  /// Opening a name follows a symbolic link, so a description must confirm the file. Both requests are sent together,
  /// so that even a distant node rarely replaces the file between them.
  private func openWithoutFollowingLink(_ path: PathAndFileID) async -> Tree.File? {
    for _ in 0..<MountLimits.retriedOpeningCountMax {
      async let description: FileInfo? = try? self.tree.describe(path)
      let file: Tree.File? = try? await self.tree.open(path, writes: false, creation: nil)
      let named: FileInfo? = await description
      if let file, named?.type == .file, file.infoAtOpening.id == named?.id { return file }
      self.closeHeld(file)
      guard file != nil, named?.type == .file else { return nil }
    }
    return nil
  }

  /// - Parameter now: nil to end all retries.
  func endRetries(expiredAt now: ContinuousClock.Instant?) async {
    for file in self.state.withLock({ $0.retriedReads.endExpired(at: now) }) { await file.close() }
  }

  private func closeHeld(_ file: Tree.File?) {
    if let file { self.backgroundWork.start { await file.close() } }
  }
}
