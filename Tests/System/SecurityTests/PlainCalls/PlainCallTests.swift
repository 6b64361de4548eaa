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

/// Makes each ``PlainCall`` in a private domain with a trash.
@Suite(
  "The plain call is the safe call", .needsMake, .serialized, DomainTrait(kind: .defaultDomain),
  .timeLimit(.minutes(15)))
struct PlainCallTests {
  /// The field 999, with the value 1.
  private static let unknownField = Data([0xB8, 0x3E, 1])

  @Test("the table has a row for each call for applications that changes state, and no other")
  func isComplete() {
    let comments = SourceComments(SchemaDescriptors.fileSet.file).lines
    let names = comments.filter { $0.value.last?.hasPrefix("For applications; changes state.") == true }.keys.sorted()
    #expect(Set(PlainCall.all.map(\.name)).sorted() == names)
    #expect(StrictCall.all.keys.map(\.fullyQualifiedMethod).sorted() == names)
    #expect(names.count > 30)
  }

  @Test("after the call, earlier content is recoverable, and no caller can read more", arguments: PlainCall.all)
  func isSafe(_ row: PlainCall) async throws {
    let (secret, shared) = (PlainCallScene.secretText, PlainCallScene.sharedText)
    let scene = try await Self.scene(for: row)
    let request = try await row.request(scene)
    let before = try await scene.contents(at: [scene.secret, scene.shared], for: .person)
    try #require(before == [shared])

    let failure = try await Self.failure(of: row, request, scene.visit, atEndpoint: SchemaCall.named(row.name) == nil)
    #expect(failure?.reason == row.ends && (failure == nil) == (row.ends == nil), "\(String(describing: failure))")

    let paths = try await scene.paths()
    let recoverable = try await scene.contents(at: paths, for: .directoryOwner)
    #expect(recoverable.isSuperset(of: [secret, shared]))
    let gained = try await scene.contents(at: paths, for: .person).subtracting(before)
    let intended: Set<String> = row.opens == nil ? [] : [secret]
    #expect(gained == intended)
    let published = try await scene.contents(at: paths, for: .anonymous)
    #expect(published.isEmpty)
  }

  @Test("with an unknown field, the call is refused in every way, and changes nothing", arguments: PlainCall.all)
  func isStrict(_ row: PlainCall) async throws {
    let scene = try await Self.scene(for: row)
    var request = try await row.request(scene)
    try request.merge(serializedBytes: Self.unknownField)
    let field = "\(type(of: request).protoMessageName.trimmingPrefix("blocktree.v1.")).999"
    var failures: [String: StatusDetails?] = [:]
    if let call = SchemaCall.named(row.name) {
      // Only the services for files and sectors accept their calls as messages.
      let takesMessages = call.service.hasSuffix(".FilesystemService") || call.service.hasSuffix(".SectorService")
      for way in Way.all(to: call) where way != .message || takesMessages {
        let failure = try await Self.failure(of: row, request, Self.visit(for: row, by: way), atEndpoint: false)
        failures.updateValue(failure, forKey: way.rawValue)
      }
    }
    if BlocktreeSchema.SchemaCall.named(row.name)?.endpointRoute != nil {
      let failure = try await Self.failure(of: row, request, scene.visit, atEndpoint: true)
      failures.updateValue(failure, forKey: "at the endpoint")
    }
    #expect(!failures.isEmpty)
    for (way, failure) in failures {
      #expect(failure?.reason == "INVALID_REQUEST" && failure?.metadata["field"] == field, "\(way)")
      #expect(failure?.message.contains("999") == true, "\(way)")
    }
    let paths = try await scene.paths()
    #expect(paths.sorted() == [scene.secret, scene.shared])
    let readable = try await scene.contents(at: paths, for: .person)
    #expect(readable == [PlainCallScene.sharedText])
  }

  @Test("HoldLock with content keeps an ordinary file of that name")
  func heldFile() async throws {
    let row = try #require(PlainCall.all.first { $0.name.hasSuffix("/HoldLock") })
    let scene = try await Self.scene(for: row)
    let request = Blocktree_V1_HoldLockRequest.with { ($0.path, $0.content) = (scene.secret, Data([1])) }
    #expect(try await Self.failureAtEndpoint(of: row, [request], scene.owner)?.reason == "ALREADY_EXISTS")
    #expect(try await scene.contents(at: [scene.secret], for: .directoryOwner) == [PlainCallScene.secretText])
  }

  @Test("an unknown field in a later message of a write keeps the old file")
  func laterMessage() async throws {
    let row = try #require(PlainCall.all.first { $0.name.hasSuffix("/Write") })
    let scene = try await Self.scene(for: row)
    let header = Blocktree_V1_WriteRequest.with { $0.header.path = scene.secret }
    var last = Blocktree_V1_WriteRequest.with { ($0.data, $0.totalByteCount) = (Data([1]), 1) }
    try last.merge(serializedBytes: Self.unknownField)
    let outcome = try await scene.visit.ask(header, last)
    let routed = try await Self.failureAtEndpoint(of: row, [header, last], scene.owner)
    #expect(Self.failure(in: outcome)?.metadata["field"] == "WriteRequest.999")
    #expect(routed?.metadata["field"] == "WriteRequest.999")
    let contents = try await scene.contents(at: [scene.secret], for: .directoryOwner)
    #expect(contents == [PlainCallScene.secretText])
  }

