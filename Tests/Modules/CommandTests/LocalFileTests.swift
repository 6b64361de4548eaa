// SPDX-License-Identifier: Apache-2.0

import Trees
import BlocktreeClient
import Foundation
import Testing
import btrpc

@testable import ClientFixtures

@Suite("Downloaded local files")
struct LocalFileTests {
  private func mode(_ path: String) throws -> Int {
    try #require(FileManager.default.attributesOfItem(atPath: path)[.posixPermissions] as? Int)
  }

  @Test(
    "A downloaded file gets the original's mode without set-id bits", arguments: [nil, Timestamp(nanoseconds: 0)])
  func modes(modified: Timestamp?) async throws {
    try await withDirectory { directory in
      for mode: FileMode in [0o700, 0o4700, 0o2700, 0o1700, 0o7700] {
        let file = "\(directory)/file"
        try LocalFile.writeWhole([1], to: file, mode: mode, modified: modified)
        #expect(try self.mode(file) == 0o700)
        let made = "\(directory)/\(mode)"
        #expect(try LocalFile.makeDirectory(made))
        try LocalFile.setPermissionsAndTimes(
          made, CopiedAttributes(mode: mode, modified: modified ?? Timestamp(nanoseconds: 0)))
        #expect(try self.mode(made) == 0o700)
      }
    }
  }
}

@Suite("Uploaded local files")
struct LocalSourceTests {
  @Test("A local file is found by its name, which can have any bytes")
  func names() async throws {
    try await withDirectory { directory in
      let names: [[UInt8]] = [
        [0x63, 0xE9], Array("e\u{301}".utf8), Array("\u{E9}".utf8), Array("\u{301}".utf8), Array("a\u{EFE9}".utf8),
        [UInt8](repeating: 0xE9, count: 255),
      ]
      for name in names {
        let path = LocalPath.join(directory, LocalNameEncoding.stored(name))
        try LocalFile.writeWhole(name, to: path, mode: 0o644, modified: nil)
      }
      let found = try LocalFile.list(directory)
      #expect(Set(found.map { LocalNameEncoding.bytes($0) }) == Set(names))
      for name in found {
        let path = LocalPath.join(directory, name)
        #expect(try LocalFile.readWholeIfSmall(path, limit: 1000) == LocalNameEncoding.bytes(name))
        #expect(try LocalFile.describe(path).size == UInt64(LocalNameEncoding.bytes(name).count))
      }
    }
  }

  @Test(
    "The modification time is preserved for any year",
    arguments: [
      Timestamp(seconds: 0, fraction: 0), .init(seconds: -313_000_000, fraction: 7),
      .init(seconds: 13_569_465_600, fraction: 1),
    ])
  func times(time: Timestamp) async throws {
    try await withDirectory { directory in
      let path = directory + "/f"
      try LocalFile.writeWhole([1], to: path, mode: 0o644, modified: time)
      #expect(try LocalFile.describe(path).modified == time)
    }
  }
}
