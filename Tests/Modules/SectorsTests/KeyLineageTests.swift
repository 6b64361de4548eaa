// SPDX-License-Identifier: Apache-2.0

import Testing
import Trust

@testable import Sectors

@Suite("The lineage of an owner's keys")
struct KeyLineageTests {
  private func key(_ number: Int) -> Digest32 { Digest32(sha256: Array("\(number)".utf8)) }

  /// Stores and reads the lineage at each step.
  private func lineage(_ replacements: [(Int, Int)]) -> KeyLineage {
    var lineage = KeyLineage(bytes: nil)
    for (old, new) in replacements {
      lineage.replace(self.key(old), by: self.key(new))
      lineage = KeyLineage(bytes: lineage.bytes)
    }
    return lineage
  }

  @Test("A key has all keys before it as predecessors, and an unrecorded key has none")
  func chain() {
    let lineage = self.lineage([(0, 1), (1, 2)])
    #expect(lineage.predecessors(of: self.key(2)) == [self.key(0), self.key(1)])
    #expect(lineage.predecessors(of: self.key(3)).isEmpty)
  }

  @Test("An unrecorded replacement ends the lineage")
  func gap() {
    #expect(self.lineage([(0, 1), (2, 3)]).predecessors(of: self.key(3)) == [self.key(2)])
  }

  @Test("A repeated restore drops the key of its first attempt, and a key can return")
  func repeated() {
    #expect(self.lineage([(0, 1), (1, 2), (1, 3)]).predecessors(of: self.key(3)) == [self.key(0), self.key(1)])
    #expect(self.lineage([(0, 1), (1, 0)]).predecessors(of: self.key(0)) == [self.key(1)])
  }

  @Test("A full lineage drops its oldest keys")
  func limit() {
    let lineage = self.lineage((0..<100).map { ($0, $0 + 1) })
    #expect(lineage.predecessors(of: self.key(100)) == (101 - KeyLineage.countMax..<100).map(self.key))
  }
}
