// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import TestSupport
import Testing
import Trust

@testable import Mount

@Suite("Only whole versions are kept")
struct WriteCompletionTests {
  @Test("The former copy stays until the program that saves the file closes it")
  func saved() async throws {
    let kept = try KeptDomain()
    try await kept.write("old", to: "/a")
    try await kept.synchronized { synchronizer in
      let place = PathAndFileID(try TreePath(parsing: "/a"))
      let file = try await kept.tree.open(place, writes: true, creation: nil)
      _ = try await kept.tree.truncate(place, to: 0)
      for text in ["", "ne", "new"] {
        if !text.isEmpty { try await kept.write(text, to: "/a") }
        let opens = kept.domain.count("open")
        kept.report(try kept.event(.changed, "/a"))
        try await eventually { kept.domain.count("open") > opens && kept.domain.openCount == 1 }
        #expect(try await kept.keeps("old", at: "/a"))
        #expect(synchronizer.status.waitingFileCount == 1)
      }
      await file.close()
      try await eventually { try await kept.keeps("new", at: "/a") && synchronizer.status.waitingFileCount == 0 }
    }
  }

  @Test("An empty copy is dropped as soon as the file is known to have content")
  func emptyStart() async throws {
    let kept = try KeptDomain()
    try await kept.write("", to: "/a")
    try await kept.synchronized { _ in }
    #expect(try kept.copy.wholeVersion(of: kept.domain.info("/a")) != nil)
    try await kept.write("late", to: "/a")
    #expect(try kept.copy.wholeVersion(of: kept.domain.info("/a")) == nil)
    #expect(try kept.copy.removeUnused(abandoning: []).missingCount == 1)
  }

  @Test("A file that is written elsewhere must be quiet, and an emptied one for longer")
  func elsewhere() throws {
    let (completion, start) = (WriteCompletion(), ContinuousClock.now)
    var info = try MemoryDomain().info("/")
    let steps: [(seconds: Int, version: UInt64, size: UInt64, isWhole: Bool)] = [
      (0, 1, 5, true), (0, 2, 0, false), (9, 2, 0, false), (10, 2, 0, true), (11, 3, 5, false), (13, 4, 9, false),
      (15, 4, 9, true),
    ]
    for step in steps {
      (info.version, info.size, info.changed) = (step.version, step.size, .now)
      #expect(completion.isWhole(info, replacesCopy: true, at: start + .seconds(step.seconds)) == step.isWhole)
    }
  }
}
