// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Foundation
import Mount
import TestSupport
import Testing
import Trust

@testable import FUSE

@Suite("Attributes set on a file that is being written")
struct GatheredAttributesTests {
  private static let old = FUSETime(seconds: 1_000, nanoseconds: 7)

  private static func change(_ body: (inout FUSEAttributeChange) -> Void) -> FUSEOperation {
    var change = FUSEAttributeChange()
    body(&change)
    return .setattr(change)
  }

  private static func flush(_ file: Mounted.File, _ mount: Mounted) async -> FUSEReply {
    await mount.ask(.flush(file.handle, .init(rawValue: 1)), in: file.node)
  }

  @Test("Attributes are stored together with gathered data, in one step")
  func together() async throws {
    // The sequence of `tar`.
    try await Mounted.run(cacheTime: .seconds(5), keepsFiles: false) { mount in
      let file = try await mount.create("f", O_WRONLY | O_EXCL, mode: 0o100600)
      try await mount.write(file, "text", at: 0)
      let times = await mount.ask(Self.change { $0.modified = .at(Self.old) }, in: file.node)
      guard case .attributes(let answered, let validity) = times else { throw TestError("\(times)") }
      #expect(answered.size == 4 && answered.modified == Self.old && answered.mode == 0o100600)
      // The service may store other values, so the kernel must ask again.
      #expect(validity == .zero)
      let owners = Self.change { ($0.uid, $0.gid, $0.clearsSetID) = (1_000, 100, true) }
      #expect(try await mount.attributes(owners, of: file.node).modified == Self.old)
      #expect(try await mount.attributes(Self.change { $0.mode = 0o4755 }, of: file.node).mode == 0o104755)
      #expect(mount.tree.calls == ["open"])

      #expect(await Self.flush(file, mount) == .done)
      #expect(mount.tree.calls == ["open", "file.write"])
      let info = try mount.tree.info("/f")
      #expect(info.mode == 0o4755 && info.modified == Timestamp(seconds: 1_000, fraction: 7))
      #expect(try mount.tree.content("/f") == Array("text".utf8))
    }
  }

  @Test("A mode is kept even if the data that was written before it cannot be stored")
  func modeOfLostData() async throws {
    try await Mounted.run(keepsFiles: false) { mount in
      let file = try await mount.create("f", O_WRONLY)
      mount.tree.fail("file.write", MemoryDomain.error(.resourceExhausted, .noSpace))
      try await mount.write(file, "text", at: 0)
      _ = try await mount.attributes(Self.change { $0.mode = 0o600 }, of: file.node)
      #expect(await Self.flush(file, mount) == .failed(ENOSPC))
      #expect(try mount.tree.info("/f").mode == 0o600)
    }
  }

  @Test("The new attributes are visible when a program describes or opens the file")
  func looking() async throws {
    try await Mounted.run(keepsFiles: false) { mount in
      let file = try await mount.create("f", O_RDWR)
      try await mount.write(file, "text", at: 0)
      _ = try await mount.attributes(Self.change { $0.modified = .at(Self.old) }, of: file.node)
      #expect(try await mount.attributes(of: file.node).modified == Self.old)
      #expect(mount.tree.count("file.write") == 1 && mount.tree.count("file.setAttributes") == 0)
      try await mount.write(file, "more", at: 4)
      _ = try await mount.attributes(Self.change { $0.mode = 0 }, of: file.node)
      #expect(await mount.ask(.open(flags: O_RDWR, clearsSetID: false), in: file.node) == .failed(EACCES))
      #expect(try await mount.read(file) == Array("textmore".utf8))
    }
  }

  @Test("The next write updates the time and clears set-id bits")
  func order() async throws {
    try await Mounted.run(keepsFiles: false) { mount in
      let file = try await mount.create("f", O_WRONLY)
      try await mount.write(file, "one", at: 0)
      let change = Self.change {
        ($0.mode, $0.accessed, $0.modified) = (0o4711, .at(Self.old), .at(Self.old))
      }
      _ = try await mount.attributes(change, of: file.node)
      let write = FUSEWrite(handle: file.handle, offset: 3, bytes: "two", flags: O_WRONLY, clearsSetID: true)
      #expect(await mount.ask(.write(write), in: file.node) == .written(3))
      #expect(await Self.flush(file, mount) == .done)
      let info = try mount.tree.info("/f")
      #expect(info.mode == 0o711 && info.accessed == Timestamp(seconds: 1_000, fraction: 7))
      #expect(info.modified.seconds > 1_000)
      #expect(mount.tree.calls == ["open", "file.write"])
    }
  }

