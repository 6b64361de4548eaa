// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
package import Transport

extension SectorServiceHandler: CallTable {
  private typealias Method = Blocktree_V1_SectorService.Method

  package var unaryCalls: [UnaryCall] {
    [
      UnaryCall(Method.ReadRecords.descriptor) { try await self.readRecords(request: $0, context: $1) },
      UnaryCall(Method.ReadCertificates.descriptor) { try await self.readCertificates(request: $0, context: $1) },
      UnaryCall(Method.OpenSession.descriptor) { try await self.openSession(request: $0, context: $1) },
      UnaryCall(Method.AllocateInodes.descriptor) { try await self.allocateInodes(request: $0, context: $1) },
      UnaryCall(Method.Commit.descriptor) { try await self.commit(request: $0, context: $1) },
      UnaryCall(Method.FindOperation.descriptor) { try await self.findOperation(request: $0, context: $1) },
      UnaryCall(Method.AllocateGeneration.descriptor) { try await self.allocateGeneration(request: $0, context: $1) },
      UnaryCall(Method.SetFreeze.descriptor) { try await self.setFreeze(request: $0, context: $1) },
      UnaryCall(Method.FindCredentials.descriptor) { try await self.findCredentials(request: $0, context: $1) },
      UnaryCall(Method.ChangeLock.descriptor) { try await self.changeLock(request: $0, context: $1) },
      UnaryCall(Method.FindLock.descriptor) { try await self.findLock(request: $0, context: $1) },
      UnaryCall(Method.KeepLocks.descriptor) { try await self.keepLocks(request: $0, context: $1) },
      UnaryCall(Method.SetTask.descriptor) { try await self.setTask(request: $0, context: $1) },
      UnaryCall(Method.FindShares.descriptor) { try await self.findShares(request: $0, context: $1) },
      UnaryCall(Method.FindKeyUse.descriptor) { try await self.findKeyUse(request: $0, context: $1) },
      UnaryCall(Method.ReportRemoval.descriptor) { try await self.reportRemoval(request: $0, context: $1) },
      UnaryCall(Method.Status.descriptor) { try await self.status(request: $0, context: $1) },
    ]
  }

  package var serverStreamingCalls: [SingleRequestMethod] {
    [
      SingleRequestMethod(Method.ReadSectors.descriptor) {
        try await self.readSectors(request: $0, response: $1, context: $2)
      }
    ]
  }
}
