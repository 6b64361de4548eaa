// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import GRPCCore
import SwiftProtobuf
import Synchronization

/// Calls of a ``MockCluster``'s member that fail as over a broken connection, and later get an empty response.
struct TestLostAnswers: RegistrableRPCService {
  let cluster: MockCluster

  func registerMethods<Transport: ServerTransport>(with router: inout RPCRouter<Transport>) {
    for method in [
      Blocktree_V1_SectorService.Method.FindOperation.descriptor, Blocktree_V1_SectorService.Method.Commit.descriptor,
      Blocktree_V1_RelayService.Method.ListHosts.descriptor, Blocktree_V1_RelayService.Method.WatchActors.descriptor,
    ] {
      router.answer(method) { (_: Google_Protobuf_Empty) -> Google_Protobuf_Empty in
        let count = self.cluster.state.withLock { state in
          defer { state.lostCallCount = state.lostCallCount.map { max(0, $0 - 1) } }
          return state.lostCallCount
        }
        guard let count else { throw RPCError(code: .unimplemented, message: "not in this test") }
        guard count == 0 else { throw RPCError(code: .unavailable, message: "Stream unexpectedly closed.") }
        return Google_Protobuf_Empty()
      }
    }
  }
}
