// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import FUSE
import Glibc
import Mount
import Testing

@Suite("A mount whose domain uses ids and versions again")
struct RestoredDomainTests {
  private func file(in mount: Mounted) async throws -> Mounted.File {
    let file = try await mount.create("f", O_RDWR)
    try await mount.write(file, "text", at: 0)
    #expect(await mount.ask(.fsync(file.handle, dataOnly: false), in: file.node) == .done)
    return file
  }

  @Test("The kernel drops the pages of another version with the same number")
  func pages() async throws {
    try await Mounted.run(keepsFiles: false) { mount in
      let node = try await self.file(in: mount).node
      _ = try await mount.read(mount.open(node, O_RDONLY))
      #expect(try await mount.open(node, O_RDONLY).options == .keepsCache)
      try mount.tree.edit("/f") { $0.changed = .now }
      #expect(try await mount.open(node, O_RDONLY).options == [])
    }
  }

  @Test("An open file does not continue in an earlier version, or in another file", arguments: [false, true])
  func openFile(isAnother: Bool) async throws {
    try await Mounted.run { mount in
      let file = try await self.file(in: mount)
      try mount.tree.edit("/f") { if isAnother { $0.created = .now } else { $0.version -= 1 } }
      mount.tree.loseOpenFiles()
      try await mount.write(file, "more", at: 4)
      #expect(await mount.ask(.fsync(file.handle, dataOnly: false), in: file.node) == .failed(EIO))
      let node = try await mount.entry(.lookup(name: "f")).node
      #expect(try await mount.read(mount.open(node, O_RDONLY)) == "text" && node != file.node)
    }
  }

  @Test("Another link with the same id gets its own node and target")
  func link() async throws {
    try await Mounted.run { mount in
      let former = try await mount.entry(.symlink(name: "l", target: "a")).node
      try mount.tree.edit("/l") { $0.created = .now }
      #expect(try await mount.entry(.lookup(name: "l")).node != former)
      #expect(mount.tree.count("readSymbolicLink") == 1)
    }
  }
}
