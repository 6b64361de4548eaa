// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import FUSE
import Pacing
import Synchronization
import Testing
import Trust

@testable import Mount

@Suite("The top directory of a mount", .timeLimit(.minutes(5)))
struct TopDirectoryTests {
  /// Changes the top directory, which has the mode 0750 at first. Returns it, and the number of lines in the log.
  private func change(
    _ path: String, mode: UInt32? = nil, gid: UInt32? = nil
  ) async throws -> (info: FileInfo, lineCount: Int) {
    let (domain, work) = (MemoryDomain(), BackgroundWork())
    let top = try TreePath(parsing: path)
    // The first file here gets the id that / has in a real domain.
    if !top.isRoot { _ = try await domain.makeDirectory(TreePath(parsing: "/other"), mode: 0o755) }
    if !top.isRoot { _ = try await domain.makeDirectory(top, mode: 0o755) }
    try domain.edit(path) { $0.mode = 0o750 }
    let ownership = Ownership(caller: .principal(try TreePath(parsing: MemoryDomain.owner)), uid: 1_000, gid: 100)
    let options = MountedTreeOptions(root: top, folder: "/mnt", ownership: ownership)
    let lines = Mutex<[String]>([])
    let mount = MountedTree(
      domain, options, work, writePacer: .local(), tellKernel: { _ in },
      note: { line in lines.withLock { $0.append(line) } })
    var change = FUSEAttributeChange()
    change.mode = mode
    change.gid = gid
    try await MountUser(domain: domain, filesystem: mount).ask(.setattr(change))
    return (try domain.info(path), lines.withLock { $0.count })
  }

  @Test("In a mount of /, chmod succeeds without an effect", arguments: [0o700, 0o755, 0o777] as [UInt32])
  func domainRoot(mode: UInt32) async throws {
    let (info, lineCount) = try await self.change("/", mode: mode)
    #expect(info.mode == 0o750 && lineCount == 1)
  }

  @Test("chmod can only take permissions from group and others")
  func narrowing() async throws {
    let wider = try await self.change("/top", mode: 0o777)
    #expect(wider.info.mode == 0o750 && wider.lineCount == 1)
    let narrower = try await self.change("/top", mode: 0o700)
    #expect(narrower.info.mode == 0o700 && narrower.lineCount == 0)
  }

  @Test("chgrp succeeds without an effect", arguments: ["/", "/top"])
  func group(path: String) async throws {
    let (info, lineCount) = try await self.change(path, gid: 65_000)
    #expect(info.group == MemoryDomain.owner && lineCount == 1)
  }
}
