// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
package import Transport

extension DiscoveryServiceHandler: CallTable {
  private typealias Method = Blocktree_V1_DiscoveryService.Method

  package var unaryCalls: [UnaryCall] {
    [
      UnaryCall(Method.Find.descriptor) { try await self.find(request: $0, context: $1) },
      UnaryCall(Method.ReadCredential.descriptor) { try await self.readCredential(request: $0, context: $1) },
      UnaryCall(Method.ListRoutes.descriptor) { try await self.listRoutes(request: $0, context: $1) },
      UnaryCall(Method.GetNodeProof.descriptor) { try await self.getNodeProof(request: $0, context: $1) },
    ]
  }
}
