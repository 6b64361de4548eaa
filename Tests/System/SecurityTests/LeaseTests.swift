// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import Foundation
import GRPCCore
import SwiftProtobuf
import Synchronization
import TestSupport
import Testing
import Transport
import Trust

extension TableTests {
  @Test("a caller gets leases only of directories that it may read and pass")
  func leasesNeedPermission() async throws {
    let domain = try Domain.current
    let unreadable = try await Self.directoryWithFile(mode: 0o711)
    let impassable = try await Self.directoryWithFile(mode: 0o744)
    let open = try await Self.directoryWithFile(mode: 0o755)
    try await TestHolder.with(.person) { holder in
      try await holder.awaitLease(of: "\(open)/file")
      let file = try await holder.stat("\(unreadable)/file")
      #expect(file.hasInfo && !file.hasLease)
      do {
        Issue.record("a missing name has an answer: \(try await holder.stat("\(unreadable)/none"))")
      } catch {
        #expect(StatusDetails(describing: error).code == .notFound)
      }
      for directory in [unreadable, impassable] {
        let itself = try await holder.stat(directory, ofDirectoryItself: true)
        #expect(itself.hasInfo && !itself.hasLease)
        do {
          let page = try await Self.calling(as: .person) {
            try await $0.list(Leases.listRequest(directory, holder: holder.id))
          }
          #expect(!page.hasLease)
        } catch {
          #expect(StatusDetails(describing: error).code == .permissionDenied)
        }
      }
      try await eventually("the same request leases the open directory") {
        try await holder.stat(open, ofDirectoryItself: true).hasLease
      }
      // The recall of a later change proves that the stream has delivered all earlier ones.
      let leased = try await holder.awaitLease(of: "\(open)/file")
      let hidden = [file.info.fileID, try await domain.fileID(of: "\(impassable)/file")]
      for directory in [unreadable, impassable, open] { try await domain.directoryOwner.remove("\(directory)/file") }
      try await eventually { holder.recalls.contains { $0.fileID == leased } }
      #expect(!holder.recalls.contains { hidden.contains($0.fileID) })
    }
  }

  @Test("the id of another principal's holder gives no lease, ends none, and suppresses no recall")
  func holderOfAnotherPrincipal() async throws {
    let path = "\(try await Self.directoryWithFile(mode: 0o755))/file"
    try await TestHolder.with(.person) { holder in
      let file = try await holder.awaitLease(of: path)
      try await Self.calling(as: .directoryOwner) { files in
        let answer = try await files.stat(Leases.statRequest(path, holder: holder.id))
        #expect(answer.hasInfo && !answer.hasLease)
        try await files.holdLeases {
          try await $0.write(Leases.endingRequest("/shop", holder: holder.id))
        } onResponse: {
          for try await message in $0.messages { #expect(message.recalls == []) }
        }
        let session = try await files.openSession(Blocktree_V1_FilesystemServiceOpenSessionRequest()).session
        _ = try await files.remove(
          .with {
            $0.path = path
            $0.operation = .with { ($0.session, $0.sequence, $0.leaseHolder) = (session, 1, holder.id) }
          })
      }
      try await eventually { holder.recalls.contains { $0.kind == .names && $0.fileID == file } }
    }
  }

  @Test("a holder gets a recall for the name that it has created through a symbolic link")
  func creationThroughSymbolicLink() async throws {
    let domain = try Domain.current
    let (near, far) = (try await Self.directoryWithFile(mode: 0o777), try await Self.directoryWithFile(mode: 0o777))
    try await domain.directoryOwner.makeSymbolicLink("\(near)/link", to: "\(far)/new")
    let leased = try await domain.fileID(of: far)
    try await TestHolder.with(.person) { holder in
      try await holder.awaitLease(of: "\(far)/file")
      try await eventually { try await holder.stat("\(far)/new").lease.coversAbsentNames }
      try await Self.calling(as: .person) { files in
        let session = try await files.openSession(Blocktree_V1_FilesystemServiceOpenSessionRequest()).session
        let opened = try await files.openFile(
          .with {
            ($0.path, $0.writes, $0.creates) = ("\(near)/link", true, true)
            $0.operation = .with { ($0.session, $0.sequence, $0.leaseHolder) = (session, 1, holder.id) }
          })
        #expect(opened.wasMade)
      }
      // The creation has waited for the confirmation.
      #expect(holder.recalls.contains { $0.kind == .absentNames && $0.directories == [leased] })
    }
  }

  @Test("the error for a malformed or oversized message about leases names the field")
  func malformedLeaseRequests() async throws {
    func expectRefusal(_ method: String, _ request: any Message, _ reason: String, _ field: String) async throws {
      let call = try #require(SchemaCall.named("blocktree.v1.FilesystemService/\(method)"))
      let visit = Visit(domain: try Domain.current, party: .person, call: call, way: .call, door: .front, use: "")
      let outcome = try await visit.ask(request)
      guard case .refused(let details) = outcome.answer else { throw TestError("\(method), \(field): \(outcome)") }
      #expect(details.code == .invalidArgument && details.reason == reason, "\(method): \(details)")
      #expect(details.metadata["field"] == field)
    }
    for byteCount in [0, 15, 17] {
      let holder = Data(count: byteCount)
      try await expectRefusal("Stat", Leases.statRequest("/shop/list", holder: holder), "INVALID_REQUEST", "holder")
      try await expectRefusal("List", Leases.listRequest("/shop", holder: holder), "INVALID_REQUEST", "holder")
      try await expectRefusal("HoldLeases", Leases.endingRequest("/shop", holder: holder), "INVALID_REQUEST", "holder")
    }
    var request = Leases.endingRequest("/shop")
    request.returned = [Blocktree_V1_FileId()]
    try await expectRefusal("HoldLeases", request, "INVALID_REQUEST", "returned")
    request.returned = Array(repeating: try await Domain.current.fileID(of: "/shop"), count: 8_193)
    try await expectRefusal("HoldLeases", request, "TOO_LARGE", "returned")
    (request.returned, request.confirmed) = ([], Array(1...8_193))
    try await expectRefusal("HoldLeases", request, "TOO_LARGE", "confirmed")
  }

  /// Creates a directory in `/shop` that contains `file`, and returns its path.
  private static func directoryWithFile(mode: FileMode) async throws -> String {
    let domain = try Domain.current
    let path = domain.newName(in: "/shop")
    try await domain.directoryOwner.makeDirectory(path, mode: mode)
    try await domain.directoryOwner.write([1], to: "\(path)/file")
    return path
  }

  fileprivate static func calling<Result: Sendable>(
    as party: Party, _ body: (any Blocktree_V1_FilesystemService.ClientProtocol) async throws -> Result
  ) async throws -> Result {
    try await Domain.current.withConnection(to: .front, as: party) {
      try await body(Blocktree_V1_FilesystemService.Client(wrapping: $0.client))
    }
  }
}

/// A holder that renews its leases, and records and confirms all recalls.
private final class TestHolder: Sendable {
  let id = Leases.newHolder()
  private let party: Party
  private let received = Mutex<[Blocktree_V1_LeaseRecall]>([])

