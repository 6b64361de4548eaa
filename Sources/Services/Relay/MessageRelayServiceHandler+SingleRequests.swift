// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
package import Transport

extension MessageRelayServiceHandler: SingleRequestMethodProvider {
  package var singleRequestMethods: [SingleRequestMethod] {
    [
      .init(Blocktree_V1_RelayService.Method.Call.descriptor) { try await self.call(request: $0, context: $1) },
      .init(Blocktree_V1_RelayService.Method.Send.descriptor) { try await self.send(request: $0, context: $1) },
      .init(Blocktree_V1_RelayService.Method.WatchActors.descriptor) {
        try await self.watchActors(request: $0, context: $1)
      },
      .init(Blocktree_V1_RelayService.Method.Forward.descriptor) { try await self.forward(request: $0, context: $1) },
    ]
  }
}