  @Test("Setting attributes waits for a pending write, which determines the file's size")
  func stepUnderWay() async throws {
    try await Mounted.run(keepsFiles: false) { mount in
      let file = try await mount.create("f", O_WRONLY)
      mount.tree.hold("file.write")
      try await mount.write(file, Array(repeating: 1, count: 200_000), at: 0)
      // A write at a distant offset does not wait in one batch with a large one.
      try await mount.write(file, "two", at: 300_000)
      try await eventually { mount.tree.heldCount("file.write") == 1 }
      async let changed = mount.attributes(Self.change { $0.mode = 0o600 }, of: file.node)
      mount.tree.release("file.write")
      let attributes = try await changed
      #expect(attributes.size == 300_003 && attributes.mode == 0o100600)
      #expect(await Self.flush(file, mount) == .done)
      #expect(mount.tree.calls == ["open", "file.write", "file.write"])
      #expect(try mount.tree.info("/f").mode == 0o600)
    }
  }

  @Test("Attributes are set after scattered writes, in a step of their own")
  func scattered() async throws {
    try await Mounted.run(keepsFiles: false) { mount in
      let file = try await mount.create("f", O_WRONLY)
      try await mount.write(file, "two", at: 1_000)
      try await mount.write(file, "one", at: 0)
      let attributes = try await mount.attributes(Self.change { $0.mode = 0o600 }, of: file.node)
      #expect(attributes.size == 1_003 && attributes.mode == 0o100600)
      #expect(await Self.flush(file, mount) == .done)
      #expect(try mount.tree.info("/f").mode == 0o600)
    }
  }

  @Test("Attributes of another owner's file are refused at once, and its data is stored")
  func othersFile() async throws {
    try await Mounted.run(keepsFiles: false) { mount in
      _ = try await mount.tree.makeFile(TreePath(parsing: "/f"), mode: 0o666)
      try mount.tree.edit("/f") { $0.owner = "/people/bob" }
      let file = try await mount.open(try await mount.entry(.lookup(name: "f")).node, O_WRONLY)
      try await mount.write(file, "text", at: 0)
      mount.tree.fail("setAttributes", MemoryDomain.error(.permissionDenied, .permissionDenied))
      #expect(await mount.ask(Self.change { $0.mode = 0o600 }, in: file.node) == .failed(EPERM))
      #expect(try mount.tree.content("/f") == Array("text".utf8))
    }
  }

  @Test("If the file's owner changed, closing reports the refused attributes and stores the data once")
  func givenAway() async throws {
    try await Mounted.run(keepsFiles: false) { mount in
      let file = try await mount.create("f", O_WRONLY | O_APPEND)
      try await mount.write(file, "text", at: 0)
      let change = Self.change { ($0.mode, $0.modified) = (0o600, .at(Self.old)) }
      _ = try await mount.attributes(change, of: file.node)
      try mount.tree.edit("/f") { $0.owner = "/people/bob" }
      #expect(await Self.flush(file, mount) == .failed(EPERM))
      #expect(try mount.tree.content("/f") == Array("text".utf8))
      let info = try mount.tree.info("/f")
      #expect(info.mode == 0o644 && info.modified.seconds == 1_000)
    }
  }

  @Test("Other programs that have the file open can still use it")
  func otherOpenings() async throws {
    try await Mounted.run(keepsFiles: false) { mount in
      let file = try await mount.create("f", O_WRONLY)
      try await mount.write(file, "one", at: 0)
      #expect(await Self.flush(file, mount) == .done)
      // The domain has not received the attributes yet.
      let reader = try await mount.open(try await mount.entry(.lookup(name: "f")).node, O_RDONLY)
      #expect(mount.tree.openCount == 1)
      try await mount.write(file, "two", at: 3)
      _ = try await mount.attributes(Self.change { $0.mode = 0 }, of: file.node)
      #expect(await Self.flush(file, mount) == .done)
      #expect(try await mount.read(reader) == Array("onetwo".utf8))
    }
  }
}
