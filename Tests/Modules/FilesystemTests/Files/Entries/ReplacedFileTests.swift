// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import Foundation
import Inodes
import Sectors
import TestClusters
import TestDomains
import TestSupport
import Testing
import Trust

@testable import Filesystem

@Suite("Replacing a file that the caller has read")
struct ReplacedFileTests {
  private func replace(
    _ filesystem: Filesystem, _ text: String, _ data: [UInt8], as read: ExpectedFile, _ request: OperationContext? = nil
  ) async throws -> FileInfo {
    try await filesystem.put(text, data, as: request, replaced: read)
  }

  private func read(_ info: FileInfo) -> ExpectedFile { ExpectedFile(info.fileID, at: info.version) }

  @Test("The replacement succeeds if the contents are unchanged, even if attributes have changed")
  func unchanged() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      let first = try await filesystem.put("/f", [1])
      var closed = AttributeChange()
      closed.mode = Mode(truncating: 0o600)
      _ = try await filesystem.setAttributes(path("/f"), follow: false, closed, filesystem.asOwner)
      let second = try await self.replace(filesystem, "/f", [2], as: self.read(first))
      #expect(second.rules.mode.rawValue == 0o600)
      await #expect(throws: FilesystemError.fileChanged) {
        _ = try await self.replace(filesystem, "/f", [3], as: self.read(first))
      }
      _ = try await filesystem.write([9], to: path("/f"), at: 0, filesystem.asOwner)
      await #expect(throws: FilesystemError.fileChanged) {
        _ = try await self.replace(filesystem, "/f", [4], as: self.read(second))
      }
      #expect(try await filesystem.get("/f") == [9])
      // A version that the file never had.
      await #expect(throws: FilesystemError.fileChanged) {
        _ = try await self.replace(filesystem, "/f", [5], as: ExpectedFile(second.fileID, at: Version(1_000)))
      }
      _ = try await self.replace(filesystem, "/f", [6], as: .any)
      try await filesystem.remove("/f")
      await #expect(throws: FilesystemError.fileChanged) { _ = try await self.replace(filesystem, "/f", [7], as: .any) }
      #expect(try await filesystem.names("/").contains("f") == false)
    }
  }

  @Test("New keys do not count as a change of the contents, but a write with the new key does")
  func newKeys() async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      try await filesystem.makeDirectory("/d")
      for isWritten in [false, true] {
        let first = try await filesystem.put("/d/f", [1])
        let task = try await filesystem.rekey(path("/d"), filesystem.asOwner).task
        #expect(try await filesystem.rekey(task.record, task) == "")
        let content = try #require(try await filesystem.newestRecord(first.fileID)).content.part
        #expect(content.keyEpoch == 2 && content.earlierKeys.isEmpty && content.version > first.version)
        #expect(try await filesystem.newestRecord(first.fileID)?.contentToken == first.contentToken)
        if isWritten {
          _ = try await filesystem.write([2], to: path("/d/f"), at: 0, filesystem.asOwner)
          await #expect(throws: FilesystemError.fileChanged) {
            _ = try await self.replace(filesystem, "/d/f", [3], as: self.read(first))
          }
        } else {
          _ = try await self.replace(filesystem, "/d/f", [3], as: self.read(first))
        }
      }
    }
  }

  @Test("One of several concurrent replacements through two processes succeeds", arguments: [10, 3 << 20])
  func race(byteCount: Int) async throws {
    try await InProcessDomain.withTwoFilesystems { _, one, other in
      var present = try await one.put("/f", [0])
      for round in 1...3 {
        let read = self.read(present)
        let winners = await withTaskGroup(of: (UInt8, FileInfo)?.self) { group in
          for writer in UInt8(1)...8 {
            group.addTask {
              let data = [UInt8](repeating: writer, count: byteCount)
              return try? (writer, await self.replace(writer % 2 == 0 ? one : other, "/f", data, as: read))
            }
          }
          return await group.reduce(into: [(UInt8, FileInfo)]()) { if let winner = $1 { $0.append(winner) } }
        }
        #expect(winners.count == 1, "round \(round)")
        guard let winner = winners.first else { return }
        #expect(try await one.get("/f") == [UInt8](repeating: winner.0, count: byteCount))
        present = winner.1
      }
    }
  }

  @Test("One of several concurrent replacements in a delegated directory succeeds")
  func delegated() async throws {
    try await DelegatedSite.with(services: [.sector]) { site in
      let filesystem = site.rootFilesystem
      let first = try await filesystem.put("/site/f", [0])
      let winners = await withTaskGroup(of: UInt8?.self) { group in
        for writer in UInt8(1)...6 {
          group.addTask {
            (try? await self.replace(filesystem, "/site/f", [writer], as: self.read(first))).map { _ in writer }
          }
        }
        return await group.reduce(into: [UInt8]()) { if let winner = $1 { $0.append(winner) } }
      }
      #expect(winners.count == 1)
      #expect(try await filesystem.get("/site/f") == winners)
    }
  }

  @Test("A repeated request replaces the file once")
  func repetition() async throws {
    try await InProcessDomain.with { domain in
      try await domain.withGroup { group in
        let filesystem = try await domain.filesystem(group)
        let session = try await group.openSession(owner: path("/owner"))
        let request = OperationContext(
          caller: InProcessDomain.owner, operation: OperationID(session: session, sequence: 1))
        let first = try await filesystem.put("/f", [1])
        let second = try await self.replace(filesystem, "/f", [2], as: self.read(first), request)
        #expect(try await self.replace(filesystem, "/f", [2], as: self.read(first), request).fileID == second.fileID)
        #expect(try await filesystem.get("/f") == [2])
      }
    }
  }

  @Test("A token stands for one content, even if the id and the version match", arguments: [true, false])
  func token(isAlone: Bool) async throws {
    try await InProcessDomain.withFilesystem { _, filesystem in
      func expecting(_ info: FileInfo, _ token: ContentToken) throws -> ExpectedFile {
        try (isAlone ? .any : self.read(info)).requiring(token: token.description)
      }
      let first = try await filesystem.put("/f", [1])
      let second = try await filesystem.write([2], to: path("/f"), at: 0, filesystem.asOwner)
      let outdated = try expecting(second, first.contentToken)
      await #expect(throws: FilesystemError.fileChanged) {
        _ = try await self.replace(filesystem, "/f", [3], as: outdated)
      }
      await #expect(throws: FilesystemError.fileChanged) {
        _ = try await filesystem.remove(path("/f"), expecting: .unchanged(outdated), filesystem.asOwner)
      }
      let third = try await self.replace(filesystem, "/f", [3], as: expecting(second, second.contentToken))
      _ = try await filesystem.remove(
        path("/f"), expecting: .unchanged(expecting(third, third.contentToken)), filesystem.asOwner)
    }
  }

  @Test("A token needs a replacing mode, but no id")
  func tokenInHeader() throws {
    var header = Blocktree_V1_WriteHeader()
    (header.writeMode, header.replacedToken) = (.append, "a1")
    #expect(throws: FilesystemError.invalidWrite(.strayToken)) { _ = try header.expectedFile }
    header.writeMode = .replaceUnchanged
    #expect(try header.expectedFile == ExpectedFile.any.requiring(token: "a1"))
    header.replaced = .init()
    #expect(try header.expectedFile == ExpectedFile.any.requiring(token: "a1"))
  }

  @Test("A request with a missing or unsuitable condition is refused")
  func header() throws {
    var header = Blocktree_V1_WriteHeader()
    header.writeMode = .replaceUnchanged
    #expect(throws: FilesystemError.invalidWrite(.missingToken)) { _ = try header.expectedFile }
    header.replaced = .init()
    #expect(try header.expectedFile == .any)
    header.replaced.fileID = .init()
    #expect(throws: FilesystemError.invalid(field: "replaced")) { _ = try header.expectedFile }
    for mode in [Blocktree_V1_WriteMode.replace, .create, .atOffset, .append, .copy] {
      header.writeMode = mode
      #expect(throws: FilesystemError.invalid(field: "replaced")) { _ = try header.expectedFile }
    }
  }

  @Test("Only a copy can require a free path, and it cannot also expect a file")
  func absentFile() throws {
    var header = Blocktree_V1_WriteHeader()
    (header.writeMode, header.replaced.isAbsent) = (.copy, true)
    #expect(try header.expectedFile == nil)
    #expect(header.mustBeNew)
    header.replacedToken = "a1"
    #expect(throws: FilesystemError.invalid(field: "replaced")) { _ = try header.expectedFile }
    (header.writeMode, header.replacedToken) = (.replaceUnchanged, "")
    #expect(throws: FilesystemError.invalid(field: "replaced")) { _ = try header.expectedFile }
  }
}
