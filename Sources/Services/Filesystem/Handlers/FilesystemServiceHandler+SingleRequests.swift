// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
package import Transport

extension FilesystemServiceHandler: SingleRequestMethodProvider {
  package var singleRequestMethods: [SingleRequestMethod] {
    [
      .init(Blocktree_V1_FilesystemService.Method.Stat.descriptor) { try await self.stat(request: $0, context: $1) },
      .init(Blocktree_V1_FilesystemService.Method.List.descriptor) { try await self.list(request: $0, context: $1) },
      .init(Blocktree_V1_FilesystemService.Method.MakeDirectory.descriptor) {
        try await self.makeDirectory(request: $0, context: $1)
      },
      .init(Blocktree_V1_FilesystemService.Method.MakeSymbolicLink.descriptor) {
        try await self.makeSymbolicLink(request: $0, context: $1)
      },
      .init(Blocktree_V1_FilesystemService.Method.ReadSymbolicLink.descriptor) {
        try await self.readSymbolicLink(request: $0, context: $1)
      },
      .init(Blocktree_V1_FilesystemService.Method.MakeLink.descriptor) {
        try await self.makeLink(request: $0, context: $1)
      },
      .init(serializing: Blocktree_V1_FilesystemService.Method.Read.descriptor) { request, write, context in
        try await self.read(request, context) { try await write($0.serializedBytes()) }
      },
      .init(Blocktree_V1_FilesystemService.Method.CancelUpload.descriptor) {
        try await self.cancelUpload(request: $0, context: $1)
      },
      .init(Blocktree_V1_FilesystemService.Method.Truncate.descriptor) {
        try await self.truncate(request: $0, context: $1)
      },
      .init(Blocktree_V1_FilesystemService.Method.Rename.descriptor) {
        try await self.rename(request: $0, context: $1)
      },
      .init(Blocktree_V1_FilesystemService.Method.Remove.descriptor) {
        try await self.remove(request: $0, context: $1)
      },
      .init(Blocktree_V1_FilesystemService.Method.OpenFile.descriptor) {
        try await self.openFile(request: $0, context: $1)
      },
      .init(Blocktree_V1_FilesystemService.Method.KeepFiles.descriptor) {
        try await self.keepFiles(request: $0, context: $1)
      },
      .init(Blocktree_V1_FilesystemService.Method.LockFile.descriptor) {
        try await self.lockFile(request: $0, context: $1)
      },
      .init(Blocktree_V1_FilesystemService.Method.FindFileLock.descriptor) {
        try await self.findFileLock(request: $0, context: $1)
      },
      .init(Blocktree_V1_FilesystemService.Method.CloseFiles.descriptor) {
        try await self.closeFiles(request: $0, context: $1)
      },
      .init(Blocktree_V1_FilesystemService.Method.SetAttributes.descriptor) {
        try await self.setAttributes(request: $0, context: $1)
      },
      .init(Blocktree_V1_FilesystemService.Method.ReadExtendedAttributes.descriptor) {
        try await self.readExtendedAttributes(request: $0, context: $1)
      },
      .init(Blocktree_V1_FilesystemService.Method.ChangeExtendedAttribute.descriptor) {
        try await self.changeExtendedAttribute(request: $0, context: $1)
      },
      .init(Blocktree_V1_FilesystemService.Method.StatFilesystem.descriptor) {
        try await self.statFilesystem(request: $0, context: $1)
      },
      .init(Blocktree_V1_FilesystemService.Method.Watch.descriptor) {
        try await self.watch(request: $0, response: $1, context: $2)
      },
      .init(Blocktree_V1_FilesystemService.Method.OpenSession.descriptor) {
        try await self.openSession(request: $0, context: $1)
      },
      .init(Blocktree_V1_FilesystemService.Method.CancelOperation.descriptor) {
        try await self.cancelOperation(request: $0, context: $1)
      },
      .init(Blocktree_V1_FilesystemService.Method.Grant.descriptor) { try await self.grant(request: $0, context: $1) },
      .init(Blocktree_V1_FilesystemService.Method.Revoke.descriptor) {
        try await self.revoke(request: $0, context: $1)
      },
      .init(Blocktree_V1_FilesystemService.Method.Rekey.descriptor) { try await self.rekey(request: $0, context: $1) },
      .init(Blocktree_V1_FilesystemService.Method.ChangeShare.descriptor) {
        try await self.changeShare(request: $0, context: $1)
      },
      .init(Blocktree_V1_FilesystemService.Method.CutOff.descriptor) {
        try await self.cutOff(request: $0, context: $1)
      },
      .init(Blocktree_V1_FilesystemService.Method.Drain.descriptor) { try await self.drain(request: $0, context: $1) },
      .init(Blocktree_V1_FilesystemService.Method.ListTasks.descriptor) {
        try await self.listTasks(request: $0, context: $1)
      },
      .init(Blocktree_V1_FilesystemService.Method.AddCredential.descriptor) {
        try await self.addCredential(request: $0, context: $1)
      },
    ]
  }
}
