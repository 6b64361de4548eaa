// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import DaemonClusters
import Foundation
import TestSupport
import Testing

@Suite("Moving files between clusters", .needsMake, .timeLimit(.minutes(15)))
struct MoveTests {
  @Test("a moved tree keeps the modes, groups, access lists, owners and extended attributes of all of its files")
  func access() async throws {
    try await DaemonCluster.with(1) { cluster in
      let shared = AccessEntry(path: "/people/bob", isGroup: false, permission: 4)
      let closed = AttributeChanges(mode: 0o640, group: "/team", access: [shared])
      try await cluster.withClient { client in
        for directory in ["/site", "/d", "/d/below"] { try await client.makeDirectory(directory) }
        for (path, size) in [("/file", 3), ("/d/file", 3), ("/d/below/large", 2_000_000), ("/replaced", 3)] {
          try await client.write([UInt8](repeating: 1, count: size), to: path)
          try await client.setAttributes(path, closed)
        }
        try await client.setAttributes("/d", AttributeChanges(mode: 0o750, group: "/team"))
        try await client.setAttributes("/d/below", AttributeChanges(mode: 0o700, access: [shared]))
        for path in ["/d", "/d/file", "/d/below/large"] {
          try await client.changeExtendedAttribute("user.note", of: path, .set(Array(path.utf8)))
        }
      }
      try await cluster.add(1, to: "/site")
      try await cluster.withClient { client in
        var former: [String: FileInfo] = [:]
        let paths = ["/file", "/d", "/d/file", "/d/below", "/d/below/large", "/replaced"]
        for path in paths { former[path] = try await client.stat(path) }
        try await client.write([2], to: "/site/replaced")
        try await cluster.btrpc("mv", "/file", "/d", "/replaced", "/site")
        for path in paths {
          let (old, new) = (try #require(former[path]), try await client.stat("/site" + path))
          #expect(new.id.generation == 2 && new.modified == old.modified, "\(path)")
          #expect(
            [new.mode.description, new.group, new.owner] == [old.mode.description, old.group, old.owner], "\(path)")
          #expect(new.access == old.access, "\(path)")
        }
        for path in ["/d", "/d/file", "/d/below/large"] {
          #expect(try await client.extendedAttributes("/site" + path) == ["user.note": Array(path.utf8)])
        }
      }
    }
  }

  @Test("each file of a tree is in at least one place after a failure while copying, or while removing the originals")
  func failures() async throws {
    try await DaemonCluster.with(1) { cluster in
      let scratch = try Scratch()
      let profile = "\(scratch.path)/ann"
      // Modes do not restrict the domain's owner, so another user moves the tree.
      try await cluster.btrpc("user", "add", "/ann", "--create-profile", profile)
      try await cluster.btrpc("mkdir", "/site", "/home")
      try await cluster.btrpc("chmod", "777", "/site", "/home")
      let names = ["a", "below/b", "below/c", "z"]
      try await withClient(Profile(contentsOf: profile)) { client in
        for directory in ["/home/d", "/home/d/below"] { try await client.makeDirectory(directory) }
        for name in names { try await client.write(Array(name.utf8), to: "/home/d/\(name)") }
      }
      try await cluster.add(1, to: "/site")
      try await cluster.withClient { client in
        func expectRefusedMove(to target: String) async throws {
          let end = try await Program.run("btrpc", ["--profile", profile, "--timeout", "300", "mv", "/home/d", target])
          #expect(end.status == 1 && end.errors.contains("permission"), "\(end)")
        }
        func expectAllFiles(in directory: String) async throws {
          for name in names { #expect(try await client.readAll("\(directory)/\(name)").bytes == Array(name.utf8)) }
        }

        // The user cannot read one file. No partial copy blocks the next attempt.
        try await client.setAttributes("/home/d/below/c", AttributeChanges(mode: 0o200))
        try await expectRefusedMove(to: "/site/partial")
        try await expectAllFiles(in: "/home/d")
        #expect(try await !client.exists("/site/partial"))

        // The user can copy all files, but cannot remove those in one directory.
        try await client.setAttributes("/home/d/below/c", AttributeChanges(mode: 0o644))
        try await client.setAttributes("/home/d/below", AttributeChanges(mode: 0o555))
        try await expectRefusedMove(to: "/site/complete")
        try await expectAllFiles(in: "/site/complete")
        #expect(try await client.exists("/home/d/below/b"))
      }
    }
  }

  @Test("a pipe or device of a machine is still one after the move")
  func specialFiles() async throws {
    try await DaemonCluster.with(1) { cluster in
      let device = UnixAttributes(uid: 0, gid: 6, mode: 0o660, kind: .blockDevice, device: 0x801)
      try await cluster.withClient { client in
        for directory in ["/site", "/d"] { try await client.makeDirectory(directory) }
        try await client.makeFile("/d/disk", mode: 0o600, unix: device)
      }
      try await cluster.add(1, to: "/site")
      try await cluster.withClient { client in
        try await cluster.btrpc("mv", "/d", "/site")
        #expect(try await client.stat("/site/d/disk").unix == device)
      }
    }
  }

  @Test("a sparse file is still sparse after the move, and replaces no other file unless it may")
  func holes() async throws {
    try await DaemonCluster.with(1) { cluster in
      let size: UInt64 = 64 << 20
      try await cluster.withClient { client in
        try await client.makeDirectory("/site")
        try await client.write([1], to: "/image")
        try await client.truncate("/image", to: size)
        try await client.write([2], to: "/image", .at(offset: size / 2))
      }
      try await cluster.add(1, to: "/site")
      try await cluster.withClient { client in
        let holeByteCount = try await client.stat("/image").holeByteCount
        try #require(holeByteCount > size / 2)
        try await cluster.btrpc("mv", "/image", "/site")
        let moved = try await client.stat("/site/image")
        #expect(moved.size == size && moved.holeByteCount == holeByteCount)
        let bytes = try await client.readBytes("/site/image", at: size / 2 - 1, count: 3).bytes
        #expect(bytes == [0, 2, 0])
        #expect(try await client.readBytes("/site/image", count: 2).bytes == [1, 0])

        try await client.write([3], to: "/other")
        try await client.truncate("/other", to: size)
        await #expect(throws: (any Error).self) {
          try await cluster.btrpc("mv", "--no-clobber", "/other", "/site/image")
        }
        #expect(try await client.exists("/other"))
        #expect(try await client.stat("/site/image").id == moved.id)
        try await cluster.btrpc("mv", "/other", "/site/image")
        #expect(try await client.readBytes("/site/image", count: 2).bytes == [3, 0])
        let names = try await client.listPage("/site").entries.map(\.name)
        #expect(!names.contains { $0.hasPrefix(".btrpc-") }, "\(names)")
      }
    }
  }

