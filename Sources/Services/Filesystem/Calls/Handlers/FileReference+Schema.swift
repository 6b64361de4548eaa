// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Inodes
internal import Trust

/// A request about one file, which it can name by id.
protocol FileByIDRequest {
  var path: String { get }
  var hasKnown: Bool { get }
  var known: Blocktree_V1_KnownFile { get }
}

extension Blocktree_V1_StatRequest: FileByIDRequest {}
extension Blocktree_V1_ListRequest: FileByIDRequest {}
extension Blocktree_V1_MakeDirectoryRequest: FileByIDRequest {}
extension Blocktree_V1_MakeSymbolicLinkRequest: FileByIDRequest {}
extension Blocktree_V1_ReadSymbolicLinkRequest: FileByIDRequest {}
extension Blocktree_V1_MakeLinkRequest: FileByIDRequest {}
extension Blocktree_V1_ReadRequest: FileByIDRequest {}
extension Blocktree_V1_WriteHeader: FileByIDRequest {}
extension Blocktree_V1_TruncateRequest: FileByIDRequest {}
extension Blocktree_V1_OpenFileRequest: FileByIDRequest {}
extension Blocktree_V1_RemoveRequest: FileByIDRequest {}
extension Blocktree_V1_SetAttributesRequest: FileByIDRequest {}
extension Blocktree_V1_ReadExtendedAttributesRequest: FileByIDRequest {}
extension Blocktree_V1_ChangeExtendedAttributeRequest: FileByIDRequest {}
extension Blocktree_V1_StatFilesystemRequest: FileByIDRequest {}

extension FileReference {
  /// Decodes the reference to the file that a request is about.
  init(_ request: some FileByIDRequest) throws(FilesystemError) {
    try self.init(request.path, request.hasKnown ? request.known : nil)
  }

  /// Decodes one of the references in a request that names several files.
  init(_ path: String, _ known: Blocktree_V1_KnownFile?) throws(FilesystemError) {
    guard let known else {
      self.init(try TreePath(request: path))
      return
    }
    let file: FileID
    var name: PathComponent?
    do { file = try FileID(known.fileID) } catch { throw .invalid(field: "known") }
    if !known.name.isEmpty { do { name = try PathComponent(known.name) } catch { throw .invalidPath(error) } }
    guard path.isEmpty else {
      let path = try TreePath(request: path)
      guard name == nil || path.last == name else { throw .invalid(field: "known") }
      self.init(path, KnownFileID(file, name: name))
      return
    }
    let seen = try TreePath(request: known.path)
    self.init(name.map { TreePath(found: seen.components + [$0]) } ?? seen, KnownFileID(file, name: name))
  }
}
