// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
package import Transport

extension SectorServiceHandler: SingleRequestMethodProvider {
  package var singleRequestMethods: [SingleRequestMethod] {
    [
      .init(Blocktree_V1_SectorService.Method.ReadRecords.descriptor) {
        try await self.readRecords(request: $0, context: $1)
      },
      .init(Blocktree_V1_SectorService.Method.ReadSectors.descriptor) {
        try await self.readSectors(request: $0, response: $1, context: $2)
      },
      .init(Blocktree_V1_SectorService.Method.ReadCertificates.descriptor) {
        try await self.readCertificates(request: $0, context: $1)
      },
      .init(Blocktree_V1_SectorService.Method.OpenSession.descriptor) {
        try await self.openSession(request: $0, context: $1)
      },
      .init(Blocktree_V1_SectorService.Method.AllocateInodes.descriptor) {
        try await self.allocateInodes(request: $0, context: $1)
      },
      .init(Blocktree_V1_SectorService.Method.Commit.descriptor) { try await self.commit(request: $0, context: $1) },
      .init(Blocktree_V1_SectorService.Method.FindOperation.descriptor) {
        try await self.findOperation(request: $0, context: $1)
      },
      .init(Blocktree_V1_SectorService.Method.AllocateGeneration.descriptor) {
        try await self.allocateGeneration(request: $0, context: $1)
      },
      .init(Blocktree_V1_SectorService.Method.SetFreeze.descriptor) {
        try await self.setFreeze(request: $0, context: $1)
      },
      .init(Blocktree_V1_SectorService.Method.FindCredentials.descriptor) {
        try await self.findCredentials(request: $0, context: $1)
      },
      .init(Blocktree_V1_SectorService.Method.ChangeLock.descriptor) {
        try await self.changeLock(request: $0, context: $1)
      },
      .init(Blocktree_V1_SectorService.Method.FindLock.descriptor) {
        try await self.findLock(request: $0, context: $1)
      },
      .init(Blocktree_V1_SectorService.Method.KeepLocks.descriptor) {
        try await self.keepLocks(request: $0, context: $1)
      },
      .init(Blocktree_V1_SectorService.Method.SetTask.descriptor) { try await self.setTask(request: $0, context: $1) },
      .init(Blocktree_V1_SectorService.Method.Status.descriptor) { try await self.status(request: $0, context: $1) },
    ]
  }
}
