// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Trees

/// A move to another cluster failed half-way. The part that was copied lies beside the destination, and some originals
/// may have been removed.
struct IncompleteMove: Error {
  let destinationPath: String
  /// The path of the copy, which lies beside the destination.
  let copyPath: String
}

/// A file or directory was not replaced, because the trash cannot take it.
struct ReplacedNotTrashed: Error {
  let path: String
  /// Whether the reason is that the caller may not remove all of its contents.
  let hasProtectedContents: Bool

  /// Nil for errors with other causes.
  init?(_ error: any Error, _ path: WebPath) {
    guard let error = error as? BlocktreeError, let reason = error.reason,
      [.notEmpty, .isDirectory, .notDirectory].contains(reason)
    else { return nil }
    self.path = path.text
    self.hasProtectedContents = error.metadata["trash"] != nil
  }
}

/// Replaces a file or directory if at least one of the two is a directory.
struct DirectoryReplacement: Sendable {
  let trees: WebTrees
  private var client: Client { self.trees.client }

  /// How long the trash keeps a replaced file or directory if no directory has a rule for it.
  private static let defaultReplacedItemRetention = Duration.seconds(7 * 86_400)

  /// Moves the old one to the trash in the same step, and leaves it unchanged until then.
  ///
  /// - Parameters:
  ///   - moved: the file or directory to move to the path; nil for a new one.
  ///   - make: moves or creates it at the given path.
  @discardableResult
  func replace(
    _ path: WebPath, with moved: WebPath?, _ make: (WebPath) async throws -> Void
  ) async throws -> FileInfo {
    if try await self.containsShare(path) { throw PathFailure(path: path.text, error: ChangeError.endsShare) }
    if let moved {
      do {
        return try await self.client.rename(
          moved.text, inPlaceOf: path.text, keptFor: Self.defaultReplacedItemRetention)
      } catch let error as BlocktreeError where error.reason == .crossGeneration {
        // `moved` is in another cluster, so it must be copied.
      } catch {
        throw ReplacedNotTrashed(error, path) ?? error
      }
    }
    guard let parent = path.parent else { throw ChangeError.isRoot }
    let beside = parent.appending(".replacing-\(Secret.make())")
    do {
      try await make(beside)
    } catch {
      if moved == nil {
        await self.removeForGood(beside)
      } else if try await self.client.statIfExists(beside, followsLink: false) != nil {
        throw IncompleteMove(destinationPath: path.text, copyPath: beside.text)
      }
      throw error
    }
    do {
      return try await self.client.rename(beside.text, inPlaceOf: path.text, keptFor: Self.defaultReplacedItemRetention)
    } catch {
      guard let moved else {
        await self.removeForGood(beside)
        throw ReplacedNotTrashed(error, path) ?? error
      }
      do {
        try await self.trees.move(beside.text, to: moved.text, replaces: false)
      } catch {
        throw IncompleteMove(destinationPath: path.text, copyPath: beside.text)
      }
      throw ReplacedNotTrashed(error, path) ?? error
    }
  }

  /// Whether a tree has a share that is not automatic, as far as the caller may look.
  private func containsShare(_ top: WebPath) async throws -> Bool {
    let visit: @Sendable (WebPath) async throws -> (Bool, [WebPath]) = { path in
      var below: [WebPath] = []
      do {
        let info: FileInfo = try await self.client.stat(path.text, followsLink: false)
        if info.share?.isAutomatic == false { return (true, []) }
        guard info.type == .directory else { return (false, []) }
        for try await entry in self.client.list(path.text) where entry.type == .directory {
          below.append(path.appending(entry.name))
        }
      } catch {
        // The domain refuses to replace contents that are closed to the caller.
        if LookupFailure(error) == .unknown { throw error }
      }
      return (false, below)
    }
    return try await TreeWalk.run(from: top, directoryCountMax: .max, visit: visit, continues: { !$0 })
      .findings.contains(true)
  }

  /// Removes a copy that is not needed, as far as possible.
  private func removeForGood(_ path: WebPath) async {
    // The original error is more useful to the client.
    _ = await self.trees.remove(path, isPermanent: true)
  }
}
