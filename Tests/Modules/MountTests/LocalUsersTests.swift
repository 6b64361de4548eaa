// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Foundation
import TestSupport
import Testing
import Trust

@testable import FUSE

/// Tests the attributes on which the kernel bases its permission checks. `Tests/System/MountJobs/local-users` tests the
/// rest.
@Suite("A mount with the machine's users")
struct LocalUsersTests {
  private static func run(_ body: @Sendable @escaping (Mounted) async throws -> Void) async throws {
    try await Mounted.run(keepsUsers: true) { mount in
      var mount = mount
      mount.user = (7, 8)
      try await body(mount)
    }
  }

  private static func change(
    mode: UInt32? = nil, uid: UInt32? = nil, gid: UInt32? = nil, clearsSetID: Bool = false
  ) -> FUSEOperation {
    var change = FUSEAttributeChange()
    (change.mode, change.uid, change.gid, change.clearsSetID) = (mode, uid, gid, clearsSetID)
    return .setattr(change)
  }

  @Test("New inodes of every kind keep their user and group")
  func making() async throws {
    try await Self.run { mount in
      let device: UInt32 = 0x0010_0703
      for (name, operation, mode, inDomain) in [
        ("d", .mkdir(name: "d", mode: S_IFDIR | 0o1050), S_IFDIR | 0o1050, 0o1750),
        ("f", .mknod(name: "f", mode: S_IFREG | 0o104, device: device), S_IFREG | 0o104, 0o704),
        ("p", .mknod(name: "p", mode: S_IFIFO | 0o620, device: 0), S_IFIFO | 0o620, 0o620),
        ("s", .mknod(name: "s", mode: S_IFSOCK, device: 0), S_IFSOCK, 0o600),
        ("c", .mknod(name: "c", mode: S_IFCHR | 0o666, device: device), S_IFCHR | 0o666, 0o666),
        ("b", .mknod(name: "b", mode: S_IFBLK | 0o660, device: device), S_IFBLK | 0o660, 0o660),
        ("l", .symlink(name: "l", target: "f"), S_IFLNK | 0o777, 0o777),
      ] as [(String, FUSEOperation, UInt32, FileMode)] {
        let made = try await mount.entry(operation)
        for attributes in [made.attributes, try await mount.entry(.lookup(name: Array(name.utf8))).attributes] {
          #expect(attributes.mode == mode && attributes.uid == 7 && attributes.gid == 8, "\(operation)")
          #expect(attributes.rdev == ([S_IFCHR, S_IFBLK].contains(mode & S_IFMT) ? device : 0), "\(operation)")
        }
        #expect(try mount.tree.info("/\(name)").mode == inDomain, "\(operation)")
      }
      // After creating a directory, the kernel first checks whether the program may enter it.
      #expect(try await mount.entry(.lookup(name: "d")).attributesValidFor > .zero)
      #expect(try await mount.entry(.lookup(name: "f")).attributesValidFor == .zero)
      let file = try await mount.create("o", O_RDWR | O_EXCL, mode: S_IFREG)
      #expect(try await mount.attributes(of: file.node).mode == S_IFREG)
      #expect(try mount.tree.info("/o").mode == 0o600)
    }
  }

  @Test("Files created elsewhere look the same in every mount")
  func elsewhere() async throws {
    try await Self.run { mount in
      _ = try await mount.tree.makeFile(TreePath(parsing: "/f"), mode: 0o640)
      let file = try await mount.entry(.lookup(name: "f"))
      #expect(file.attributes.mode == S_IFREG | 0o640 && file.attributes.uid == 1_000 && file.attributes.gid == 100)
      // Attributes that were not set stay the same.
      let given = try await mount.attributes(Self.change(uid: 9), of: file.node)
      #expect(given.mode == S_IFREG | 0o640 && given.uid == 9 && given.gid == 100)
      #expect(try mount.tree.info("/f").mode == 0o640)
    }
    // A normal mount ignores Unix attributes.
    try await Mounted.run { mount in
      let unix = UnixAttributes(uid: 7, gid: 8, mode: 0o4755, kind: .fifo)
      _ = try await mount.tree.makeFile(TreePath(parsing: "/f"), mode: 0o640, unix: unix)
      let file = try await mount.entry(.lookup(name: "f"))
      #expect(file.attributes.mode == S_IFREG | 0o640 && file.attributes.uid == 1_000)
      #expect(await mount.ask(Self.change(uid: 9), in: file.node) == .failed(EPERM))
    }
  }

