// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import DaemonClusters
import Foundation
import TestSupport
import Testing

@Suite("Directories with many names", .needsMake, .timeLimit(.minutes(30)), .timed)
struct LargeDirectoryTests {
  private static let directory = "/many"

  /// Creates files, many at a time.
  private static func create(_ numbers: Range<Int>, in cluster: DaemonCluster) async throws {
    try await cluster.withClient { client in
      try await withThrowingTaskGroup(of: Void.self) { tasks in
        for (count, number) in numbers.enumerated() {
          if count >= 128 { try await tasks.next() }
          tasks.addTask { try await client.writeBytes([], to: "\(Self.directory)/\(number)") }
        }
        try await tasks.waitForAll()
      }
    }
  }

  private static func names(in cluster: DaemonCluster) async throws -> [String] {
    try await cluster.withClient { client in
      var names: [String] = []
      for try await entry in client.list(Self.directory) { names.append(entry.name) }
      return names.sorted()
    }
  }

  private static func format(in cluster: DaemonCluster) async throws -> Int? {
    let description = try await cluster.btrpc("--json", "sector", "inode", Self.directory).joined()
    return try /"directoryFormat" ?: ?([0-9]+)/.firstMatch(in: description).flatMap { Int($0.1) }
  }

  @Test(
    "a directory that grows large is converted while leaders are killed, and keeps all names", .needs("injected-limits")
  )
  func conversion() async throws {
    let limit = usually(1_000, soak: 10_000)
    let tenth = [
      "BLOCKTREE_INJECTED_SMALL_DIRECTORY_NAMES": "1000", "BLOCKTREE_INJECTED_CONVERTED_BYTES_PER_COMMIT": "52000",
    ]
    try await DaemonCluster.with(3, settings: usually(tenth, soak: [:])) { cluster in
      try await cluster.btrpc("mkdir", Self.directory)
      try await Self.create(0..<limit, in: cluster)
      #expect(try await Self.format(in: cluster) == 1)
      // Each of these changes moves a part of the names.
      var number = limit
      for _ in 0..<3 {
        try await Self.create(number..<number + 5, in: cluster)
        number += 5
        let leader = try await cluster.leader()
        await cluster.kill(leader)
        try await Self.create(number..<number + 5, in: cluster)
        number += 5
        try await cluster.start(leader)
        try await cluster.settle()
      }
      let expected = (0..<number).map(String.init).sorted()
      #expect(try await Self.names(in: cluster) == expected)
      #expect(try await Self.format(in: cluster) == 2)
      try await cluster.btrpc("check", Self.directory)
      try await cluster.expectAllApplied()
    }
  }
}