  @Test("in a session, only the change with an unknown field and the unknown operation fail")
  func session() async throws {
    let row = try #require(PlainCall.all.first { $0.name.hasSuffix("FilesystemService/Session") })
    let scene = try await Self.scene(for: row)
    var operations: [Blocktree_V1_FilesystemOperation] = [
      .with { ($0.id, $0.stat.path) = (0, scene.secret) }, .with { ($0.id, $0.remove.path) = (1, scene.secret) },
      .with { $0.id = 2 }, .with { ($0.id, $0.makeDirectory.path) = (3, scene.unused) },
    ]
    try operations[0].stat.merge(serializedBytes: Self.unknownField)
    try operations[1].remove.merge(serializedBytes: Self.unknownField)
    try operations[2].merge(serializedBytes: Self.unknownField)
    let outcome = try await scene.visit.ask(
      Blocktree_V1_FilesystemServiceSessionRequest.with { $0.operations = operations })
    guard case .given(let bytes) = outcome.answer else { throw try #require(Self.failure(in: outcome)) }
    let results = try Blocktree_V1_FilesystemServiceSessionResponse(serializedBytes: bytes).results
    let fields = results.sorted { $0.id < $1.id }.map { $0.failure.metadata["field"] ?? $0.failure.reason }
    #expect(fields == ["", "RemoveRequest.999", "FilesystemOperation.999", ""])
  }

  @Test(
    "an ACL without set_access, and CutOff without a value, are refused with the field's name",
    arguments: [("SetAttributes", "set_access"), ("CutOff", "is_cut_off")])
  func halfRequests(method: String, field: String) async throws {
    let row = try #require(PlainCall.all.first { $0.name.hasSuffix("/\(method)") })
    let scene = try await Self.scene(for: row)
    var request: any Message = Blocktree_V1_CutOffRequest.with { $0.path = scene.folder }
    if method == "SetAttributes" {
      request = Blocktree_V1_SetAttributesRequest.with {
        ($0.path, $0.access) = (scene.folder, [.with { $0.path = "/kim" }])
      }
    }
    for atEndpoint in [false, true] {
      let failure = try await Self.failure(of: row, request, scene.visit, atEndpoint: atEndpoint)
      #expect(failure?.reason == "INVALID_REQUEST" && failure?.message.contains(field) == true)
    }
  }

  // MARK: Making calls

  private static func visit(for row: PlainCall, by way: Way) throws -> Visit {
    // Nodes do not serve `LockService`.
    let call =
      SchemaCall.named(row.name)
      ?? SchemaCall(name: row.name, service: "", method: "", request: "", isUnary: false, takesStream: false)
    return Visit(domain: try Domain.current, party: row.party, call: call, way: way, door: .front, use: row.name)
  }

  private static func scene(for row: PlainCall) async throws -> PlainCallScene {
    try await PlainCallScene(Self.visit(for: row, by: .call))
  }

  /// Makes a call, and returns its error; nil if it succeeds.
  private static func failure(
    of row: PlainCall, _ request: any Message, _ visit: Visit, atEndpoint: Bool
  ) async throws -> StatusDetails? {
    if atEndpoint { return try await Self.failureAtEndpoint(of: row, [request], visit.domain.directoryOwner) }
    return Self.failure(
      in: try await visit.ask(request, answerCount: row.staysOpen ? 1 : .max, staysOpen: row.staysOpen))
  }

  private static func failure(in outcome: Outcome) -> StatusDetails? {
    switch outcome.answer {
    case .given: nil
    case .refused(let details): details
    case .shutOut, .noSuchWay: StatusDetails(code: .unknown, message: "\(outcome)")
    }
  }

  private static func failureAtEndpoint(
    of row: PlainCall, _ requests: [any Message], _ client: Client
  ) async throws -> StatusDetails? {
    struct Answered: Error {}
    let method = try #require(BlocktreeSchema.SchemaCall.named(row.name)).descriptor
    let bytes: [[UInt8]] = try requests.map { try $0.serializedBytes() as [UInt8] }
    let unsent = Mutex(bytes[...])
    let call = ByteCall(
      timeout: nil, next: { unsent.withLock { $0.popFirst() } },
      answered: { _ in if row.staysOpen { throw Answered() } })
    do {
      try await RoutedAPI(client).call(method, call)
      return nil
    } catch is Answered {
      return nil
    } catch let error as BlocktreeError {
      return StatusDetails(
        code: .unknown, message: error.message, reason: error.reason?.rawValue, metadata: error.metadata)
    }
  }
}