  private init(_ party: Party) { self.party = party }

  var recalls: [Blocktree_V1_LeaseRecall] { self.received.withLock { $0 } }

  /// Keeps a stream open while `body` runs. Fails if the process ends the stream earlier.
  static func with(_ party: Party, _ body: @escaping @Sendable (TestHolder) async throws -> Void) async throws {
    let holder = TestHolder(party)
    let (requests, sender) = AsyncStream.makeStream(of: Blocktree_V1_HoldLeasesRequest.self)
    try await withThrowingTaskGroup(of: Void.self) { group in
      group.addTask {
        try await TableTests.calling(as: party) { files in
          try await files.holdLeases { writer in
            for await request in requests { try await writer.write(request) }
          } onResponse: { response in
            for try await message in response.messages where !message.recalls.isEmpty {
              holder.received.withLock { $0 += message.recalls }
              sender.yield(.with { $0.confirmed = message.recalls.map(\.number) })
            }
          }
        }
        throw TestError("the process has ended the holder's stream")
      }
      group.addTask {
        for renewal in UInt64(1)... {
          sender.yield(.with { ($0.holder, $0.path, $0.renewal) = (holder.id, "/shop", renewal) })
          try await Task.sleep(for: .milliseconds(500))
        }
      }
      group.addTask { try await body(holder) }
      defer { group.cancelAll() }
      try await group.next()
    }
  }

  func stat(_ path: String, ofDirectoryItself: Bool = false) async throws -> Blocktree_V1_StatResponse {
    var request = Leases.statRequest(path, holder: self.id)
    request.lease.ofDirectoryItself = ofDirectoryItself
    return try await TableTests.calling(as: self.party) { try await $0.stat(request) }
  }

  /// Waits until a lease covers the name and the description of a file. Returns the file's id.
  @discardableResult
  func awaitLease(of path: String) async throws -> Blocktree_V1_FileId {
    var answer = Blocktree_V1_StatResponse()
    try await eventually("a lease covers \(path)") {
      answer = try await self.stat(path)
      return answer.lease.isUsable && answer.lease.uncoveredNames.isEmpty && answer.lease.uncoveredDescriptions.isEmpty
    }
    return answer.info.fileID
  }
}
