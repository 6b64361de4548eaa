// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import Foundation
import SwiftProtobuf
import Synchronization
import Testing

@testable import ClientFixtures

@Suite("Watching with a client", .timeLimit(.minutes(15)))
struct WatchingTests {
  private static func report(_ position: UInt8, _ paths: String...) -> Blocktree_V1_WatchResponse {
    .with {
      $0.position = Data([position])
      $0.events = paths.map { path in
        .with {
          $0.kind = .created
          $0.path = path
          $0.fileID = .with {
            $0.generation = 1
            $0.inode = 5
          }
          $0.type = .file
        }
      }
    }
  }

  @Test("A watch continues after each break at its last position, and ends with the path")
  func breaks() async throws {
    try await MockCluster.run { cluster in
      cluster.state.withLock { state in
        state.watchAnswers = [
          [Self.report(1), Self.report(2, "/a/one")], [Self.report(3)], [Self.report(4, "/a/two", "/a/three")],
        ]
      }
      try await cluster.withClient { client in
        let paths = Mutex<[String]>([])
        try await client.watch("/a", recursive: true, after: WatchPosition(bytes: [9])) { report in
          paths.withLock { $0 += report.events.map(\.path) }
        }
        #expect(paths.withLock { $0 } == ["/a/one", "/a/two", "/a/three"])
      }
      let requests = cluster.state.withLock { $0.watchRequests }
      #expect(requests.map { Array($0.position) } == [[9], [2], [3]])
      #expect(requests.allSatisfy { $0.path == "/a" && $0.recursive })
    }
  }

  @Test("An error of the caller's code ends the watch, and is thrown as it is")
  func ownError() async throws {
    struct OwnError: Error {}
    try await MockCluster.run { cluster in
      cluster.state.withLock { $0.watchAnswers = [[Self.report(1, "/a/one")], [Self.report(2, "/a/two")]] }
      try await cluster.withClient { client in
        await #expect(throws: OwnError.self) { try await client.watch("/a") { _ in throw OwnError() } }
      }
      #expect(cluster.state.withLock { $0.watchRequests.count } == 1)
    }
  }

  @Test("An unknown kind of event means that changes were lost")
  func unknownKind() async throws {
    try await MockCluster.run { cluster in
      var report = Self.report(1, "/a")
      report.events[0].kind = .UNRECOGNIZED(99)
      let answer = report
      cluster.state.withLock { $0.watchAnswers = [[answer]] }
      try await cluster.withClient { client in
        let kinds = Mutex<[WatchEvent.Kind]>([])
        try await client.watch("/a") { report in kinds.withLock { $0 += report.events.map(\.kind) } }
        #expect(kinds.withLock { $0 } == [.lost])
      }
    }
  }

  @Test("A position can be stored as text")
  func position() {
    let position = WatchPosition(bytes: [0, 1, 0xab, 0xff])
    #expect(position.description == "0001abff")
    #expect(WatchPosition("0001abff") == position)
    for text in ["", "0", "0g", "+1", String(repeating: "00", count: 65)] { #expect(WatchPosition(text) == nil) }
  }
}
