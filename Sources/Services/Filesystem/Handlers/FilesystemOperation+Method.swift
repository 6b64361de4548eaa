// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import GRPCCore

extension Blocktree_V1_FilesystemOperation {
  /// The gRPC method that corresponds to this operation; nil for an empty operation.
  var method: MethodDescriptor? {
    typealias Method = Blocktree_V1_FilesystemService.Method
    return switch self.operation {
    case .stat: Method.Stat.descriptor
    case .list: Method.List.descriptor
    case .makeDirectory: Method.MakeDirectory.descriptor
    case .makeSymbolicLink: Method.MakeSymbolicLink.descriptor
    case .readSymbolicLink: Method.ReadSymbolicLink.descriptor
    case .makeLink: Method.MakeLink.descriptor
    case .read: Method.Read.descriptor
    case .write: Method.Write.descriptor
    case .truncate: Method.Truncate.descriptor
    case .rename: Method.Rename.descriptor
    case .remove: Method.Remove.descriptor
    case .setAttributes: Method.SetAttributes.descriptor
    case .statFilesystem: Method.StatFilesystem.descriptor
    case .openFile: Method.OpenFile.descriptor
    case .keepFiles: Method.KeepFiles.descriptor
    case .lockFile: Method.LockFile.descriptor
    case .findFileLock: Method.FindFileLock.descriptor
    case .closeFiles: Method.CloseFiles.descriptor
    case .readExtendedAttributes: Method.ReadExtendedAttributes.descriptor
    case .changeExtendedAttribute: Method.ChangeExtendedAttribute.descriptor
    case nil: nil
    }
  }
}
