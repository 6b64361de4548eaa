// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Foundation
import TestSupport
import Testing

/// Kills the process through which a program sends and receives messages.
@Suite("Messages through a process that is killed", .needsMake, .timeLimit(.minutes(15)), .timed)
struct LostMessageProcessTests {
  private static func payload(_ number: Int) -> MessagePayload {
    MessagePayload(typeName: "number", bytes: Array("\(number)".utf8))
  }

  @Test("a session reports that a program has ended before it received posted messages")
  func postsToEndedProgram() async throws {
    let place = try await NodeUnderTest.initialized()
    let node = try await place.start()
    let profile = try Profile(contentsOf: "\(place.directory)/profile")
    let (attached, attach) = AsyncStream.makeStream(of: Void.self)
    try await withClient(profile) { client in
      await withThrowingTaskGroup(of: Void.self) { group in
        group.addTask {
          try await client.host(["list"], in: "/", attached: { _ in attach.yield() }) { $0.payload }
        }
        _ = await attached.first { _ in true }
        await #expect(throws: BlocktreeError.self) {
          try await client.withMessageSession { session in
            try await session.post("list", scope: "/", Self.payload(1))
            // The process takes the next message, but neither delivers nor answers it.
            node.pause()
            try await session.post("list", scope: "/", Self.payload(2))
            node.signal(SIGKILL)
          }
        }
        group.cancelAll()
        while await group.nextResult() != nil {}
      }
    }
  }

  @Test("when the process is gone, a program stops its work on a call, and finishes that on a sent message")
  func lost() async throws {
    let place = try await NodeUnderTest.initialized()
    let node = try await place.start()
    let profile = try Profile(contentsOf: "\(place.directory)/profile")
    let (attached, attach) = AsyncStream.makeStream(of: Void.self)
    let (begun, begin) = AsyncStream.makeStream(of: Void.self)
    let (ended, end) = AsyncStream.makeStream(of: String.self)
    let (permission, permit) = AsyncStream.makeStream(of: Void.self)
    try await withClient(profile) { client in
      try await withThrowingTaskGroup(of: Void.self) { group in
        group.addTask {
          try await client.host(["slow"], in: "/", concurrency: 2, attached: { _ in attach.yield() }) { message in
            begin.yield()
            if message.isCall {
              try? await Task.sleep(for: .seconds(3_600))
            } else {
              _ = await permission.first { _ in true }
            }
            end.yield("\(message.isCall ? "call" : "message") \(Task.isCancelled ? "stopped" : "finished")")
            return message.payload
          }
        }
        _ = await attached.first { _ in true }
        try await client.withMessageSession { try await $0.send("slow", scope: "/", Self.payload(1)) }
        group.addTask { _ = try? await client.call("slow", scope: "/", Self.payload(2), patience: .seconds(600)) }
        var beginnings = begun.makeAsyncIterator()
        for _ in 1...2 { _ = await beginnings.next() }
        node.signal(SIGKILL)
        var ends = ended.makeAsyncIterator()
        #expect(await ends.next() == "call stopped")
        permit.yield()
        #expect(await ends.next() == "message finished")
        group.cancelAll()
        while await group.nextResult() != nil {}
      }
    }
  }
}
