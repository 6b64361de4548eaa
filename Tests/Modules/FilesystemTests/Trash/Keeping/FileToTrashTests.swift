// SPDX-License-Identifier: Apache-2.0

import Inodes
import Sectors
import TestClusters
import TestDomains
import TestSupport
import Testing
import Trust

@testable import Filesystem

@Suite("Paths whose file is replaced all the time")
struct FileToTrashTests {
  /// Replaces a file in several ways while `body` runs repeatedly.
  private func replacing(
    rounds: Int, _ body: @escaping @Sendable (Filesystem, Int) async throws -> Void
  ) async throws {
    try await InProcessDomain.withFilesystem { (_: InProcessDomain, filesystem: Filesystem) async throws in
      try await filesystem.put("/f", [0])
      try await withThrowingTaskGroup(of: Void.self) { tasks in
        for writer in 0..<3 {
          tasks.addTask {
            for round in 0..<rounds {
              if writer == 0, round % 4 == 0 {
                try await filesystem.put("/g", [UInt8(truncatingIfNeeded: round)])
                try await filesystem.move("/g", to: "/f")
              } else {
                try await filesystem.put("/f", [UInt8(truncatingIfNeeded: round)])
              }
            }
          }
        }
        tasks.addTask { for round in 0..<rounds { try await body(filesystem, round) } }
        try await tasks.waitForAll()
      }
      #expect(try await filesystem.get("/f").isEmpty == false)
      // Only one of all those files remains.
      #expect(filesystem.group.status().inodes == 5)
    }
  }

  @Test("Concurrent readers and replacers always find a file")
  func reading() async throws {
    try await self.replacing(rounds: usually(60, soak: 300)) { filesystem, _ in
      for _ in 0..<5 {
        let data = try await filesystem.get("/f")
        #expect(data.count == 1)
        _ = try await filesystem.stat(path("/f"), follow: true, for: InProcessDomain.owner)
        _ = try await filesystem.list(path("/"), after: [], count: 10, withInfo: true, for: InProcessDomain.owner)
      }
    }
  }

  @Test("Writing in place, setting attributes and linking always find a file")
  func changing() async throws {
    try await self.replacing(rounds: usually(40, soak: 150)) { filesystem, round in
      _ = try await filesystem.write([1], to: path("/f"), at: 0, filesystem.asOwner)
      _ = try await filesystem.truncate(path("/f"), to: 1, filesystem.asOwner)
      var change = AttributeChange()
      change.modified = FileTime(nanoseconds: Int64(round))
      _ = try await filesystem.setAttributes(path("/f"), follow: true, change, filesystem.asOwner)
      _ = try await filesystem.makeLink(path("/f"), as: path("/link"), filesystem.asOwner)
      try await filesystem.remove("/link")
    }
  }

  @Test("A path always leads through a directory that is replaced")
  func directories() async throws {
    try await InProcessDomain.withFilesystem { (_: InProcessDomain, filesystem: Filesystem) async throws in
      try await filesystem.makeDirectory("/d")
      _ = try await filesystem.makeSymbolicLink(path("/s"), target: Array("d".utf8), filesystem.asOwner)
      try await withThrowingTaskGroup(of: Void.self) { tasks in
        tasks.addTask {
          for _ in 0..<100 {
            try await filesystem.makeDirectory("/new")
            // The directory cannot be replaced while it contains the other caller's file.
            while (try? await filesystem.move("/new", to: "/d")) == nil { await Task.yield() }
          }
        }
        tasks.addTask {
          for round in 0..<200 {
            let name = round % 2 == 0 ? "/d/f" : "/s/f"
            try await filesystem.put(name, [1])
            #expect(try await filesystem.get(name) == [1])
            try await filesystem.remove(name)
            _ = try await filesystem.stat(path("/s"), follow: true, for: InProcessDomain.owner)
            #expect(try await filesystem.names("/s") == [])
          }
        }
        try await tasks.waitForAll()
      }
    }
  }

  @Test("Concurrent replacements in one commit each return their own file")
  func together() async throws {
    try await InProcessDomain.withFilesystem { (_: InProcessDomain, filesystem: Filesystem) async throws in
      let files = try await withThrowingTaskGroup(of: FileID.self) { tasks in
        for number in 0..<60 { tasks.addTask { try await filesystem.put("/f", [UInt8(number)]).fileID } }
        return try await tasks.reduce(into: Set<FileID>()) { $0.insert($1) }
      }
      #expect(files.count == 60)
    }
  }
}

@Suite("Directories above a credential")
struct CredentialPathTests {
  @Test("A new credential is added at its own path, even if directories are renamed meanwhile")
  func renaming() async throws {
    try await InProcessDomain.withFilesystem { (domain: InProcessDomain, filesystem: Filesystem) async throws in
      var added = 0
      for round in 0..<30 {
        try await filesystem.makeDirectory("/site\(round)")
        try await filesystem.makeDirectory("/site\(round)/people")
        let ann = try domain.principal(.user, "/site\(round)/people/ann")
        async let renamed: Bool = (try? await filesystem.move("/site\(round)", to: "/moved\(round)")) != nil
        async let isAdded: Bool = (try? await filesystem.add(ann)) != nil
        let (wasRenamed, wasAdded) = await (renamed, isAdded)
        #expect(wasRenamed != wasAdded)
        if wasAdded {
          added += 1
          let info = try await filesystem.stat(
            path("/site\(round)/people/ann"), follow: false, for: InProcessDomain.owner)
          #expect(info.type == .credential)
        }
      }
      #expect(filesystem.group.credentials.all.count == 2 + added)
    }
  }
}
