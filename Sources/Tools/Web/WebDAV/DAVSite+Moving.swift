// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import HTTPTypes
internal import HummingbirdCore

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

/// COPY and MOVE (RFC 4918, 9.8 and 9.9).
extension DAVSite {
  func copyOrMove(_ path: WebPath, _ request: RequestHead, isMove: Bool) async throws -> Response {
    guard let text = request.headers["destination"] else { throw Refusal(.badRequest) }
    guard let destination = self.destination(text, request) else { throw Refusal(.badGateway) }
    guard path.name != nil, destination.name != nil, destination != path else { throw Refusal(.forbidden) }
    guard let info = try await self.statIfExists(path, followsLink: false) else { throw Refusal(.notFound) }
    // Neither path may lie within the other.
    guard !destination.isAtOrBelow(path), !path.isAtOrBelow(destination) else { throw Refusal(.conflict) }
    try await self.requireParent(of: destination)
    let present = try await self.statIfExists(destination, followsLink: false)
    if present != nil, request.headers["overwrite"]?.uppercased() == "F" { throw Refusal(.preconditionFailed) }
    if isMove { try await self.requireUnlocked(request, toMakeOrRemove: path, isDeep: true) }
    try await self.requireUnlocked(request, toMakeOrRemove: destination, isDeep: true)

    let isShallow = !isMove && info.type == .directory && request.headers["depth"] == "0"
    let work = { (target: WebPath, replaces: Bool) async throws in
      if isShallow {
        try await self.client.makeDirectory(target.text, mode: 0o700)
        try await self.client.setAttributes(target.text, CopiedAttributes(info).changes)
      } else if isMove {
        try await self.site.trees.move(path.text, to: target.text, replaces: replaces)
      } else {
        try await self.site.trees.copy(path.text, to: target.text, replaces: replaces)
      }
    }
    let former = self.takeFormerVersion(of: info, at: destination, present)
    do {
      if isMove, let former { try await self.inheritAccess(of: former, path, info) }
      if present == nil || info.type != .directory && present?.type != .directory {
        try await work(destination, present != nil)
      } else {
        try await self.replaceDirectory(destination, with: isMove ? path : nil) { try await work($0, false) }
      }
    } catch {
      if let former {
        // The client may try again.
        self.site.formerFiles.add(former, at: destination)
        if isMove { await self.restoreAccess(path, info) }
      }
      throw error
    }
    if !isMove {
      if let former { try await self.inheritAccess(of: former, destination, info) }
      if isShallow { try await self.copyProperties(of: path, to: destination) }
    }
    self.site.locks.removeLocks(atOrBelow: destination)
    if isMove {
      self.site.locks.removeLocks(atOrBelow: path)
      self.site.formerFiles.add(info, at: path)
    }
    return Response(status: present == nil ? .created : .noContent)
  }

  /// Copies the properties that clients have stored with a directory, for a copy without its contents. Other copies
  /// have them already.
  private func copyProperties(of path: WebPath, to copy: WebPath) async throws {
    for (name, value) in try await self.client.extendedAttributes(path.text) where DAVProperties.name(of: name) != nil {
      try await self.client.changeExtendedAttribute(name, of: copy.text, .set(value))
    }
  }

  /// How long the trash keeps a replaced file or directory if no directory has a rule for it.
  private static let defaultReplacedItemRetention = Duration.seconds(7 * 86_400)

  /// Replaces a file or directory if at least one of the two is a directory. The old one moves to the trash in the same
  /// step, and remains unchanged until then.
  ///
  /// - Parameters:
  ///   - moved: the file or directory to move to the path; nil for a new one.
  ///   - make: moves or creates it at the given path.
  private func replaceDirectory(
    _ path: WebPath, with moved: WebPath?, _ make: (WebPath) async throws -> Void
  ) async throws {
    if let moved {
      do {
        try await self.client.rename(moved.text, inPlaceOf: path.text, keptFor: Self.defaultReplacedItemRetention)
        return
      } catch let error as BlocktreeError where error.reason == .crossGeneration {
        // `moved` is in another cluster, so it must be copied.
      } catch {
        throw ReplacedNotTrashed(error, path) ?? error
      }
    }
    guard let parent = path.parent else { throw Refusal(.forbidden) }
    let beside = parent.appending(".replacing-\(Secret.make())")
    do {
      try await make(beside)
    } catch {
      if moved == nil {
        await self.removeForGood(beside)
      } else if try await self.statIfExists(beside, followsLink: false) != nil {
        throw IncompleteMove(destinationPath: path.text, copyPath: beside.text)
      }
      throw error
    }
    do {
      try await self.client.rename(beside.text, inPlaceOf: path.text, keptFor: Self.defaultReplacedItemRetention)
    } catch {
      guard let moved else {
        await self.removeForGood(beside)
        throw ReplacedNotTrashed(error, path) ?? error
      }
      do {
        try await self.site.trees.move(beside.text, to: moved.text, replaces: false)
      } catch {
        throw IncompleteMove(destinationPath: path.text, copyPath: beside.text)
      }
      throw ReplacedNotTrashed(error, path) ?? error
    }
  }

  /// Removes a copy that is not needed, as far as possible.
  private func removeForGood(_ path: WebPath) async {
    // The original error is more useful to the client.
    _ = await self.site.trees.remove(path, isPermanent: true)
  }
}
