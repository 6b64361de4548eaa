// SPDX-License-Identifier: Apache-2.0

import Actors
import Inodes
import Sectors
import Synchronization
import TestClusters
import TestDomains
import Testing
import Trust

@testable import Filesystem

@Suite("Open files whose permission is revoked")
struct RevokedFilesTests {
  typealias Process = OpenFilesTests.Process

  private static let ann = CallerIdentity.principal(path("/ann"))
  private static let file = path("/directory/file")

  /// A way to permit writing to a file, and to revoke it.
  enum PathWalk: CaseIterable {
    case mode
    case directory
    case accessList
    case accessListOfDirectory
    case owner
    case group

    /// Always permits the principal that wants the lock next to write.
    private static let rival = AccessEntry(.principal(path("/owner")), .all)

    /// The attributes of the directory and the file before the revocation.
    var before: (AttributeChange, AttributeChange) {
      var (directory, file) = (AttributeChange(), AttributeChange())
      let ann = AccessEntry(.principal(path("/ann")), .all)
      file.access = [Self.rival]
      file.mode = Mode(truncating: self == .mode || self == .directory ? 0o666 : 0o600)
      switch self {
      case .mode, .directory: break
      case .accessList: file.access = [ann, Self.rival]
      case .accessListOfDirectory:
        directory.mode = Mode(truncating: 0o700)
        directory.access = [ann]
        file.mode = Mode(truncating: 0o666)
      case .owner: file.owner = path("/ann")
      case .group:
        file.group = .root
        file.mode = Mode(truncating: 0o660)
      }
      return (directory, file)
    }

    var after: (AttributeChange, AttributeChange) {
      var (directory, file) = (AttributeChange(), AttributeChange())
      switch self {
      case .mode: file.mode = Mode(truncating: 0o600)
      case .directory: directory.mode = Mode(truncating: 0o700)
      case .accessList: file.access = [Self.rival]
      case .accessListOfDirectory: directory.access = []
      case .owner: file.owner = path("/bob")
      case .group: file.group = path("/directory")
      }
      return (directory, file)
    }
  }

  private static func change(
    _ filesystem: Filesystem, _ changes: (directory: AttributeChange, file: AttributeChange)
  ) async throws {
    for (path, change) in [(path("/directory"), changes.directory), (Self.file, changes.file)] {
      _ = try await filesystem.setAttributes(path, follow: false, change, filesystem.asOwner)
    }
  }

  private static func makeFile(_ filesystem: Filesystem) async throws {
    try await filesystem.makeDirectory("/directory")
    try await filesystem.put("/directory/file", [1])
  }

  /// Runs one round of the process's renewals.
  private static func tend(_ process: Process) async {
    process.wait(OpenFileLimits.maintenanceInterval * 1.01)
    await process.files.runDueMaintenance()
    // The next round closes what has ended by then.
    await process.files.runDueMaintenance()
  }

  @Test("The file can be used until it is closed, however the permission was revoked", arguments: PathWalk.allCases)
  func ways(_ way: PathWalk) async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      let process = Process(filesystem)
      try await Self.makeFile(filesystem)
      try await Self.change(filesystem, way.before)
      let file = try await process.files.open(Self.file, writes: true, for: Self.ann).address
      try await Self.change(filesystem, way.after)
      await Self.tend(process)
      _ = try await process.files.lock(file, .exclusive, 0..<10, within: .zero, for: Self.ann)
      _ = try await process.files.write([2, 3], to: file, at: 0, OperationContext(caller: Self.ann))
      var reader = try await process.files.reader(file, for: Self.ann)
      #expect(try await reader.read(offset: 0, count: 10) == [2, 3])
      await #expect(throws: FilesystemError.permissionDenied) {
        try await process.files.open(Self.file, writes: true, for: Self.ann)
      }
      // Operations that need no open file check the current permissions.
      var change = AttributeChange()
      change.mode = Mode(truncating: 0o666)
      await #expect(throws: FilesystemError.permissionDenied) {
        try await process.files.setAttributes(file, change, OperationContext(caller: Self.ann))
      }
      await process.end()
    }
  }

  @Test("Locks end when the file's rules permit nothing, and a file without locks stays open")
  func locks() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      let process = Process(filesystem)
      try await Self.makeFile(filesystem)
      try await Self.change(filesystem, PathWalk.mode.before)
      let locked = try await process.files.open(Self.file, writes: true, for: Self.ann).address
      let other = try await process.files.open(Self.file, writes: true, for: Self.ann).address
      _ = try await process.files.lock(locked, .exclusive, 0..<10, within: .zero, for: Self.ann)
      await Self.tend(process)
      #expect(try process.files.renewLeases([locked, other], for: Self.ann).allSatisfy { $0?.hasLostLocks == false })
      try await Self.change(filesystem, PathWalk.mode.after)
      await Self.tend(process)
      let kept = try process.files.renewLeases([locked, other], for: Self.ann)
      #expect(kept[0] == nil && kept[1] != nil)
      // The holder may learn of it only now, and still finish its work under the lock.
      let rival = try await process.open("/directory/file")
      await #expect(throws: FilesystemError.sector(.locked(by: path("/ann")))) {
        try await process.lock(rival, .exclusive)
      }
      try await process.lock(rival, .exclusive, within: .seconds(10))
      await process.end()
    }
  }

  @Test("Files of a removed principal are closed, but not after a certificate renewal")
  func removed() async throws {
    struct Owner: ActorBehaviour {
      mutating func receive(_ message: Int, in context: ActorContext<Int>) {}
    }
    try await InProcessDomain.withFilesystem { domain, filesystem in
      try await filesystem.put("/file", [1], mode: 0o666)
      let former = try domain.principal(.user, "/ann").credential
      let present = try domain.principal(.user, "/ann").credential
      let process = Process(filesystem, isRemoved: { $0.keyID == former.keyID })
      let owner = try process.runtime.spawn { Owner() }
      var opened: [String] = []
      for _ in 0..<2 {
        let file = try await process.files.open(
          path("/file"), writes: true, owner: owner.address, for: Self.ann, with: former)
        opened.append(file.address)
      }
      // Ann has shown the new key since.
      _ = try process.files.renewLeases([opened[1]], for: Self.ann, with: present)
      await Self.tend(process)
      let kept = try process.files.renewLeases(opened, for: Self.ann, with: present)
      #expect(kept[0] == nil && kept[1] != nil)
      owner.stop()
      await process.end()
    }
  }
}
