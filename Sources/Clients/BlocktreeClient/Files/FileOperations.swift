// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import FoundationEssentials
internal import SwiftProtobuf
package import Trust

/// File operations that fit into one request and one answer.
///
/// Each method makes one call, except those that list a whole directory. A path is `/a/b` or `bt://<domain>/a/b`.
/// Symbolic links on the way are followed. A link at the end is followed by methods that read or write a file, but not
/// by those that remove, rename or link a name. A change is durable when the method returns, and is retried safely when
/// its answer was lost.
///
/// Removed and replaced content goes to the trash, where a trash rule applies. ``Client/permanent`` skips the trash.
///
/// All methods throw ``BlocktreeError``, or `CancellationError` when the task is cancelled.
public protocol FileOperations: Sendable {
  /// The id of the domain that paths belong to.
  var domain: String { get }

  /// Performs one operation. All methods of the extension call this.
  func perform(_ request: FileRequest) async throws -> FileResponse
}

/// The result of an operation.
public struct FileResponse: Sendable {
  var result: Blocktree_V1_FilesystemResult.OneOf_Result
}

/// The result of a read: bytes of one version of a file, and the description of that version.
public struct FileBytes: Hashable, Sendable {
  /// The version of the file that was read.
  public var info: FileInfo
  public var bytes: [UInt8]

  package init(info: FileInfo, bytes: [UInt8]) {
    self.info = info
    self.bytes = bytes
  }
}

/// A page of directory entries.
public struct DirectoryPage: Hashable, Sendable {
  public var entries: [DirectoryEntry]
  /// The cursor of the next page; nil after the last page.
  public var nextCursor: [UInt8]?
  /// Whether the directory was read from a copy that may be old; see ``FileInfo/isStale``.
  public var isStale = false
  /// Whether the listing leaves out names, because the caller may only pass this directory of a private domain. A name
  /// that is not listed may still lead to a file that the caller may use.
  public var isFiltered: Bool

  package init(entries: [DirectoryEntry], nextCursor: [UInt8]? = nil, isStale: Bool = false, isFiltered: Bool = false) {
    self.isFiltered = isFiltered
    self.entries = entries
    self.nextCursor = nextCursor
    self.isStale = isStale
  }
}

extension FileOperations {
  /// The maximum number of bytes that one read or write takes.
  public static var transferByteCountMax: Int { 1 << 20 }

  /// Describes a file.
  ///
  /// - Parameter followsLink: whether to follow a symbolic link at the end of the path.
  public func stat(_ path: String, followsLink: Bool = true) async throws -> FileInfo {
    let path = try self.treePath(path)
    return try await self.info(
      Blocktree_V1_StatRequest.with {
        $0.path = path
        $0.follow = followsLink
      })
  }

  /// Whether the path exists. Also false if the caller may not know.
  public func exists(_ path: String) async throws -> Bool {
    do {
      _ = try await self.stat(path, followsLink: false)
      return true
    } catch let error as BlocktreeError where error.code == .notFound || error.code == .permissionDenied {
      return false
    }
  }

  /// Lists one page of a directory.
  ///
  /// - Parameters:
  ///   - cursor: `nextCursor` of the previous page; nil for the first page.
  ///   - count: entries on the page, at most 1,000.
  ///   - includesInfo: whether to describe each entry.
  public func listPage(
    _ path: String, from cursor: [UInt8]? = nil, count: Int = 1000, includesInfo: Bool = false
  ) async throws -> DirectoryPage {
    let path = try self.treePath(path)
    let response = try await self.perform(
      Blocktree_V1_ListRequest.with {
        $0.path = path
        $0.cursor = Data(cursor ?? [])
        $0.pageSize = UInt32(clamping: count)
        $0.withInfo = includesInfo
      })
    guard case .list(let page) = response.result else { throw BlocktreeError.malformedAnswer("list") }
    return try DirectoryPage(page)
  }

  /// All entries of a directory, in no particular order. An entry that exists throughout is listed exactly once, even
  /// if the directory changes at the same time.
  ///
  /// - Parameter noteStale: called when a page comes from a copy that may be old; see ``FileInfo/isStale``.
  public func list(
    _ path: String, includesInfo: Bool = false, noteStale: (@Sendable () -> Void)? = nil
  ) -> DirectoryListing<Self> {
    DirectoryListing(operations: self, path: path, includesInfo: includesInfo, noteStale: noteStale)
  }

