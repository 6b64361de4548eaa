// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import Synchronization
import TestSupport
import Testing

@testable import ClientFixtures

@Suite("The shared stream to a process", .timeLimit(.minutes(15)))
struct SharedFileOperationStreamsTests {
  private static let fileCount = 20

  /// Opens many files, changes each in three ways, and closes them.
  private static func use(_ client: Client) async throws {
    try await withThrowingTaskGroup(of: Void.self) { group in
      for number in 0..<self.fileCount {
        group.addTask {
          try await client.withOpenFile("/file\(number)", writes: true) { file in
            _ = try await file.write(Array("some text".utf8), at: nil)
            _ = try await file.truncate(to: 4)
            var changes = AttributeChanges()
            changes.mode = 0o600
            let info = try await file.setAttributes(changes)
            #expect(info.size == 4 && info.mode == 0o600)
          }
        }
      }
      try await group.waitForAll()
    }
  }

  private static func contents(_ cluster: MockCluster) -> Set<String> {
    cluster.state.withLock { state in
      Set((0..<self.fileCount).map { String(decoding: state.files["/file\($0)"]?.bytes ?? [], as: UTF8.self) })
    }
  }

  @Test("Operations on all open files share one stream")
  func oneStream() async throws {
    try await MockCluster.run(1) { cluster in
      try await cluster.withClient(knowing: [0]) { client in
        // From now on the client knows the leader.
        try await client.makeDirectory("/directory")
        try await Self.use(client)
      }
      #expect(Self.contents(cluster) == ["some"])
      let (streamCount, callCount) = cluster.state.withLock { ($0.streamCount, $0.openFileCallCount) }
      // An idle stream is closed and later replaced.
      #expect((1...3).contains(streamCount))
      #expect(callCount == 0)
    }
  }

  @Test("A large write uses its own call, so that no other operation waits for it")
  func large() async throws {
    try await MockCluster.run(1) { cluster in
      try await cluster.withClient(knowing: [0]) { client in
        try await client.makeDirectory("/directory")
        try await client.withOpenFile("/file", writes: true) { file in
          let info = try await file.write([UInt8](repeating: 1, count: 1 << 20), at: nil)
          #expect(info.size == 1 << 20)
          #expect(cluster.state.withLock { $0.uploadHeaders.map(\.openFile) } == [file.address])
        }
      }
    }
  }

  @Test("Operations continue over a new stream if the old one breaks")
  func brokenStream() async throws {
    try await MockCluster.run(1) { cluster in
      try await cluster.withClient(knowing: [0]) { client in
        try await client.withOpenFile("/file", writes: true) { file in
          for number in 1...5 {
            cluster.state.withLock { $0.lostAnswerCount = 1 }
            let info = try await file.write([1], at: nil)
            #expect(info.size == UInt64(number))
          }
        }
      }
      #expect(cluster.state.withLock { $0.streamCount } >= 5)
    }
  }

  @Test("Cancelling a client with open files ends at once")
  func cancelled() async throws {
    try await MockCluster.run(1) { cluster in
      for number in 0..<usually(5, soak: 20) {
        let task = Task {
          try await cluster.withClient(knowing: [0]) { client in
            try await client.withOpenFile("/file\(number)", writes: true) { file in
              while !Task.isCancelled { _ = try await file.write([1], at: nil) }
            }
          }
        }
        try await eventually { cluster.state.withLock { $0.files["/file\(number)"]?.bytes.isEmpty == false } }
        task.cancel()
        _ = await task.result
      }
    }
  }
}
