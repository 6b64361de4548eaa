// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import FoundationEssentials
internal import SwiftProtobuf

/// Several files below one directory, as of one moment.
public struct FileSnapshot: Hashable, Sendable {
  /// The files that exist, in the order of the request, or else sorted by name.
  public var files: [FileContent]
  /// The content token of the directory at the same moment. It changes when a file directly in the directory is added,
  /// removed, renamed or replaced. Nil if the caller may not know all names in the directory.
  public var directoryToken: String?

  /// The file at a path below the directory; nil if it does not exist, or was not read.
  public subscript(path: String) -> FileContent? { self.files.first { $0.path.hasSameBytes(as: path) } }
}

/// The whole content of a small file, with its token.
public struct FileContent: Hashable, Sendable {
  /// The path below the directory that was read.
  public var path: String
  public var info: FileInfo
  /// Empty for a directory.
  public var bytes: [UInt8]
  /// The file's ``FileInfo/contentToken``.
  public var token: String
}

extension FileOperations {
  /// Reads up to 1,000 files with 2 MiB together, as of one moment. One unreadable file fails the call.
  ///
  /// - Parameters:
  ///   - paths: below the directory, such as `a` or `sub/b`, without `..` or symbolic links. Nil for all regular files
  ///     in the directory.
  ///   - directory: can be a symbolic link, which is resolved once.
  /// - Throws: an error about one of `paths` has its index in the metadata `path`.
  public func readFiles(_ paths: [String]? = nil, in directory: String) async throws -> FileSnapshot {
    var request: Blocktree_V1_ReadFilesRequest = .init()
    request.directory = try self.treePath(directory)
    // A request without paths would read all files.
    let readsNothing: Bool = paths?.isEmpty == true
    request.paths = readsNothing ? ["."] : paths ?? []
    let response: FileResponse
    do { response = try await self.perform(FileRequest(call: request)) } catch let error as BlocktreeError {
      throw error.naming(error.item("path", of: request.paths), in: directory)
    }
    guard case .files(let read) = response.result, paths == nil || read.files.map(\.path) == request.paths else {
      throw BlocktreeError.malformedAnswer("files")
    }
    let files: [FileContent] = readsNothing ? [] : try read.files.filter(\.hasInfo).map(FileContent.init)
    return FileSnapshot(files: files, directoryToken: read.directoryToken.isEmpty ? nil : read.directoryToken)
  }
}

extension FileContent {
  fileprivate init(_ file: Blocktree_V1_FileContent) throws {
    let info: FileInfo = try FileInfo(file.info)
    guard let token = info.contentToken else { throw BlocktreeError.malformedAnswer("content_token") }
    self.init(path: file.path, info: info, bytes: Array(file.data), token: token)
  }
}

extension BlocktreeError {
  /// The item of a request whose index is in the metadata `key`.
  func item<Item>(_ key: String, of items: [Item]) -> Item? {
    guard let index = self.metadata[key].flatMap(Int.init), items.indices.contains(index) else { return nil }
    return items[index]
  }

  /// This error, with a path below a directory at the start of its message; unchanged for nil.
  func naming(_ path: String?, in directory: String) -> BlocktreeError {
    guard let path else { return self }
    var error: BlocktreeError = self
    error.message = "\(directory)\(directory.hasSuffix("/") ? "" : "/")\(path): \(self.message)"
    return error
  }
}

extension String {
  /// Unlike `==`, tells the Unicode forms of a text apart: they are different file names.
  func hasSameBytes(as other: String) -> Bool { self.utf8.elementsEqual(other.utf8) }
}