  @Test("A change of owner is one step that clears set-id bits, and modes can be changed")
  func changing() async throws {
    try await Self.run { mount in
      let file = try await mount.entry(.mknod(name: "f", mode: S_IFREG | 0o755, device: 0))
      #expect(
        try await mount.attributes(Self.change(mode: 0o6011), of: file.node).mode == S_IFREG | 0o6011)
      #expect(try mount.tree.info("/f").mode == 0o611)
      let count = mount.tree.count("setAttributes")
      let given = try await mount.attributes(Self.change(uid: 9, gid: 10, clearsSetID: true), of: file.node)
      #expect(given.mode == S_IFREG | 0o011)
      #expect([given.uid, given.gid] == [9, 10])
      #expect(mount.tree.count("setAttributes") == count + 1)
      // A change to the same owner still counts as a change of the file.
      let version = try mount.tree.info("/f").version
      let same = try await mount.attributes(Self.change(), of: file.node)
      #expect(same.uid == 9)
      #expect(try mount.tree.info("/f").version > version)
    }
  }

  @Test("The mounted directory shows permissions on this machine, not those of the domain")
  func root() async throws {
    try await Self.run { mount in
      try mount.tree.edit("/") { $0.mode = 0o700 }
      #expect(try await mount.attributes(of: .root).mode == S_IFDIR | 0o700)
      #expect(try await mount.attributes(Self.change(mode: 0o755), of: .root).mode == S_IFDIR | 0o755)
      #expect(try mount.tree.info("/").mode == 0o700)
    }
  }

  @Test("A write by another user clears the set-id bits")
  func setID() async throws {
    try await Self.run { mount in
      let node = try await mount.entry(.mknod(name: "f", mode: S_IFREG | 0o777, device: 0)).node
      let set = Self.change(mode: 0o6777)
      _ = try await mount.attributes(set, of: node)
      let file = try await mount.open(node, O_WRONLY)
      let write = FUSEWrite(handle: file.handle, offset: 0, bytes: [1], flags: O_WRONLY, clearsSetID: true)
      #expect(await mount.ask(.write(write), in: node) == .written(1))
      #expect(try await mount.attributes(of: node).mode == S_IFREG | 0o777)
      _ = try await mount.attributes(set, of: node)
      guard case .opened = await mount.ask(.open(flags: O_WRONLY | O_TRUNC, clearsSetID: true), in: node) else {
        throw TestError("open")
      }
      #expect(try await mount.attributes(of: node).mode == S_IFREG | 0o777)
    }
  }

  @Test("A FIFO is not listed as a regular file", arguments: [0, 60])
  func listing(cacheSeconds: Int) async throws {
    try await Mounted.run(keepsUsers: true, cacheTime: .seconds(cacheSeconds)) { mount in
      _ = try await mount.entry(.mknod(name: "p", mode: S_IFIFO | 0o600, device: 0))
      _ = try await mount.entry(.mkdir(name: "d", mode: 0o755))
      guard case .opened(let directory) = await mount.ask(.opendir(flags: 0)) else { throw TestError("opendir") }
      let form = FUSEDirectoryListing.Options(byteCountMax: 65_536, hasEntries: false)
      guard case .directory(let listing) = await mount.ask(.readdir(directory.handle, offset: 0, form)) else {
        throw TestError("readdir")
      }
      // The field `type` of `struct fuse_dirent`, for short names. Zero makes programs ask for the type.
      let types = stride(from: 0, to: listing.bytes.count, by: 32).map { listing.bytes[$0 + 20] }
      #expect(types == [4, 4, cacheSeconds == 0 ? 0 : 1, 4])
    }
  }
}
