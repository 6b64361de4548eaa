// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import FoundationEssentials
internal import SwiftProtobuf

/// A removed file or directory that the trash keeps for a while. It stays in its directory under another name. Under
/// that name it can be read, restored by a rename, and removed permanently.
public struct TrashItem: Hashable, Sendable {
  /// The reason why an item is in the trash. Programs must expect kinds that they do not know.
  public struct Kind: RawRepresentable, Hashable, Sendable {
    public let rawValue: Int

    public init(rawValue: Int) {
      self.rawValue = rawValue
    }

    /// The item was stored without a kind. It may be a removed file or a version.
    public static let unknown: Kind = Kind(rawValue: 0)
    /// The file or directory was removed, or an unrelated one has taken its name.
    public static let removed: Kind = Kind(rawValue: 1)
    /// The item is the former content of a file.
    public static let version: Kind = Kind(rawValue: 2)
  }

  /// The current name in its directory.
  public var name: String
  /// The name before the removal.
  public var originalName: String
  public var removed: Timestamp
  /// When the item expires, unless the trash rule changes. It goes sooner if space runs out, or if it is thinned out.
  public var keptUntil: Timestamp
  public var kind: Kind = .unknown
  /// For a version: the current name of its file in the same directory, which may be a name in the trash. Nil if the
  /// version stayed behind when its file was moved or deleted.
  public var versionOf: String?
  /// Whether the file was written after it went to the trash. Only listings with descriptions report this.
  public var isChanged: Bool = false

  public init(name: String, originalName: String, removed: Timestamp, keptUntil: Timestamp) {
    self.name = name
    self.originalName = originalName
    self.removed = removed
    self.keptUntil = keptUntil
  }

  init(_ message: Blocktree_V1_TrashItem) throws(BlocktreeError) {
    try DirectoryEntry.check(message.name)
    try DirectoryEntry.check(message.originalName)
    self.init(
      name: message.name, originalName: message.originalName, removed: Timestamp(nanoseconds: message.removedNs),
      keptUntil: Timestamp(nanoseconds: message.keptUntilNs))
    self.kind = Kind(rawValue: message.kind.rawValue)
    self.isChanged = message.isChanged
    if !message.versionOf.isEmpty {
      try DirectoryEntry.check(message.versionOf)
      self.versionOf = message.versionOf
    }
  }
}

/// How long removed files are kept, for a directory and all directories below it without their own rule.
public enum TrashRule: Hashable, Sendable {
  /// Keep them for this many seconds, at most ten years; 0 to delete them at once.
  case kept(seconds: UInt32)
  /// Use the rule of the parent directory.
  case asAbove

  init(_ message: Blocktree_V1_TrashRule) {
    self = message.hasKeptSeconds ? .kept(seconds: message.keptSeconds) : .asAbove
  }

  var message: Blocktree_V1_TrashRule {
    .with { if case .kept(let seconds) = self { $0.keptSeconds = seconds } }
  }
}

extension FileOperations {
  /// Removes a file as ``remove(_:_:)`` does, but fails if a trash rule applies and the trash has no space.
  ///
  /// - Parameter withContents: whether to move a directory with all its contents. This fails with
  ///   ``BlocktreeError/Reason/notEmpty`` if the directory has no trash, or if the caller may not remove everything in
  ///   it. In the second case the metadata contain "trash".
  /// - Returns: the item in the trash; nil if the file was deleted.
  @discardableResult
  public func discard(
    _ path: String, _ kind: RemovalKind = .file, withContents: Bool = false
  ) async throws -> TrashItem? {
    let path = try self.treePath(path)
    return try await self.item(
      keptBy: .with {
        $0.path = path
        $0.kind = kind.message
        $0.toTrash = true
        $0.withContents = withContents
      })
  }

  /// Deletes a file and its former versions, instead of moving them to the trash.
  ///
  /// - Returns: nil, unless a directory went to the trash because its own trash still has items.
  @discardableResult
  public func removeWithVersions(_ path: String, _ kind: RemovalKind = .file) async throws -> TrashItem? {
    let path = try self.treePath(path)
    return try await self.item(
      keptBy: .with {
        $0.path = path
        $0.kind = kind.message
        $0.permanent = true
      })
  }

  /// Deletes a file whose content is stored elsewhere, or is of no use. Its former versions stay in the trash.
  package func removeLeavingVersions(_ path: String, _ kind: RemovalKind = .file) async throws {
    let path: String = try self.treePath(path)
    _ = try await self.item(
      keptBy: .with {
        $0.path = path
        $0.kind = kind.message
        ($0.permanent, $0.leavesVersions) = (true, true)
      })
  }

  private func item(keptBy request: Blocktree_V1_RemoveRequest) async throws -> TrashItem? {
    let response = try await self.perform(FileRequest(call: request))
    guard case .remove(let removed) = response.result else { throw BlocktreeError.malformedAnswer("remove") }
    return removed.hasTrash ? try TrashItem(removed.trash) : nil
  }

  /// The items in a directory's trash that the caller may remove: entries with ``DirectoryEntry/trash``.
  public func trash(of path: String, includesInfo: Bool = false) async throws -> [DirectoryEntry] {
    var entries: [DirectoryEntry] = []
    var cursor: [UInt8]?
    repeat {
      try Task.checkCancellation()
      let page: DirectoryPage = try await self.trashPage(of: path, from: cursor, includesInfo: includesInfo)
      entries += page.entries
      cursor = page.nextCursor
    } while cursor != nil
    return entries
  }

  /// One page of ``trash(of:includesInfo:)``. A page can be empty although more pages follow.
  package func trashPage(of path: String, from cursor: [UInt8]?, includesInfo: Bool) async throws -> DirectoryPage {
    let path = try self.treePath(path)
    let request = Blocktree_V1_ListRequest.with {
      $0.path = path
      $0.cursor = Data(cursor ?? [])
      $0.withInfo = includesInfo
      $0.trash = true
    }
    let response = try await self.perform(FileRequest(call: request))
    guard case .list(let page) = response.result else { throw BlocktreeError.malformedAnswer("list") }
    return try DirectoryPage(page)
  }
}
