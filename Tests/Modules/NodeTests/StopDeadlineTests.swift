// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Foundation
import Logging
import TestSupport
import Testing
import Trust

@testable import Node

@Suite("The stop of a leader that cannot commit", .timeLimit(.minutes(15)), .timed)
struct StopDeadlineTests {
  private let lines = Notes<[String]>([])

  private func firstLine(with text: String) -> Int? { self.lines.value.firstIndex { $0.contains(text) } }

  @Test("The node gives up a waiting change, ends its services in order, and keeps acknowledged changes")
  func waitingChange() async throws {
    let node = try await NodeUnderTest.initialized()
    let directory = NodeDirectory(node.directory)
    let configuration = try NodeConfiguration(
      // On a port of its own, because child processes of the test may inherit the socket and keep it open.
      flags: ["listen": "127.0.0.1:0", "shutdown.graceSeconds": "0"], environment: [:], file: nil,
      directory: directory)
    let logger = Logger(label: "test") { [lines] _ in
      LineLogHandler(level: .info, format: .json) { bytes in
        lines.change { $0.append(String(decoding: bytes, as: UTF8.self)) }
      }
    }
    let (files, end) = (FailingFiles(), StopOrRestartRequest())
    let (ready, isReady) = AsyncStream.makeStream(of: NetworkAddress.self)
    try await withThrowingTaskGroup(of: Void.self) { group in
      group.addTask {
        defer { isReady.finish() }
        try await Node(directory, configuration, logger: logger, files: files).run(until: end) { ready in
          for address in ready.addresses { isReady.yield(address) }
        }
      }
      var addresses = ready.makeAsyncIterator()
      let address = await addresses.next()
      let profile = try node.profile.starting(from: ["\(try #require(address))"])
      try await withClient(profile) { client in _ = try await client.write([1], to: "/before") }
      files.fillUp()
      group.addTask {
        // Use up the space that the store has allocated already.
        try? await withClient(profile) { client in
          for number in 0..<256 { _ = try await client.write([UInt8](repeating: 1, count: 1 << 20), to: "/\(number)") }
        }
      }
      try await eventually("a change waits for space") { self.firstLine(with: "the reserve is used up") != nil }
      end.request(.stop)
      // The stream of addresses ends with the node.
      while await addresses.next() != nil {}
      group.cancelAll()
      try await group.waitForAll()
    }
    let deadline = try #require(self.firstLine(with: "the grace period is over"))
    let serverEnd = try #require(self.firstLine(with: #""message":"stopped""#))
    #expect(deadline < serverEnd)
    let process = try await node.start()
    try await withClient(node.profile) { client in
      let bytes = try await client.readAll("/before").bytes
      #expect(bytes == [1])
    }
    #expect(process.isRunning)
  }
}
