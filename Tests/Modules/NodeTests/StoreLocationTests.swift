// SPDX-License-Identifier: Apache-2.0

import Foundation
import SectorStore
import TestSupport
import Testing

@testable import Node

@Suite("A store on a disk of its own")
struct StoreLocationTests {
  private static let parts = ["data/sectors-000000", "index.sqlite", "store"]

  private func makeStore(_ text: String, at path: String) throws {
    try FileManager.default.createDirectory(atPath: path + "/data", withIntermediateDirectories: true)
    for part in Self.parts { try Data(text.utf8).write(to: URL(filePath: "\(path)/\(part)")) }
  }

  private func contents(_ path: String) -> Set<String?> {
    Set(Self.parts.map { try? String(contentsOfFile: "\(path)/\($0)", encoding: .utf8) })
  }

  @Test("The next start completes a move that ended at any step", arguments: ["replace", "set aside", "delete"])
  func interrupted(_ operation: String) throws {
    for steps in 0..<30 {
      let scratch = try Scratch()
      let (disk, path) = (scratch.path + "/disk", scratch.path + "/generation-1")
      try self.makeStore("old", at: disk)
      try self.makeStore("foreign", at: disk + "/lost+found")
      try FileManager.default.createSymbolicLink(atPath: path, withDestinationPath: disk)
      let failing = StoreLocation(path, files: FailingFiles(steps: steps))
      if operation == "replace" { try self.makeStore("new", at: failing.incomingStorePath) }
      let isComplete =
        switch operation {
        case "replace": (try? failing.installIncomingStore()) != nil
        case "set aside": (try? failing.setStoreAside("damaged")) != nil
        default: (try? failing.deleteStore()) != nil
        }
      #expect(!failing.hasStore || self.contents(disk).count == 1, "a partial store after \(steps) steps")

      let location = StoreLocation(path, files: HostFiles())
      try location.installIncomingStore()
      let expected = operation == "replace" ? "new" : operation == "delete" && steps == 0 ? "old" : nil
      #expect(self.contents(disk) == [expected] && self.contents(disk + "/lost+found") == ["foreign"])
      let aside = location.setAsideStoreNames.map { self.contents("\(scratch.path)/\($0)") }
      #expect(aside == (operation == "set aside" ? [["old"]] : []))
      #expect(try FileManager.default.destinationOfSymbolicLink(atPath: path) == disk)
      if isComplete { return }
    }
    Issue.record("the move never succeeds")
  }

  @Test("A link to a missing disk does not count as a lost store")
  func unplugged() throws {
    let scratch = try Scratch()
    let path = scratch.path + "/generation-1"
    try FileManager.default.createSymbolicLink(atPath: path, withDestinationPath: scratch.path + "/disk")
    #expect(throws: NodeError.self) { try StoreLocation(path, files: HostFiles()).installIncomingStore() }
  }
}
