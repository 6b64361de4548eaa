// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import FUSE
import Glibc
import Mount
import TestSupport
import Testing

@Suite("Files that programs make private")
struct ClosedFilesTests {
  private static let bob = AccessEntry(path: "/people/bob", isGroup: false, permission: 4)

  /// Runs a mount of a directory whose group contains all principals.
  private func run(
    keepsUsers: Bool = false, _ body: @Sendable @escaping (Mounted) async throws -> Void
  ) async throws {
    try await Mounted.run(keepsUsers: keepsUsers) { mount in
      try mount.tree.edit("/") { $0.group = "/" }
      try await body(mount)
    }
  }

  private func set(_ mount: Mounted, _ node: FUSENode, mode: UInt32? = nil, gid: UInt32? = nil) async -> FUSEReply {
    var change = FUSEAttributeChange()
    (change.mode, change.gid) = (mode, gid)
    return await mount.ask(.setattr(change), in: node)
  }

  @Test("A file created with a private mode is private in the domain, too", arguments: [false, true])
  func making(keepsUsers: Bool) async throws {
    try await self.run(keepsUsers: keepsUsers) { mount in
      let file = try await mount.create("created", O_WRONLY | O_EXCL, mode: 0o100640)
      #expect(try await mount.attributes(of: file.node).mode == 0o100640)
      _ = try await mount.create("open", O_WRONLY, mode: 0o100644)
      _ = try await mount.entry(.mknod(name: "node", mode: 0o100660, device: 0))
      let directory = try await mount.entry(.mkdir(name: "directory", mode: 0o040750))
      #expect(directory.attributes.mode == 0o040750)
      for name in ["created", "node", "directory"] {
        let info = try mount.tree.info("/\(name)")
        #expect(info.group == MemoryDomain.owner && info.mode != info.mode.withoutGroupOnlyPermissions, "\(name)")
      }
      #expect(try mount.tree.info("/open").group == "/")
      // Files in this directory are created in one step.
      let count = mount.tree.count("setAttributes")
      _ = try await mount.entry(.mknod(name: "inner", mode: 0o100640, device: 0), in: directory.node)
      #expect(mount.tree.count("setAttributes") == count)
      #expect(try mount.tree.info("/directory/inner").group == MemoryDomain.owner)
    }
  }

  @Test("A private file is never accessible, not even during its creation")
  func moments() async throws {
    try await self.run { mount in
      mount.tree.hold("setAttributes")
      async let made = mount.create("f", O_WRONLY | O_EXCL, mode: 0o100660)
      try await eventually { mount.tree.heldCount("setAttributes") == 1 }
      #expect(try mount.tree.info("/f").mode == 0o600)
      mount.tree.release("setAttributes")
      _ = try await made
      #expect(try mount.tree.info("/f").mode == 0o660)
    }
  }

  @Test("chmod makes a file private, too, also between writes")
  func modes() async throws {
    try await self.run { mount in
      let file = try await mount.create("f", O_WRONLY)
      try await mount.write(file, "text", at: 0)
      guard case .attributes = await self.set(mount, file.node, mode: 0o640) else { throw TestError("chmod") }
      var info = try mount.tree.info("/f")
      #expect(info.mode == 0o640 && info.group == MemoryDomain.owner && info.size == 4)
      // Files that were shared in the domain stay shared.
      try mount.tree.edit("/f") { ($0.mode, $0.group) = (0o664, "/") }
      _ = await self.set(mount, file.node, mode: 0o775)
      info = try mount.tree.info("/f")
      #expect(info.mode == 0o775 && info.group == "/")
    }
  }

  @Test("A file gets the group that a program copies")
  func groups() async throws {
    try await self.run { mount in
      let team = try await mount.create("team", O_WRONLY)
      try mount.tree.edit("/team") { ($0.mode, $0.group) = (0o640, "/team") }
      let number = try await mount.attributes(of: team.node).gid
      #expect(number != 100)
      let copy = try await mount.create("copy", O_WRONLY)
      guard case .attributes(let attributes, _) = await self.set(mount, copy.node, gid: number) else {
        throw TestError("chgrp")
      }
      #expect(attributes.gid == number)
      #expect(try mount.tree.info("/copy").group == "/team")
      _ = await self.set(mount, team.node, gid: 100)
      #expect(try mount.tree.info("/team").group == MemoryDomain.owner)
      #expect(await self.set(mount, copy.node, gid: 7) == .failed(EPERM))
    }
  }

  @Test("A saved file keeps group and access list if the program first renames the old one", arguments: 0..<4)
  func saving(way: Int) async throws {
    try await self.run { mount in
      let former = try await mount.create("f", O_WRONLY, mode: 0o100600)
      try mount.tree.edit("/f") { ($0.mode, $0.group, $0.access) = (0o640, "/team", [Self.bob]) }
      _ = try await mount.attributes(of: former.node)
      _ = try await mount.create("new", O_WRONLY, mode: 0o100640)
      if way % 2 == 0 {
        #expect(await mount.ask(.unlink(name: "f")) == .done)
      } else {
        #expect(await mount.ask(.rename(name: "f", directory: .root, newName: "f~", [])) == .done)
      }
      switch way {
      case 0: _ = try await mount.create("f", O_WRONLY | O_EXCL, mode: 0o100640)
      case 1: #expect(await mount.ask(.rename(name: "new", directory: .root, newName: "f", [])) == .done)
      case 2:
        let new = try await mount.entry(.lookup(name: "new"))
        _ = try await mount.entry(.link(existing: new.node, name: "f"))
      default: _ = try await mount.entry(.mknod(name: "f", mode: 0o100640, device: 0))
      }
      let info = try mount.tree.info("/f")
      #expect(info.mode == 0o640 && info.group == "/team" && info.access == [Self.bob])
      // Once only: later files of that name are new ones.
      #expect(await mount.ask(.mknod(name: "g", mode: 0o100640, device: 0)) != .failed(EEXIST))
      #expect(try mount.tree.info("/g").access == [])
    }
  }

  @Test("A file that cannot get the name of an old one keeps its own group and access list", arguments: [false, true])
  func failedSaving(links: Bool) async throws {
    try await self.run { mount in
      let former = try await mount.create("f", O_WRONLY, mode: 0o100600)
      try mount.tree.edit("/f") { ($0.mode, $0.group, $0.access) = (0o640, "/team", [Self.bob]) }
      _ = try await mount.attributes(of: former.node)
      let new = try await mount.create("new", O_WRONLY, mode: 0o100640)
      let own = try mount.tree.info("/new")
      #expect(await mount.ask(.unlink(name: "f")) == .done)
      mount.tree.fail(links ? "makeLink" : "rename", MemoryDomain.error(.failedPrecondition, .crossGeneration))
      let operation: FUSEOperation =
        links ? .link(existing: new.node, name: "f") : .rename(name: "new", directory: .root, newName: "f", [])
      #expect(await mount.ask(operation) == .failed(EXDEV))
      let left = try mount.tree.info("/new")
      #expect(left.mode == own.mode && left.group == own.group && left.access == own.access)
      // `mv` copies the file then.
      _ = try await mount.create("f", O_WRONLY | O_EXCL, mode: 0o100640)
      let copy = try mount.tree.info("/f")
      #expect(copy.group == "/team" && copy.access == [Self.bob])
    }
  }
}
