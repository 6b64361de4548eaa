// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import GRPCCore
internal import Inodes
package import Transport
internal import Trust

extension FilesystemServiceHandler: CallTable {
  private typealias Method = Blocktree_V1_FilesystemService.Method

  package var unaryCalls: [UnaryCall] {
    [
      UnaryCall(Method.Stat.descriptor) { try await self.stat(request: $0, context: $1) },
      UnaryCall(Method.List.descriptor) { try await self.list(request: $0, context: $1) },
      UnaryCall(Method.MakeDirectory.descriptor) { try await self.makeDirectory(request: $0, context: $1) },
      UnaryCall(Method.MakeSymbolicLink.descriptor) { try await self.makeSymbolicLink(request: $0, context: $1) },
      UnaryCall(Method.ReadSymbolicLink.descriptor) { try await self.readSymbolicLink(request: $0, context: $1) },
      UnaryCall(Method.MakeLink.descriptor) { try await self.makeLink(request: $0, context: $1) },
      UnaryCall(Method.CancelUpload.descriptor) { try await self.cancelUpload(request: $0, context: $1) },
      UnaryCall(Method.Truncate.descriptor) { try await self.truncate(request: $0, context: $1) },
      UnaryCall(Method.Rename.descriptor) { try await self.rename(request: $0, context: $1) },
      UnaryCall(Method.Remove.descriptor) { try await self.remove(request: $0, context: $1) },
      UnaryCall(Method.OpenFile.descriptor) { try await self.openFile(request: $0, context: $1) },
      UnaryCall(Method.KeepFiles.descriptor) { try await self.keepFiles(request: $0, context: $1) },
      UnaryCall(Method.LockFile.descriptor) { try await self.lockFile(request: $0, context: $1) },
      UnaryCall(Method.FindFileLock.descriptor) { try await self.findFileLock(request: $0, context: $1) },
      UnaryCall(Method.CloseFiles.descriptor) { try await self.closeFiles(request: $0, context: $1) },
      UnaryCall(Method.SetAttributes.descriptor) { try await self.setAttributes(request: $0, context: $1) },
      UnaryCall(Method.ReadExtendedAttributes.descriptor) {
        try await self.readExtendedAttributes(request: $0, context: $1)
      },
      UnaryCall(Method.ChangeExtendedAttribute.descriptor) {
        try await self.changeExtendedAttribute(request: $0, context: $1)
      },
      UnaryCall(Method.StatFilesystem.descriptor) { try await self.statFilesystem(request: $0, context: $1) },
      UnaryCall(Method.OpenSession.descriptor) { try await self.openSession(request: $0, context: $1) },
      UnaryCall(Method.CancelOperation.descriptor) { try await self.cancelOperation(request: $0, context: $1) },
      UnaryCall(Method.Grant.descriptor) { try await self.grant(request: $0, context: $1) },
      UnaryCall(Method.Revoke.descriptor) { try await self.revoke(request: $0, context: $1) },
      UnaryCall(Method.Rekey.descriptor) { try await self.rekey(request: $0, context: $1) },
      UnaryCall(Method.CutOff.descriptor) { try await self.cutOff(request: $0, context: $1) },
      UnaryCall(Method.ChangeShare.descriptor) { try await self.changeShare(request: $0, context: $1) },
      UnaryCall(Method.Drain.descriptor) { try await self.drain(request: $0, context: $1) },
      UnaryCall(Method.ListTasks.descriptor) { try await self.listTasks(request: $0, context: $1) },
      UnaryCall(Method.ListShares.descriptor) { try await self.listShares(request: $0, context: $1) },
      UnaryCall(Method.FindEntries.descriptor) { try await self.findEntries(request: $0, context: $1) },
      UnaryCall(Method.AddCredential.descriptor) { try await self.addCredential(request: $0, context: $1) },
    ]
  }

  package var serverStreamingCalls: [SingleRequestMethod] {
    [
      SingleRequestMethod(serializing: Method.Read.descriptor) { request, write, context in
        try await self.read(request, context) { try await write($0.serializedParts()) }
      },
      SingleRequestMethod(Method.Watch.descriptor) { try await self.watch(request: $0, response: $1, context: $2) },
      SingleRequestMethod(Method.Copy.descriptor) { try await self.copy(request: $0, response: $1, context: $2) },
    ]
  }

