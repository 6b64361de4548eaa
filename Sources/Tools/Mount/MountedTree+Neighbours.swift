// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import FUSE
private import Glibc
private import Support
internal import Trust

extension MountedTree {
  /// Keeps a program from replacing a file by itself if another folder shows the same file; see
  /// ``SelfReplacementCheck``.
  func refuseSelfReplacement(from request: FUSERequest) throws {
    guard let neighbours = self.options.mountsOfSameFiles, let removal = self.nameOrContentRemoved(by: request) else {
      return
    }
    let folders = neighbours.foldersIncludingOwn
    guard !folders.isEmpty else { return }
    switch removal {
    case .name(let path):
      guard let process = ProcessArguments(of: request.callingThreadID),
        SelfReplacementCheck(process, folders).isMovedOntoItself(path)
      else { return }
    case .content(let path, let inode):
      // Refuse only while the program has the file open. After closing the file, it has read all that it needs.
      guard
        OpenFilesOfProcess(of: request.callingThreadID).hasOpenThroughSibling(path, inode: inode, besideOwn: folders)
      else {
        return
      }
    }
    let failure = MountErrno(EBUSY, "the program is copying or moving this same file from another folder")
    self.logError(failure, of: request.operation, request.node)
    throw failure
  }

  /// Moves a file that a program is about to truncate to the trash, and puts an empty one in its place, if another
  /// folder shows the same files. For example, in `cat a > b`, the shell truncates `b` before `cat` reads `a`.
  ///
  /// - Parameter isRequired: whether to do so without such a folder.
  /// - Returns: whether another file has the name now.
  /// - Throws: if that is unknown. Then the file must not be truncated, because it may be in the trash.
  func trashContentBeforeTruncating(of node: FUSENode, _ info: FileInfo, isRequired: Bool) async throws -> Bool {
    // Programs that have the file open, and its other names, would keep the former file.
    guard isRequired || self.options.mountsOfSameFiles?.foldersIncludingOwn.isEmpty == false, info.size > 0,
      info.linkCount == 1,
      self.state.withLock({ $0.files.all(of: node) }).isEmpty, let path = try? self.path(of: node)
    else { return false }
    do { try await self.tree.replaceByEmpty(path) } catch let error as BlocktreeError
      where ![.deadlineExceeded, .unavailable, .unknown, .internalError].contains(error.code)
    {
      // It was refused. The caller then truncates the file itself, or gets the error.
      return false
    }
    return true
  }

  private enum NameOrContentRemoval {
    /// A name is removed, or gets another file.
    case name(TreePath)
    /// A file is truncated to be written again.
    case content(TreePath, inode: UInt64)
  }

  /// The name or content that a request removes; nil for none.
  private func nameOrContentRemoved(by request: FUSERequest) -> NameOrContentRemoval? {
    switch request.operation {
    case .open(let flags, _) where flags & O_TRUNC != 0: self.contentRemovedByTruncating(of: request.node)
    case .setattr(let change) where change.size == 0: self.contentRemovedByTruncating(of: request.node)
    case .unlink(let name): self.nameRemovedByRequest(name, in: request.node)
    case .rename(_, let directory, let newName, let options) where options.isEmpty:
      self.nameRemovedByRequest(newName, in: directory)
    default: nil
    }
  }

  private func contentRemovedByTruncating(of node: FUSENode) -> NameOrContentRemoval? {
    self.state.withLock { state in
      guard let path = try? state.nodes.path(of: node), let file = state.nodes.file(node) else { return nil }
      return .content(path, inode: file.inodeNumber)
    }
  }

  private func nameRemovedByRequest(_ name: [UInt8], in directory: FUSENode) -> NameOrContentRemoval? {
    guard let place = try? self.entryName(name, in: directory) else { return nil }
    return self.state.withLock { try? $0.nodes.path(of: place) }.map { .name($0) }
  }
}
