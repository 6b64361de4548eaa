// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import Foundation
import GRPCCore
import SwiftProtobuf
import Testing
import Transport
import Trust

/// The ways to make a call.
enum Way: String, CaseIterable, Sendable {
  case call = "as a call"
  /// One operation on the service's session stream.
  case session = "in a session"
  /// To the process's own service, by `RelayService/Call`.
  case message = "as a message"
}

extension Way {
  /// The ways that may work for a call.
  static func all(to call: SchemaCall) -> [Way] {
    [.call] + (SchemaOperation.of(call) == nil ? [] : [.session]) + (call.isUnary ? [.message] : [])
  }
}

/// The result of an attempt.
struct Outcome: Sendable {
  enum Answer: Sendable {
    /// The bytes of all answers.
    case given(Data)
    case refused(StatusDetails)
    /// The connection failed, or ended before an answer; with the error that this side reports.
    case shutOut(String)
    /// No caller can make the call in this way.
    case noSuchWay
  }

  var answer: Answer
  /// Whether something has changed, as its owner sees it; nil if the call is not meant to change anything.
  var hasChanged: Bool?

  /// Checks whether something has changed, after the call was answered.
  func changing(_ hasChanged: () async throws -> Bool) async rethrows -> Outcome {
    if case .noSuchWay = self.answer { return self }
    var outcome = self
    outcome.hasChanged = try await hasChanged()
    return outcome
  }
}

/// One attempt of a caller to make a call.
struct Visit: Sendable {
  let domain: Domain
  let party: Party
  let call: SchemaCall
  let way: Way
  let door: Domain.Door
  /// Identifies the row of the table and the way, so that other attempts use other files.
  let use: String

  var identity: Domain.Identity? { self.domain.identities[self.party] }

  /// The path that the owner has made for this attempt in a directory. It is made again after a call has changed it.
  func subject(in directory: String = "/shop", _ make: (String) async throws -> Void) async throws -> String {
    try await self.domain.subject(for: self.use, in: directory, make)
  }

  /// A file that belongs to the owner of the directory.
  func file(in directory: String = "/shop", mode: FileMode = 0o644) async throws -> String {
    try await self.subject(in: directory) { path in
      try await self.domain.directoryOwner.write(Array("text".utf8), to: path, mode: mode)
    }
  }

  /// Makes the call.
  ///
  /// - Parameters: see ``NodeConnection/exchange(_:_:answerCount:staysOpen:)``.
  func ask(_ requests: any Message..., answerCount: Int = .max, staysOpen: Bool = false) async throws -> Outcome {
    for request in requests { try #require(type(of: request).protoMessageName == self.call.request) }
    let requests = try requests.map { try $0.serializedBytes() as Data }
    do {
      return Outcome(
        answer: try await self.domain.withConnection(
          to: self.door, as: self.party,
          mayFollow: self.call.isRepeatable && !(self.door == .front && self.way == .call && self.call.isForAnyMember)
        ) { connection in
          switch self.way {
          case .call:
            let answers = try await connection.exchange(
              self.call.descriptor, requests, answerCount: answerCount, staysOpen: staysOpen)
            return .given(answers.reduce(Data(), +))
          case .session: return try await self.askInSession(connection, requests)
          case .message: return try await self.askByMessage(connection, requests)
          }
        })
    } catch {
      let details = StatusDetails(describing: error)
      // A process gives a reason when it refuses. When the connection fails, this side reports the error.
      // A timeout proves nothing.
      if case ConnectionError.handshakeTimedOut = error { return Outcome(answer: .refused(details)) }
      if details.code == .unavailable, details.reason == nil || details.reason == "PEER_HANDSHAKE_FAILED" {
        return Outcome(answer: .shutOut("\(details)"))
      }
      return Outcome(answer: .refused(details))
    }
  }

  private func askInSession(_ connection: NodeConnection, _ requests: [Data]) async throws -> Outcome.Answer {
    guard let operation = SchemaOperation.of(self.call), let request = requests.first, requests.count == 1 else {
      return .noSuchWay
    }
    let bytes = operation.bytes(around: request)
    let session = MethodDescriptor(fullyQualifiedService: self.call.service, method: "Session")
    let failure: Blocktree_V1_Failure?
    let answer: Data
    if self.call.service == Blocktree_V1_SectorService.descriptor.fullyQualifiedService {
      let operation = try Blocktree_V1_SectorOperation(serializedBytes: bytes)
      let request = Blocktree_V1_SectorServiceSessionRequest.with { $0.operations = [operation] }
      answer = try #require(try await connection.exchange(session, [request.serializedBytes()]).first)
      let result = try #require(try Blocktree_V1_SectorServiceSessionResponse(serializedBytes: answer).results.first)
      failure = if case .failure(let failure)? = result.result { failure } else { nil }
    } else {
      let operation = try Blocktree_V1_FilesystemOperation(serializedBytes: bytes)
      let request = Blocktree_V1_FilesystemServiceSessionRequest.with { $0.operations = [operation] }
      answer = try #require(try await connection.exchange(session, [request.serializedBytes()]).first)
      let result = try #require(
        try Blocktree_V1_FilesystemServiceSessionResponse(serializedBytes: answer).results.first)
      failure = if case .failure(let failure)? = result.result { failure } else { nil }
    }
    return failure.map { .refused(StatusDetails($0)) } ?? .given(answer)
  }

  /// The services of the process itself that can be called by messages.
  private static let ownServices: [String: Trust.Service] = [
    Blocktree_V1_FilesystemService.descriptor.fullyQualifiedService: .filesystem,
    Blocktree_V1_SectorService.descriptor.fullyQualifiedService: .sector,
    Blocktree_V1_DiscoveryService.descriptor.fullyQualifiedService: .discovery,
  ]

  private func askByMessage(_ connection: NodeConnection, _ requests: [Data]) async throws -> Outcome.Answer {
    guard self.call.isUnary, let request = requests.first, let service = Self.ownServices[self.call.service] else {
      return .noSuchWay
    }
    let scope = try self.domain.path(of: self.door).parent ?? .root
    do {
      let answer = try await Blocktree_V1_RelayService.Client(wrapping: connection.client).call(
        .with {
          $0.scope = "\(scope)"
          $0.service = service.name
          $0.payload.typeName = self.call.request
          $0.payload.data = request
        })
      return .given(answer.payload.data)
    } catch {
      let details = StatusDetails(describing: error)
      // Only `front` has all services.
      if details.reason == "NO_SUCH_SERVICE", self.door != .front { return .noSuchWay }
      // A storage-only node takes no messages at all.
      if details.code == .unimplemented, self.door == .vault { return .noSuchWay }
      throw details
    }
  }
}

extension StatusDetails {
  fileprivate init(_ failure: Blocktree_V1_Failure) {
    self.init(
      code: RPCError.Code(Status.Code(rawValue: Int(failure.code)) ?? .unknown) ?? .unknown, message: failure.message,
      reason: failure.reason, metadata: failure.metadata)
  }
}