  @Test("a tree can be moved although one of its files has several names")
  func hardLinks() async throws {
    try await DaemonCluster.with(1) { cluster in
      try await cluster.withClient { client in
        for directory in ["/site", "/d", "/d/below"] { try await client.makeDirectory(directory) }
        try await client.write([1], to: "/d/file")
        for link in ["/d/second", "/d/below/third"] { try await client.makeLink(link, to: "/d/file") }
      }
      try await cluster.add(1, to: "/site")
      try await cluster.withClient { client in
        try await cluster.btrpc("mv", "/d", "/site")
        for path in ["/site/d/file", "/site/d/second", "/site/d/below/third"] {
          #expect(try await client.readAll(path).bytes == [1], "\(path)")
        }
        #expect(try await !client.exists("/d"))
      }
    }
  }

  @Test("an error names the source if it cannot be read, and the destination if it cannot be written")
  func errorPaths() async throws {
    try await DaemonCluster.with(1) { cluster in
      try await cluster.withClient { _ = try await $0.makeDirectory("/site") }
      let profile = cluster.profileDirectory + "-ann"
      try await cluster.btrpc("user", "add", "/ann", "--create-profile", profile)
      try await cluster.add(1, to: "/site")
      try await cluster.withClient { client in
        for directory in ["/d", "/site/open", "/site/closed"] { try await client.makeDirectory(directory) }
        for directory in ["/d", "/site/open"] {
          try await client.setAttributes(directory, AttributeChanges(mode: 0o777))
        }
        for path in ["/d/small", "/d/sparse"] { try await client.write([1], to: path, mode: 0o600) }
        try await client.truncate("/d/sparse", to: 64 << 20)
        try await client.write([UInt8](repeating: 1, count: 2_000_000), to: "/d/large", mode: 0o600)
        for path in ["/d/readable", "/site/closed/readable"] { try await client.write([1], to: path) }
      }
      for (source, directory, named) in [
        ("/d/small", "/site/open", "/d/small"), ("/d/large", "/site/open", "/d/large"),
        ("/d/sparse", "/site/open", "/d/sparse"), ("/d/readable", "/site/closed", "/site/closed/readable"),
      ] {
        let end = try await Program.run("btrpc", ["mv", "--accept-readers", source, directory, "--profile", profile])
        #expect(end.status != 0 && end.errors.contains("btrpc: \(named): permission denied"), "\(end)")
      }
    }
  }

  @Test("a directory cannot be moved into itself, not even through links, and nothing is copied")
  func intoItself() async throws {
    try await DaemonCluster.with(1) { cluster in
      try await cluster.withClient { client in
        try await client.makeDirectory("/d")
        try await client.makeDirectory("/d/site")
        try await client.write([1], to: "/d/file")
      }
      try await cluster.add(1, to: "/d/site")
      try await cluster.withClient { client in
        try await client.makeDirectory("/d/site/deep")
        try await client.makeSymbolicLink("/link", to: "/d/site/deep")
        try await client.makeSymbolicLink("/relative", to: "d/../link/.")
        for target in ["/link", "/relative", "/link/new", "/d/site/deep/new"] {
          let error = await #expect(throws: (any Error).self) { try await cluster.btrpc("mv", "/d", target) }
          #expect(error.map { "\($0)" }?.contains("into itself") == true, "\(target): \(String(describing: error))")
          #expect(try await client.listPage("/d/site/deep").entries.isEmpty, "\(target)")
        }
        #expect(try await client.readAll("/d/file").bytes == [1])
        // Another directory can be moved there.
        try await client.makeDirectory("/e")
        try await client.write([2], to: "/e/file")
        try await cluster.btrpc("mv", "/e", "/link")
        #expect(try await client.readAll("/d/site/deep/e/file").bytes == [2])
        #expect(try await !client.exists("/e"))
      }
    }
  }
}
