// SPDX-License-Identifier: Apache-2.0

import Inodes
import TestSupport
import Testing

@Suite("Holes in files")
struct HoleTests {
  @Test("The number of holes is known and stays within its limit", arguments: Seeds.random(12))
  func count(seed: UInt64) throws {
    var generator = SeededRandom(seed: seed)
    var test = TreeUnderTest()
    for _ in 0..<60 {
      try test.change(using: &generator)
      let holeCount = test.model.count - UInt64(test.model.leaves.count)
      #expect(test.tree.knownHoleSectorCount <= holeCount, "\(Seeds.again(seed))")
    }
    try test.resize(to: 0)
    // Without shortening the file, the count is exact.
    for _ in 0..<20 {
      try test.resize(to: test.model.count + UInt64.random(in: 0..<5_000, using: &generator))
      for _ in 0..<10 where test.model.count > 0 {
        let index = UInt64.random(in: 0..<test.model.count, using: &generator)
        try test.set(generator.chance(80) ? generator.leaf() : .hole, at: index)
      }
      let holeCount = test.model.count - UInt64(test.model.leaves.count)
      #expect(test.tree.knownHoleSectorCount == holeCount, "\(Seeds.again(seed))")
    }
  }

  @Test("Holes and the data between them are found with few nodes in memory", arguments: Seeds.random(12))
  func search(seed: UInt64) throws {
    var generator = SeededRandom(seed: seed)
    var test = TreeUnderTest()
    for _ in 0..<20 {
      for _ in 0..<3 { try test.change(using: &generator) }
      _ = test.seal()
      test.reload()
      for _ in 0..<5 where test.model.count > 0 {
        let start = UInt64.random(in: 0..<test.model.count, using: &generator)
        let isHole = test.model[start].isHole
        let end = (start..<test.model.count).first { test.model[$0].isHole != isHole } ?? test.model.count
        var search = HoleBoundaryScan(from: start, in: test.tree)
        while let sectors = search.sectorsToLoad {
          try test.load(sectors)
          try search.advance(in: test.tree)
        }
        #expect(search.isHole == isHole, "\(Seeds.again(seed))")
        #expect(search.isEndKnown ? search.end == end : (start + 1...end).contains(search.end), "\(Seeds.again(seed))")
        test.tree.forgetUnchangedNodes()
      }
    }
  }

  @Test("A hole of any size is skipped in one step")
  func large() throws {
    var generator = SeededRandom(seed: 1)
    var test = TreeUnderTest()
    try test.resize(to: 1 << 36)
    try test.set(generator.leaf(), at: 1 << 35)
    _ = test.seal()
    for (start, end) in [(7, 1 << 35), (1 << 35, 1 << 35 + 1), (1 << 35 + 1, 1 << 36)] as [(UInt64, UInt64)] {
      var search = HoleBoundaryScan(from: start, in: test.tree)
      while search.sectorsToLoad != nil { try search.advance(in: test.tree) }
      #expect(search.isEndKnown && search.end == end && search.isHole == (start != 1 << 35))
    }
  }
}