  /// Creates a directory.
  ///
  /// - Parameters:
  ///   - makesParents: whether to create missing parents, and to accept an existing directory.
  ///   - unix: the Unix attributes to store. If those of the parent directory have the set-group-id bit, the new
  ///     directory inherits their group and the bit.
  @discardableResult
  public func makeDirectory(
    _ path: String, mode: FileMode = 0o755, makesParents: Bool = false, unix: UnixAttributes? = nil
  ) async throws -> FileInfo {
    let path = try self.treePath(path)
    return try await self.info(
      Blocktree_V1_MakeDirectoryRequest.with {
        $0.path = path
        $0.mode = UInt32(mode.rawValue)
        if mode.rawValue == 0 { $0.exactMode = 0 }
        $0.parents = makesParents
        if let unix { $0.unix = unix.message }
      })
  }

  /// Creates a symbolic link.
  ///
  /// - Parameters:
  ///   - target: the text of the link, 1 to 4,095 bytes: relative to its directory, or absolute in the domain.
  ///   - unix: the Unix attributes to store, as for ``makeDirectory(_:mode:makesParents:unix:)``.
  @discardableResult
  public func makeSymbolicLink(
    _ path: String, to target: String, unix: UnixAttributes? = nil
  ) async throws -> FileInfo {
    let path = try self.treePath(path)
    return try await self.info(
      Blocktree_V1_MakeSymbolicLinkRequest.with {
        $0.path = path
        $0.target = target
        if let unix { $0.unix = unix.message }
      })
  }

  /// The target of a symbolic link.
  public func readSymbolicLink(_ path: String) async throws -> String {
    let path = try self.treePath(path)
    let response = try await self.perform(Blocktree_V1_ReadSymbolicLinkRequest.with { $0.path = path })
    guard case .symbolicLink(let link) = response.result else { throw BlocktreeError.malformedAnswer("symbolic_link") }
    return link.target
  }

  /// Gives an existing file another name (a hard link). Directories are refused.
  ///
  /// - Parameter acceptsReaders: whether the new name may be in a directory whose key belongs to principals that cannot
  ///   read the file now. Only the owners of the file and of the root directory may accept this.
  /// - Throws: ``BlocktreeError/Reason/moreReaders`` if that is the case and was not accepted.
  @discardableResult
  public func makeLink(_ path: String, to existing: String, acceptsReaders: Bool = false) async throws -> FileInfo {
    let (path, existing) = (try self.treePath(path), try self.treePath(existing))
    return try await self.info(
      Blocktree_V1_MakeLinkRequest.with {
        $0.existing = existing
        $0.path = path
        $0.acceptsMoreReaders = acceptsReaders
      })
  }

  /// Reads at most 1 MiB. Beyond the end of the file nothing is read.
  public func readBytes(_ path: String, at offset: UInt64 = 0, count: Int = 1 << 20) async throws -> FileBytes {
    guard count > 0, count <= Self.transferByteCountMax else {
      throw BlocktreeError.invalid("One read takes 1 byte to 1 MiB.", field: "length")
    }
    let path = try self.treePath(path)
    let response = try await self.perform(
      Blocktree_V1_ReadRequest.with {
        $0.path = path
        $0.offset = offset
        $0.length = UInt64(count)
      })
    guard case .read(let read) = response.result, read.hasInfo else { throw BlocktreeError.malformedAnswer("read") }
    return FileBytes(info: try FileInfo(read.info), bytes: Array(read.data))
  }

  /// Finds out whether an offset in a file is in data or in a hole, and where that ends.
  package func dataOrHole(in path: String, at offset: UInt64) async throws -> FileExtent {
    let path = try self.treePath(path)
    let response = try await self.perform(
      Blocktree_V1_ReadRequest.with {
        $0.path = path
        $0.offset = offset
        // Without a length, a session would reserve memory for the largest read.
        $0.length = 1
        $0.findsHoles = true
      })
    guard case .read(let read) = response.result else { throw BlocktreeError.malformedAnswer("read") }
    return try FileExtent(read, at: offset)
  }

  /// Writes at most 1 MiB in one atomic step.
  ///
  /// - Parameters:
  ///   - writeMode: how to treat existing content.
  ///   - mode: the mode of a new file.
  ///   - modified: the modification time to set; nil for now.
  @discardableResult
  public func writeBytes(
    _ bytes: [UInt8], to path: String, _ writeMode: WriteMode = .replace, mode: FileMode = 0o644,
    modified: Timestamp? = nil
  ) async throws -> FileInfo {
    guard bytes.count <= Self.transferByteCountMax else {
      throw BlocktreeError.invalid("One write takes at most 1 MiB.", field: "data")
    }
    let path = try self.treePath(path)
    return try await self.info(
      Blocktree_V1_WriteRequest.with {
        $0.header = .init(path, writeMode, mode: mode, modified: modified)
        $0.data = Data(bytes)
      })
  }

  /// Creates an empty file.
  ///
  /// - Parameter unix: the Unix attributes to store, as for ``makeDirectory(_:mode:makesParents:unix:)``.
  @discardableResult
  public func makeFile(_ path: String, mode: FileMode, unix: UnixAttributes?) async throws -> FileInfo {
    let path = try self.treePath(path)
    return try await self.info(
      Blocktree_V1_WriteRequest.with {
        $0.header = .init(path, .create, mode: mode, modified: nil)
        if let unix { $0.header.unix = unix.message }
      })
  }

