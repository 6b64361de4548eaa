// SPDX-License-Identifier: Apache-2.0

internal import Inodes
package import Trust

/// Copies files that a rename cannot take out of the trash, such as those for another cluster. Replaces nothing.
package protocol TrashCopier: Sendable {
  /// Copies a file or symbolic link, and removes the original.
  ///
  /// - Parameter rules: the rules of the copy, which is never more open meanwhile; nil for those of the original.
  func move(_ source: TreePath, to target: TreePath, rules: AccessRules?, acceptsReaders: Bool) async throws -> FileInfo
  /// Makes an empty directory with the attributes of another one.
  func copyDirectory(_ source: TreePath, to target: TreePath, acceptsReaders: Bool) async throws
}

/// Moves single entries out of the trash, and finds the cause if that fails. Replaces nothing.
struct TrashMover: Sendable {
  let operations: any FileOperations
  let copier: (any TrashCopier)?
  let acceptsReaders: Bool

  /// Returns nil if the entry must be copied instead.
  func rename(_ source: TreePath, to target: TreePath) async throws -> FileInfo? {
    try await self.explainingErrors(at: target) { () -> FileInfo? in
      do {
        return try await self.operations.rename(
          source.description, to: target.description, replaces: false, acceptsReaders: self.acceptsReaders)
      } catch let error as BlocktreeError
        where error.reason == .crossGeneration || error.reason == .moreReaders && self.acceptsReaders
      {
        if self.copier == nil { throw error }
        return nil
      }
    }
  }

  func moveByCopy(_ source: TreePath, to target: TreePath, rules: AccessRules? = nil) async throws -> FileInfo {
    try await self.explainingErrors(at: target) {
      try await self.requireCopier().move(source, to: target, rules: rules, acceptsReaders: self.acceptsReaders)
    }
  }

  func copyDirectory(_ source: TreePath, to target: TreePath) async throws {
    try await self.explainingErrors(at: target) {
      try await self.requireCopier().copyDirectory(source, to: target, acceptsReaders: self.acceptsReaders)
    }
  }

  /// The rules that a rename to another path would give an item; nil if it keeps its own.
  func rules(forCopyOf file: TrashedFile) async throws -> AccessRules? {
    guard file.entry.type == .file, file.item.kind != .removed, file.removedWith == nil else { return nil }
    guard let info = try await self.operations.statIfPresent(file.currentPath) else {
      throw TrashError.gone(file.originalPath)
    }
    guard let own = AccessRules(info) else { throw BlocktreeError.malformedAnswer("info") }
    if let path = file.pathOfFile {
      guard var rules = try await self.rules(ofFileAt: path) else { return own.forOwnerAlone }
      if rules.owner != own.owner { (rules.owner, rules.mode) = (own.owner, rules.mode.withoutEffectiveSetID) }
      return rules.limited(toReadersOf: own)
    }
    if file.isVersion { return own.forOwnerAlone }
    // An item without a kind may be a version of the file that has its name.
    let namesake = try (file.currentPath.parent ?? .root).child(file.item.originalName)
    return try await self.rules(ofFileAt: namesake).map { own.limited(toReadersOf: $0) }
  }

  private func rules(ofFileAt path: TreePath) async throws -> AccessRules? {
    guard var info = try await self.operations.statIfPresent(path), info.type == .file else { return nil }
    info.access = info.effectiveAccessList
    return AccessRules(info)
  }

  private func requireCopier() throws -> any TrashCopier {
    guard let copier else { throw BlocktreeError.invalid("Restoring to this path needs a copy.", field: "to") }
    return copier
  }

  private func explainingErrors<Result>(
    at target: TreePath, _ body: () async throws -> Result
  ) async throws -> Result {
    do {
      return try await body()
    } catch let error as BlocktreeError where error.reason == .alreadyExists {
      throw TrashError.nameTaken(target)
    } catch let error as BlocktreeError where error.reason == .notFound {
      let parent = try await self.operations.statIfPresent(target.parent ?? .root, followsLink: true)
      throw parent == nil ? TrashError.parentMissing(target) : TrashError.gone(target)
    }
  }
}
