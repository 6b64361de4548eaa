// SPDX-License-Identifier: Apache-2.0

import Actors
import Inodes
import Sectors
import TestClusters
import TestDomains
import Testing
import Trust

@testable import Filesystem

@Suite("Reopening a file after its process has ended")
struct ReopenedFilesTests {
  typealias Process = OpenFilesTests.Process

  private static let ann = CallerIdentity.principal(path("/ann"))
  private static let file = path("/directory/file")

  /// A change to a file while it is open.
  enum Event: CaseIterable {
    case mode
    case accessList
    case directoryClosed
    case renamed
    case replaced
    case removed
    case directoryRenamed

    func happen(_ filesystem: Filesystem) async throws {
      var change = AttributeChange()
      change.mode = Mode(truncating: 0)
      switch self {
      case .mode:
        change.access = []
        _ = try await filesystem.setAttributes(file, follow: false, change, filesystem.asOwner)
      case .accessList:
        var change = AttributeChange()
        change.access = []
        _ = try await filesystem.setAttributes(file, follow: false, change, filesystem.asOwner)
      case .directoryClosed:
        _ = try await filesystem.setAttributes(path("/directory"), follow: false, change, filesystem.asOwner)
      case .renamed: try await filesystem.move("/directory/file", to: "/other")
      case .replaced:
        try await filesystem.put("/new", [9])
        try await filesystem.move("/new", to: "/directory/file")
      case .removed: try await filesystem.remove("/directory/file")
      case .directoryRenamed: try await filesystem.move("/directory", to: "/elsewhere")
      }
    }
  }

  /// Creates a file that Ann may use only through its access list.
  private static func makeFile(
    _ filesystem: Filesystem, permitting permission: Permission = [.read, .write]
  ) async throws {
    try await filesystem.makeDirectory("/directory")
    try await filesystem.put("/directory/file", Array("one".utf8), mode: 0o600)
    var change = AttributeChange()
    change.access = [AccessEntry(.principal(path("/ann")), permission)]
    _ = try await filesystem.setAttributes(Self.file, follow: false, change, filesystem.asOwner)
  }

  private static func read(_ file: String, at process: Process) async throws -> String {
    var reader = try await process.files.reader(file, for: Self.ann)
    return String(decoding: try await reader.read(offset: 0, count: 100), as: UTF8.self)
  }

  @Test("The file can be used as before, even if it changed meanwhile", arguments: Event.allCases)
  func rights(_ event: Event) async throws {
    try await InProcessDomain.withTwoFilesystems { _, one, other in
      let (first, second) = (Process(one), Process(other))
      try await Self.makeFile(one)
      let opened = try await first.files.open(Self.file, writes: true, for: Self.ann)
      try await event.happen(one)
      await first.end()
      let place = FileReference(Self.file, .init(opened.info.fileID))
      let again = try await second.files.open(place, writes: true, after: opened.proof, for: Self.ann)
      #expect(again.info.fileID == opened.info.fileID)
      _ = try await second.files.write(
        Array("two".utf8)[...], to: again.address, at: nil, OperationContext(caller: Self.ann))
      #expect(try await Self.read(again.address, at: second) == "onetwo")
      // Reopen it again, with the proof of the second opening.
      await second.end()
      let third = Process(one)
      let last = try await third.files.open(place, writes: false, after: again.proof, for: Self.ann)
      #expect(try await Self.read(last.address, at: third) == "onetwo")
      await third.end()
    }
  }

  @Test("A reopened file has no more rights than before, and needs the same principal and a valid proof")
  func refusals() async throws {
    try await InProcessDomain.withTwoFilesystems { _, one, other in
      let (first, second) = (Process(one), Process(other))
      try await Self.makeFile(one, permitting: .read)
      try await one.put("/directory/secret", [1], mode: 0o600)
      let reading = try await first.files.open(Self.file, writes: false, for: Self.ann)
      let writing = try await first.files.open(Self.file, writes: true, for: InProcessDomain.owner)
      try await Event.mode.happen(one)
      await first.end()
      func open(
        _ place: TreePath = Self.file, _ file: FileID? = nil, after proof: [UInt8],
        for caller: CallerIdentity = Self.ann
      ) async throws {
        _ = try await second.files.open(
          FileReference(place, .init(file ?? reading.info.fileID)), writes: false, after: proof, for: caller)
      }
      let denied = FilesystemError.permissionDenied
      try await open(after: reading.proof)
      await #expect(throws: denied) { try await open(after: []) }
      await #expect(throws: denied) {
        _ = try await second.files.open(
          FileReference(Self.file, .init(reading.info.fileID)), writes: true, after: reading.proof, for: Self.ann)
      }
      await #expect(throws: denied) { try await open(after: writing.proof) }
      await #expect(throws: denied) { try await open(after: reading.proof, for: .principal(path("/bob"))) }
      let secret = try await one.stat(path("/directory/secret"), follow: false, for: InProcessDomain.owner).fileID
      await #expect(throws: denied) { try await open(path("/directory/secret"), secret, after: reading.proof) }
      for index in reading.proof.indices {
        var changed = reading.proof
        changed[index] ^= 1
        await #expect(throws: denied) { try await open(after: changed) }
      }
      await second.end()
    }
  }

  @Test("Locks that a holder lost with its permissions do not return")
  func revokedLocks() async throws {
    try await InProcessDomain.withTwoFilesystems { _, one, other in
      let (first, second) = (Process(one), Process(other))
      try await Self.makeFile(one)
      let opened = try await first.files.open(Self.file, writes: true, for: Self.ann)
      let holder = try await first.files.lock(opened.address, .exclusive, 0..<10, within: .zero, for: Self.ann).holder
      try await Event.mode.happen(one)
      await first.end()
      let place = FileReference(Self.file, .init(opened.info.fileID))
      let again = try await second.files.open(place, writes: true, after: opened.proof, for: Self.ann)
      await #expect(throws: FilesystemError.permissionDenied) {
        try await second.files.lock(again.address, .exclusive, 0..<10, within: .zero, after: holder, for: Self.ann)
      }
      await second.end()
    }
  }
}

private let file = path("/directory/file")
