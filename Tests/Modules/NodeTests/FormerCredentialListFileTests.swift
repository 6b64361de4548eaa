// SPDX-License-Identifier: Apache-2.0

import Foundation
import Logging
import Sectors
import Support
import TestClusters
import TestSupport
import Testing
import Trust

@testable import Node

@Suite("The list of removed credentials next to the store")
struct FormerCredentialListFileTests {
  private func former(_ path: String, expires: Int64 = .max) throws -> FormerCredential {
    FormerCredential(
      path: try TreePath(parsing: path), kind: .user, keyID: Digest32(sha256: Array(path.utf8)), serial: 1,
      removed: 1, expires: expires, isReplaced: false)
  }

  @Test("The list keeps entries that the cluster has dropped to make room")
  func full() async throws {
    let cluster = try await InProcessCluster()
    let file = FormerCredentialListFile(path: "\(cluster.directory)/former-1")
    var list = FormerCredentials()
    // Their certificates have expired, so the cluster need not remember them.
    for number in 0..<FormerCredentials.countMax { list.note(try self.former("/p\(number)", expires: 0)) }
    try file.write(list)
    let keeper = FormerCredentialKeeper(
      cluster: try cluster.group, file: file, jobs: JobMonitor(), logger: Logger(label: "test"))
    let new = try self.former("/bob")
    try await cluster.group.credentialRemovals.remember(new)
    list.note(new)
    try await withThrowingTaskGroup(of: Void.self) { group in
      group.addTask { try await keeper.run() }
      try await eventually { try file.read()[new.path] != nil }
      group.cancelAll()
    }
    #expect(try file.read().all == list.all)
    #expect(try cluster.group.credentials.formerCredentials.all.all == [new])
  }

  @Test("Only a credential that was removed before a restore, and is valid after it, counts as readmitted")
  func readmitted() throws {
    var list = FormerCredentials()
    for path in ["/back", "/gone", "/successor"] { list.note(try self.former(path)) }
    let serials: [String: UInt64] = ["/back": 1, "/successor": 2]
    let paths = list.readmitted(at: 1) { serials[$0.description] }
    #expect(paths.map(\.description) == ["/back"])
    let removedLater = list.readmitted(at: 0) { serials[$0.description] }
    #expect(removedLater.isEmpty)
  }

  @Test("A list that cannot be read once is not replaced")
  func unreadable() async throws {
    let cluster = try await InProcessCluster()
    let file = FormerCredentialListFile(path: "\(cluster.directory)/former-1")
    // Opening this fails, as it does for a readable file when the process has too many open files.
    try FileManager.default.createSymbolicLink(atPath: file.path, withDestinationPath: file.path)
    let log = Notes("")
    let logger = Logger(label: "test") { _ in
      LineLogHandler(level: .info, format: .text) { bytes in
        log.change { $0 += String(decoding: bytes, as: UTF8.self) }
      }
    }
    let keeper = FormerCredentialKeeper(
      cluster: try cluster.group, file: file, jobs: JobMonitor(logger: logger), logger: logger)
    try await cluster.group.credentialRemovals.remember(self.former("/bob"))
    try await withThrowingTaskGroup(of: Void.self) { group in
      group.addTask { try await keeper.run() }
      try await eventually { log.value.contains("removed credentials") }
      var list = FormerCredentials()
      list.note(try self.former("/eve"))
      try file.write(list)
      try await eventually { try file.read().all.map(\.path.description) == ["/bob", "/eve"] }
      group.cancelAll()
    }
    // The cluster did not know the entry in the file.
    #expect(try cluster.group.credentials.former(TreePath(parsing: "/eve")) != nil)
  }
}
