// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import FUSE
import Testing
import Trust

@testable import Mount

@Suite("The set-id bits of a program, where they take effect")
struct ForeignProgramTests {
  /// The mode that users of the machine see of a program whose mode is 06775.
  private static func mode(
    ofProgramOf owner: String, type: FileType = .file, obeysSetID: Bool = true
  ) async throws -> UInt32 {
    let tree = MemoryDomain()
    let ownership = Ownership(caller: .principal(try TreePath(parsing: MemoryDomain.owner)), uid: 0, gid: 0)
    var options = MountedTreeOptions(root: .root, folder: Array("/mnt".utf8), ownership: ownership)
    (options.storesLocalOwners, options.obeysSetID) = (true, obeysSetID)
    let mount = MountedTree(tree, options, BackgroundWork(), tellKernel: { _ in }, note: { _ in })
    var info = try tree.info("/")
    (info.type, info.owner, info.mode) = (type, owner, 0o775)
    info.unix = UnixAttributes(uid: 0, gid: 0, mode: 0o6775)
    let mode = mount.attributesForReply(info).mode & 0o7777
    await mount.close()
    return mode
  }

  @Test("count only if the principal owns the file, because others cannot clear them by writing")
  func owners() async throws {
    #expect(try await Self.mode(ofProgramOf: MemoryDomain.owner) == 0o6775)
    #expect(try await Self.mode(ofProgramOf: "/people/bob") == 0o775)
  }

  @Test("are shown as they are where they have no effect, and on directories")
  func others() async throws {
    #expect(try await Self.mode(ofProgramOf: "/people/bob", obeysSetID: false) == 0o6775)
    #expect(try await Self.mode(ofProgramOf: "/people/bob", type: .directory) == 0o6775)
  }
}
