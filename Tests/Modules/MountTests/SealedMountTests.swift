// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Foundation
import Mount
import Testing
import Trust

@testable import FUSE

@Suite("A mount that reads with the user's own key")
struct SealedMountTests {
  @Test("Programs can read, enter and run everything regardless of modes")
  func access() async throws {
    let tree = MemoryDomain()
    _ = try await tree.makeDirectory(TreePath(parsing: "/d"), mode: 0o700)
    for (path, mode) in [("/f", 0o600), ("/x", 0o700)] as [(String, FileMode)] {
      _ = try await tree.makeFile(TreePath(parsing: path), mode: mode)
    }
    for isSealed in [true, false] {
      var options = MountedTreeOptions(
        root: .root, folder: Array("/mnt".utf8),
        ownership: Ownership(caller: .principal(try TreePath(parsing: "/people/bob")), uid: 1_000, gid: 100),
        isReadOnly: true)
      options.decryptsLocally = isSealed
      let filesystem = MountedTree(tree, options, BackgroundWork(), tellKernel: { _ in }, note: { _ in })
      func ask(_ operation: FUSEOperation, _ node: FUSENode = .root) async -> FUSEReply {
        await filesystem.reply(
          to: FUSERequest(unique: 2, node: node, uid: 1_000, gid: 100, callingThreadID: 1, operation: operation))
      }
      for (name, mask, permitted) in [
        ("d", R_OK | X_OK, true), ("f", R_OK, true), ("f", X_OK, false), ("x", X_OK, true),
      ] {
        guard case .entry(let entry) = await ask(.lookup(name: Array(name.utf8))) else {
          Issue.record("\(name) is not there")
          continue
        }
        let reply = await ask(.access(mask: UInt32(mask)), entry.node)
        #expect(reply == (isSealed && permitted ? .done : .failed(EACCES)), "\(name) \(mask) \(isSealed)")
        #expect(await ask(.access(mask: UInt32(W_OK)), entry.node) == .failed(EROFS))
      }
    }
  }
}