  /// Sets the size of a file. Added bytes read as zeros.
  @discardableResult
  public func truncate(_ path: String, to size: UInt64) async throws -> FileInfo {
    let path = try self.treePath(path)
    return try await self.info(
      Blocktree_V1_TruncateRequest.with {
        $0.path = path
        $0.size = size
      })
  }

  /// Renames atomically, and replaces an existing file or empty directory.
  ///
  /// - Parameters:
  ///   - replaces: false to fail if the new path exists.
  ///   - acceptsReaders: whether the new directory's key may belong to principals that cannot read the file now. The
  ///     owner of a file and the owner of the root directory may accept this; for a directory, only the latter.
  /// - Throws: ``BlocktreeError/Reason/moreReaders`` if that is the case and was not accepted.
  @discardableResult
  public func rename(
    _ path: String, to newPath: String, replaces: Bool = true, acceptsReaders: Bool = false
  ) async throws -> FileInfo {
    try await self.rename(path, to: newPath, replaces: replaces, acceptsReaders: acceptsReaders, inheriting: nil)
  }

  /// Renames atomically, and lets the file inherit access from the file that it replaces.
  ///
  /// - Parameter inheritance: the access to inherit, in the same step.
  @discardableResult
  package func rename(
    _ path: String, to newPath: String, replaces: Bool, acceptsReaders: Bool = false,
    inheriting inheritance: ReplacedFileInheritance?
  ) async throws -> FileInfo {
    let (path, newPath) = (try self.treePath(path), try self.treePath(newPath))
    return try await self.info(
      Blocktree_V1_RenameRequest.with {
        $0.from = path
        $0.to = newPath
        $0.noReplace = !replaces
        $0.acceptsMoreReaders = acceptsReaders
        $0.inherit(inheritance)
      })
  }

  /// Exchanges two names atomically. Both must exist; symbolic links at the end are not followed.
  public func exchange(_ path: String, with other: String) async throws {
    try await self.exchange(path, with: other, inheriting: nil)
  }

  /// Exchanges two names atomically, and lets each file inherit access from the other.
  ///
  /// - Parameter inheritance: the access that each file inherits, as for a rename.
  package func exchange(
    _ path: String, with other: String, inheriting inheritance: ReplacedFileInheritance?
  ) async throws {
    let (path, other) = (try self.treePath(path), try self.treePath(other))
    _ = try await self.info(
      Blocktree_V1_RenameRequest.with {
        $0.from = path
        $0.to = other
        $0.exchange = true
        $0.inherit(inheritance)
      })
  }

  /// Removes a name. The file goes to the trash, unless no trash rule applies, the trash has no space for it, or it is
  /// there already. A symbolic link at the end is not followed. Refuses a user or a node: see
  /// ``Client/removeCredential(_:force:)``.
  public func remove(_ path: String, _ kind: RemovalKind = .file) async throws {
    let path = try self.treePath(path)
    _ = try await self.perform(
      Blocktree_V1_RemoveRequest.with {
        $0.path = path
        $0.kind = kind.message
      })
  }

  /// Removes a name only if it still leads to this file, and if neither the content nor the attributes have changed
  /// since it had this version.
  ///
  /// - Parameters:
  ///   - version: ``FileInfo/version``, plus one for each other name of the file that was removed since. 0 for a name
  ///     whose file is missing.
  ///   - token: ``FileInfo/contentToken``, if the file has one.
  ///   - toTrash: whether to move the file to the trash, as ``discard(_:_:withContents:)`` does. Otherwise the file is
  ///     deleted, as by ``removeLeavingVersions(_:_:)``.
  /// - Throws: with the reason ``BlocktreeError/Reason/fileChanged``. Nothing was removed.
  package func remove(
    _ path: String, ifStill file: FileID, version: UInt64, token: String? = nil, toTrash: Bool = false
  ) async throws {
    let path = try self.treePath(path)
    _ = try await self.perform(
      Blocktree_V1_RemoveRequest.with {
        $0.path = path
        $0.kind = .unchanged
        $0.expected.fileID = file.message
        $0.expected.version = version
        $0.expected.contentToken = token ?? ""
        ($0.toTrash, $0.permanent, $0.leavesVersions) = (toTrash, !toTrash, !toTrash)
      })
  }

  /// Sets mode, owner, group, access list or times.
  @discardableResult
  public func setAttributes(
    _ path: String, _ changes: AttributeChanges, followsLink: Bool = true
  ) async throws -> FileInfo {
    let path = try self.treePath(path)
    return try await self.info(
      Blocktree_V1_SetAttributesRequest.with {
        $0.path = path
        $0.follow = followsLink
        changes.apply(to: &$0)
      })
  }

