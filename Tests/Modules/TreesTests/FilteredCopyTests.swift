// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import DaemonClusters
import EmbeddedClusters
import Synchronization
import TestSupport
import Testing

@testable import Trees

@Suite("Copying a directory whose listing is filtered", .timeLimit(.minutes(5)))
struct FilteredCopyTests {
  @Test("A download fails, instead of passing an empty directory as the copy")
  func download() async throws {
    try await EmbeddedCluster.with(hasDefaults: true) { cluster in
      let scratch = try Scratch()
      defer { withExtendedLifetime(scratch) {} }
      try await cluster.withClient { owner in
        try await owner.makeDirectory("/d")
        try await owner.write([1], to: "/d/hidden")
        #expect(try await owner.entriesToCopy(in: "/d").map(\.name) == ["hidden"])
      }
      try await withClient(cluster.addUser("/bob")) { bob in
        #expect(try await bob.listAll("/d").entries.isEmpty)
        let failures = Mutex<[String]>([])
        try await DownloadCopy(
          source: bob,
          results: CopyResults(note: { _ in }, failed: { error in failures.withLock { $0.append("\(error)") } }),
          progress: ProgressLine("", total: nil, isQuiet: true), isRecursive: true, followsNamedLinks: false,
          keepsAttributes: true, selection: CopySelection()
        ).run([(RemotePath(text: "/d"), scratch.path + "/d")])
        #expect(failures.withLock { $0.map { $0.contains("only traverse") } } == [true])
      }
    }
  }
}
