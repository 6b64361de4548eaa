// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Foundation
import TestSupport
import Testing

@Suite("The outcomes that btrpc message reports", .needsMake, .timeLimit(.minutes(15)), .timed)
struct MessageCommandTests {
  @Test("each host has its result, and a call whose process dies may have been handled")
  func outcomes() async throws {
    let place = try await NodeUnderTest.initialized()
    let node = try await place.start()
    let profile = "\(place.directory)/profile"
    func message(_ words: String...) async throws -> Program.End {
      try await Program.run("btrpc", ["--profile", profile, "message"] + words + ["--scope", "/", "--service", "pay"])
    }
    let (attached, attach) = AsyncStream.makeStream(of: String.self)
    try await withClient(Profile(contentsOf: profile)) { client in
      try await withThrowingTaskGroup(of: Void.self) { group in
        defer { group.cancelAll() }
        var actors: [String] = []
        for refuses in [false, true] {
          group.addTask {
            try await client.host(["pay"], in: "/", attached: { attach.yield($0.actor) }) { message in
              if message.payload.typeName == "fatal" { node.killAll() }
              if refuses { throw MessageRefusal("no money") }
              return message.payload
            }
          }
          actors.append(await attached.first { _ in true } ?? "")
        }
        let called = try await message("call", "--all", "a\nb\n")
        #expect(called.status == 1 && called.lines == ["\(actors[0]): a", "\(actors[0]): b"])
        #expect(called.errors.contains("btrpc: \(actors[1]): the service refused the message: no money"))
        let sent = try await message("send", "--all", "--json", "a").json([[String: String]].self)
        #expect(sent == actors.sorted().map { ["process": "/node1", "actor": $0] })
        let broken = try await message("call", "--type", "fatal", "a")
        #expect(broken.status == 1 && broken.errors.contains("may have been handled"), "\(broken)")
      }
    }
  }
}