  /// The extended attributes of a file or directory, by name.
  public func extendedAttributes(
    _ path: String, followsLink: Bool = true
  ) async throws -> [String: [UInt8]] {
    let path = try self.treePath(path)
    let response = try await self.perform(
      Blocktree_V1_ReadExtendedAttributesRequest.with {
        $0.path = path
        $0.follow = followsLink
      })
    guard case .extendedAttributes(let read) = response.result else {
      throw BlocktreeError.malformedAnswer("extended_attributes")
    }
    return Dictionary(read.attributes.map { ($0.name, Array($0.value)) }) { first, _ in first }
  }

  /// Changes an extended attribute of a file or directory. All attributes of a file together take at most 16 KiB.
  ///
  /// - Parameter name: must begin with "user.".
  /// - Throws: with the reason ``BlocktreeError/Reason/noSuchAttribute`` if the attribute must exist and does not.
  @discardableResult
  public func changeExtendedAttribute(
    _ name: String, of path: String, _ change: ExtendedAttributeChange, followsLink: Bool = true
  ) async throws -> FileInfo {
    let path = try self.treePath(path)
    return try await self.info(
      Blocktree_V1_ChangeExtendedAttributeRequest.with {
        $0.path = path
        $0.follow = followsLink
        change.apply(to: &$0, name)
      })
  }

  /// Used and free space of the generation that a path belongs to.
  public func statFilesystem(_ path: String = "/") async throws -> FilesystemStatus {
    FilesystemStatus(try await self.askAboutSpace(at: path) { _ in })
  }

  /// Throws the error of a quota or a full disk if files of this total size cannot fit a directory, even by displacing
  /// the trash. Reserves nothing.
  ///
  /// - Parameter keepsOwners: whether the files get other owners, if the caller may give files away.
  package func requireSpace(for byteCount: UInt64, in directory: String, keepsOwners: Bool = false) async throws {
    _ = try await self.askAboutSpace(at: directory) { ($0.plannedBytes, $0.keepsOwners) = (byteCount, keepsOwners) }
  }

  /// Estimates the bytes that the caller can still store in a directory, and the bytes in use. The trash that a write
  /// would displace counts as free.
  package func usableSpace(at directory: String) async throws -> (usableByteCount: UInt64, liveByteCount: UInt64) {
    let response: Blocktree_V1_StatFilesystemResponse = try await self.askAboutSpace(at: directory) {
      $0.countsUsableBytes = true
    }
    return (response.usableBytes, response.liveBytes)
  }

  // MARK: Helpers

  private func askAboutSpace(at path: String, _ fill: (inout Blocktree_V1_StatFilesystemRequest) -> Void) async throws
    -> Blocktree_V1_StatFilesystemResponse
  {
    var request: Blocktree_V1_StatFilesystemRequest = .with(fill)
    request.path = try self.treePath(path)
    let response: FileResponse = try await self.perform(request)
    guard case .filesystem(let status) = response.result else { throw BlocktreeError.malformedAnswer("filesystem") }
    return status
  }

  private func perform(_ call: some FileCall) async throws -> FileResponse {
    try await self.perform(FileRequest(call: call))
  }

  /// Performs an operation whose answer is a description of the file.
  func info(_ call: some FileCall) async throws -> FileInfo {
    let response = try await self.perform(call)
    guard case .info(let info) = response.result else { throw BlocktreeError.malformedAnswer("info") }
    return try FileInfo(info)
  }

  /// The validated path within the domain.
  func treePath(_ text: String) throws(BlocktreeError) -> String {
    do {
      guard text.hasPrefix(DomainPath.scheme) else { return try TreePath(parsing: text).description }
      let place = try DomainPath(parsing: text)
      guard place.domain.description == self.domain else {
        throw BlocktreeError.invalidPath("otherDomain", path: text)
      }
      return place.path.description
    } catch let error as PathError {
      throw .invalidPath(error.rawValue, path: text)
    } catch {
      throw error as? BlocktreeError ?? .invalidPath("\(error)", path: text)
    }
  }
}

extension Blocktree_V1_RenameRequest {
  fileprivate mutating func inherit(_ inheritance: ReplacedFileInheritance?) {
    self.inheritsAccess = inheritance != nil
    self.keepsMode = inheritance == .groupAndAccessList
  }
}

extension Blocktree_V1_WriteHeader {
  /// Creates a header without an operation id.
  init(_ path: String, _ writeMode: WriteMode, mode: FileMode, modified: Timestamp?) {
    self.init()
    self.path = path
    self.mode = UInt32(mode.rawValue)
    if mode.rawValue == 0 { self.exactMode = 0 }
    if let modified { self.setModified(modified) }
    writeMode.apply(to: &self)
  }
}