  package var clientStreamingCalls: [StreamedRequestMethod] {
    [
      StreamedRequestMethod(Method.Write.descriptor, decode: Blocktree_V1_WriteRequest.init(sharing:)) {
        try await self.write(request: $0, context: $1)
      },
      StreamedRequestMethod(Method.Upload.descriptor, decode: Blocktree_V1_UploadRequest.init(sharing:)) {
        try await self.upload(request: $0, response: $1, context: $2)
      },
    ]
  }

  /// Performs an operation of a session.
  ///
  /// - Parameters:
  ///   - credential: the credential that the caller has proved to hold; nil for anonymous callers.
  ///   - method: receives the call that the operation stands for, even if it fails.
  func performOperation(
    _ operation: Blocktree_V1_FilesystemOperation.OneOf_Operation?, _ caller: CallerIdentity,
    with credential: VerifiedCredential?, droppable: DroppableChange? = nil, abandonment: CallAbandonment? = nil,
    method: inout MethodDescriptor?
  ) async throws(FilesystemError) -> Blocktree_V1_FilesystemResult.OneOf_Result {
    switch operation {
    case .stat(let request):
      method = Method.Stat.descriptor
      return .info(try await self.stat(request, caller).message)
    case .list(let request):
      method = Method.List.descriptor
      return .list(try await self.list(request, caller, abandonment))
    case .makeDirectory(let request):
      method = Method.MakeDirectory.descriptor
      return .info(try await self.makeDirectory(request, caller, droppable).message)
    case .makeSymbolicLink(let request):
      method = Method.MakeSymbolicLink.descriptor
      return .info(try await self.makeSymbolicLink(request, caller, droppable).message)
    case .readSymbolicLink(let request):
      method = Method.ReadSymbolicLink.descriptor
      return .symbolicLink(try await self.readSymbolicLink(request, caller))
    case .makeLink(let request):
      method = Method.MakeLink.descriptor
      return .info(try await self.makeLink(request, caller, droppable).message)
    case .read(let request):
      method = Method.Read.descriptor
      return .read(try await self.readInOneMessage(request, caller, abandonment))
    case .write(let request):
      method = Method.Write.descriptor
      return .info(try await self.writeInOneMessage(request, caller, droppable).message)
    case .truncate(let request):
      method = Method.Truncate.descriptor
      return .info(try await self.truncate(request, caller, droppable).message)
    case .rename(let request):
      method = Method.Rename.descriptor
      return .info(try await self.rename(request, caller, droppable).message)
    case .remove(let request):
      method = Method.Remove.descriptor
      return .remove(try await self.remove(request, caller, droppable))
    case .setAttributes(let request):
      method = Method.SetAttributes.descriptor
      return .info(try await self.setAttributes(request, caller, droppable).message)
    case .statFilesystem(let request):
      method = Method.StatFilesystem.descriptor
      return .filesystem(try await self.statFilesystem(request, caller))
    case .openFile(let request):
      method = Method.OpenFile.descriptor
      return .opened(try await self.openRequestedFile(request, caller, with: credential, droppable))
    case .keepFiles(let request):
      method = Method.KeepFiles.descriptor
      return .kept(try self.keepFiles(request, caller, with: credential))
    case .lockFile(let request):
      method = Method.LockFile.descriptor
      return .locked(try await self.changeFileLock(request, caller))
    case .findFileLock(let request):
      method = Method.FindFileLock.descriptor
      return .foundLock(try await self.findFileLock(request, caller))
    case .closeFiles(let request):
      method = Method.CloseFiles.descriptor
      return .closed(try await self.closeFiles(request, caller))
    case .readExtendedAttributes(let request):
      method = Method.ReadExtendedAttributes.descriptor
      return .extendedAttributes(try await self.readExtendedAttributes(request, caller))
    case .changeExtendedAttribute(let request):
      method = Method.ChangeExtendedAttribute.descriptor
      return .info(try await self.changeExtendedAttribute(request, caller, droppable).message)
    case nil: throw .invalid(field: "operation")
    }
  }
}
