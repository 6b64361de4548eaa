// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import Foundation
import GRPCCore
import SwiftProtobuf
import Testing
import Transport

/// A new folder of `/dora`, which `/ann` may read. It has one file that `/ann` may read, and one that she may not.
struct PlainCallScene: Sendable {
  static let secretText = "only for the owner"
  static let sharedText = "also for the other user"

  let visit: Visit
  let folder: String

  var secret: String { "\(self.folder)/secret" }
  var shared: String { "\(self.folder)/shared" }
  var unused: String { "\(self.folder)/unused" }
  var owner: Client { self.visit.domain.directoryOwner }

  init(_ visit: Visit) async throws {
    self.visit = visit
    self.folder = visit.domain.newName(in: "/shop")
    try await self.owner.makeDirectory(self.folder)
    try await self.owner.grant(self.folder, to: "/ann", permission: 5)
    try await self.owner.write(Array(Self.secretText.utf8), to: self.secret, mode: 0o600)
    try await self.owner.write(Array(Self.sharedText.utf8), to: self.shared, mode: 0o644)
  }

  // MARK: Readable content

  /// The paths of all files and trash items.
  func paths() async throws -> [String] {
    var names: [String] = []
    for try await entry in self.owner.list(self.folder) where entry.type != .directory { names.append(entry.name) }
    names += try await self.owner.trash(of: self.folder).compactMap { $0.trash?.name }
    return names.map { "\(self.folder)/\($0)" }
  }

  /// The different contents that a caller can read at these paths.
  func contents(at paths: [String], for party: Party) async throws -> Set<String> {
    var contents: Set<String> = []
    for path in paths {
      let request: Data = try Blocktree_V1_ReadRequest.with { $0.path = path }.serializedBytes()
      do {
        let answers = try await self.visit.domain.withConnection(to: .front, as: party) {
          try await $0.exchange(Blocktree_V1_FilesystemService.Method.Read.descriptor, [request])
        }
        let parts = try answers.map { try Blocktree_V1_ReadResponse(serializedBytes: $0).data }
        contents.insert(String(decoding: parts.joined(), as: UTF8.self))
      } catch {
        // Any other error would hide what the caller can read.
        let details = StatusDetails(describing: error)
        try #require(details.code == .permissionDenied || details.code == .notFound, "\(path), \(party): \(details)")
      }
    }
    return contents
  }

  // MARK: Required values

  func openSecret() async throws -> String {
    try await self.visit.domain.withConnection(to: .front, as: .directoryOwner) { connection in
      try await Blocktree_V1_FilesystemService.Client(wrapping: connection.client)
        .openFile(.with { $0.path = self.secret }).openFile
    }
  }

  func newOperation() async throws -> Blocktree_V1_OperationId {
    let session = try await self.visit.domain.withConnection(to: .front, as: .directoryOwner) { connection in
      try await Blocktree_V1_FilesystemService.Client(wrapping: connection.client).openSession(.init()).session
    }
    return .with { ($0.session, $0.sequence) = (session, 1) }
  }

  /// A commit of the secret file's next version, with the same content.
  func commit() async throws -> Blocktree_V1_CommitRequest {
    let record = try await self.visit.record(of: self.secret, content: { _ in })
    return .with { $0.records = [record] }
  }
}
