// SPDX-License-Identifier: Apache-2.0

import Inodes
import Testing
import Trust

@Suite("Names in the trash")
struct TrashNameTests {
  private static func name(_ text: String) throws -> TrashName? { TrashName(try PathComponent(text)) }

  @Test("A name contains the original name, the time of removal and the retention time")
  func whole() throws {
    for original in ["plan.txt", "a-b--c", "-", ".trash-", "é", String(repeating: "x", count: 200)] {
      let name = TrashName(
        try PathComponent(original), removed: 1_798_000_000_123, keptSeconds: 2_592_000, mark: 12_345_678)
      let component = try #require(name.encodedName)
      #expect(component.description == ".trash-1798000000123-2592000-12345678-\(original)")
      #expect(TrashName(component) == name && component.isInTrash && !name.isCondemned)
      #expect(name.removalTimeSeconds == 1_798_000_000)
      let condemned = try #require(name.condemned.encodedName.flatMap { TrashName($0) })
      #expect(condemned.isCondemned && condemned.original == name.original)
    }
  }

  @Test("Names in other formats are refused")
  func others() throws {
    #expect(try Self.name(".trash-1-2-10-x") != nil)
    for text in [
      "x", ".trash", ".trash-", ".trash-1-2-10", ".trash-1-2-10-", ".trash-1-2-a-x", ".trash-01-2-10-x",
      ".trash-1-+2-10-x", ".trash--1-2-10-x", ".trash-1-2-010-x", ".trash-1-2-10-..", ".trash-1-315360001-10-x",
      ".Trash-1-2-10-x", ".trash-99999999999999999999-2-10-x",
    ] {
      #expect(try Self.name(text) == nil, "\(text)")
    }
  }

  @Test("A long name is shortened to the maximum length")
  func long() throws {
    let original = try PathComponent(String(repeating: "x", count: 255))
    #expect(TrashName(original, removed: 1, keptSeconds: 2, mark: 3).encodedName == nil)
  }
}
