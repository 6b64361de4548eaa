// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import DaemonClusters
import EmbeddedClusters
import Synchronization
import Testing
import Trees

@Suite("Walking, copying and removing trees", .timeLimit(.minutes(5)))
struct TreesTests {
  @Test("A walk visits each directory once, up to its limit", arguments: [1, 10, 30, 31, .max])
  func walk(limit: Int) async throws {
    let walk = try await TreeWalk.run(from: 1, directoryCountMax: limit) { (number: Int) -> (Int, [Int]) in
      (number, number < 16 ? [2 * number, 2 * number + 1] : [])
    }
    #expect(walk.findings.count == min(limit, 31))
    #expect(Set(walk.findings).count == walk.findings.count)
    #expect(walk.isComplete == (limit >= 31))
  }

  @Test("A walk ends when its user has found enough")
  func stoppedWalk() async throws {
    let walk = try await TreeWalk.run(from: 1, directoryCountMax: 9, visit: { ($0, [$0 + 1]) }, continues: { $0 < 3 })
    #expect(walk.findings == [1, 2, 3] && !walk.isComplete)
  }

  @Test("A copy keeps the time of a symbolic link, and a removal leaves only the path to a refused file")
  func copyAndRemove() async throws {
    try await EmbeddedCluster.with { cluster in
      try await cluster.withClient { client in
        for path in ["/t", "/t/a", "/t/b"] { try await client.makeDirectory(path) }
        for path in ["/t/a/kept", "/t/b/f"] { try await client.write([1], to: path) }
        try await client.makeSymbolicLink("/t/link", to: "b/f")
        let time = Timestamp(nanoseconds: 1_000_000_007)
        try await client.setAttributes("/t/link", AttributeChanges(modified: time), followsLink: false)
        let (tree, copy) = (RemotePath(text: "/t"), RemotePath(text: "/copy"))
        try await TreeCopy(client) { _ in }.run([(tree, copy)])
        #expect(try await client.stat("/copy/link", followsLink: false).modified == time)
        #expect(try await client.stat("/copy/link").modified != time)

        let failures = Mutex<[String]>([])
        let removal = TreeRemoval(client, isPermanent: true) { step in
          if step.path.name == "kept" { throw CommandFailure("refused") }
          return try await client.removeWithVersions(step.path.text, step.kind)
        } report: { failure in
          failures.withLock { $0.append(ErrorText.sentence(for: failure)) }
        }
        if case .removed = try await removal.run(tree, directories: .all) { Issue.record("A file has stayed.") }
        #expect(failures.withLock { $0 } == ["/t/a/kept: refused"])
        #expect(try await client.listPage("/t").entries.map(\.name) == ["a"])

        // The trash refuses the tree as a whole, and the move of one part fails.
        let inParts = TreeRemoval(client, isPermanent: false, removesLostNames: false) { step in
          guard step.withContents else { return try await client.removeWithVersions(step.path.text, step.kind) }
          if step.path.name == "a" { throw CommandFailure("failed") }
          throw BlocktreeError(code: .failedPrecondition, reason: .notEmpty, message: "", metadata: ["trash": "parts"])
        } report: { failure in
          failures.withLock { $0.append(ErrorText.sentence(for: failure)) }
        }
        if case .incomplete = try await inParts.run(copy, directories: .all) { Issue.record("A file has stayed.") }
        #expect(failures.withLock { $0 } == ["/t/a/kept: refused", "/copy/a: failed"])
      }
    }
  }
}
