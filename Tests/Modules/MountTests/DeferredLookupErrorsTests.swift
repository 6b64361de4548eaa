// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import FUSE
import Foundation
import TestSupport
import Testing
import Trust

@testable import Mount

@Suite("Lookups that fail temporarily")
struct DeferredLookupErrorsTests {
  @Test(
    "The kernel keeps a known name, and the program gets the error with its next operation",
    arguments: [(.unavailable, .peerUnreachable, EIO), (.permissionDenied, .permissionDenied, EACCES)]
      as [(BlocktreeError.Code, BlocktreeError.Reason, Int32)])
  func knownName(code: BlocktreeError.Code, reason: BlocktreeError.Reason, number: Int32) async throws {
    try await Mounted.run { mount in
      let directory = try await mount.entry(.mkdir(name: "a", mode: 0o755))
      let inner = try await mount.entry(.mkdir(name: "b", mode: 0o700), in: directory.node)
      func fail() { mount.tree.fail("describe", MemoryDomain.error(code, reason)) }
      try await eventually {
        fail()
        let start = ContinuousClock.now
        let first = await mount.ask(.lookup(name: "a"), by: 5)
        let count = mount.tree.count("describe")
        let second = await mount.ask(.lookup(name: "b"), in: directory.node, by: 5)
        let opening = await mount.ask(.opendir(flags: 0), in: inner.node, by: 5)
        // On a busy machine, the error can expire between two requests.
        guard start.duration(to: .now) < DeferredLookupErrors.errorLifetime else { return false }
        guard case .lastKnownEntry(let entry) = first else { throw TestError("a") }
        #expect(entry.node == directory.node && entry.attributes.mode == directory.attributes.mode)
        guard case .lastKnownEntry(let next) = second else { throw TestError("b") }
        #expect(next.node == inner.node && next.attributes.mode == inner.attributes.mode)
        #expect(opening == .failed(number))
        // A lookup below a known directory does not ask for the directory again.
        #expect(mount.tree.count("describe") == count)
        return true
      }
      // The error is returned once, and only to the program of the failed lookup.
      _ = try await mount.attributes(of: inner.node)
      fail()
      _ = await mount.ask(.lookup(name: "a"), by: 5)
      guard case .attributes = await mount.ask(.getattr(nil), in: directory.node, by: 6) else {
        throw TestError("getattr")
      }
      // Lookups of unknown names fail directly. A hidden name is absent.
      fail()
      #expect(await mount.ask(.lookup(name: "c"), by: 5) == .failed(number == EACCES ? ENOENT : number))
    }
  }

  @Test("Timeouts are logged as errors, and a name that was removed is gone")
  func others() async throws {
    try await Mounted.run { mount in
      let file = try await mount.entry(.mknod(name: "f", mode: 0o640, device: 0))
      guard case .lastKnownEntry(let entry) = mount.filesystem.timeoutReply(to: mount.request(.lookup(name: "f")))
      else {
        throw TestError("late")
      }
      #expect(entry.node == file.node && entry.attributes.mode == file.attributes.mode)
      #expect(mount.filesystem.timeoutReply(to: mount.request(.lookup(name: "g"))) == .failed(EIO))
      #expect(mount.filesystem.timeoutReply(to: mount.request(.getattr(nil), in: file.node)) == .failed(EIO))
      #expect(mount.notes.last == "getattr /f: Input/output error (timed out waiting for the domain)")
      try await mount.tree.remove(TreePath(parsing: "/f"), .file)
      #expect(await mount.ask(.lookup(name: "f")) == .failed(ENOENT))
    }
  }

  @Test("The kernel keeps a name if the program that removes it is stopped")
  func interruptedRemoval() async throws {
    try await Mounted.run { mount in
      _ = try await mount.entry(.mkdir(name: "a", mode: 0o755))
      mount.tree.fail("remove", BlocktreeError(code: .cancelled, message: "for a test"))
      #expect(await mount.ask(.rmdir(name: "a")) == .failed(EIO))
    }
  }
}
