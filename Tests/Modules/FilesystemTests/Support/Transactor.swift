// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import Foundation
import GRPCProtobuf
import SwiftProtobuf
import TestClusters
import TestDomains
import Testing
import Transport
import Trust

@testable import Filesystem

/// Sends `ReadFiles` and `Transact` for one base directory, in protobuf's text format.
struct Transactor: Sendable {
  private let handler: FilesystemServiceHandler
  private let call: Invocation
  private let directory: String

  init(_ filesystem: Filesystem, _ directory: String, as caller: String = "/owner") {
    self.handler = FilesystemServiceHandler(
      filesystem.parts, OpenFilesTests.Process(filesystem).files,
      introduction: .init(rootCertificate: [], startFrom: { [] }))
    (self.call, self.directory) = (Invocation(caller: .principal(path(caller))), directory)
  }

  @discardableResult
  func transact(_ text: String, operation: (session: [UInt8], sequence: UInt64)? = nil) async throws -> [String] {
    var request = try Blocktree_V1_TransactRequest(textFormatString: text)
    request.directory = self.directory
    if let operation {
      request.operation = .with { ($0.session, $0.sequence) = (Data(operation.session), operation.sequence) }
    }
    return try await self.handler.transact(request, self.call).contentTokens
  }

  func snapshot(_ paths: [String] = []) async throws -> Blocktree_V1_ReadFilesResponse {
    try await self.handler.readFiles(.with { ($0.directory, $0.paths) = (self.directory, paths) }, self.call)
  }

  /// The text of each file that exists.
  func read(_ paths: String...) async throws -> [String: String] {
    let files = try await self.snapshot(paths).files.filter(\.hasInfo)
    return Dictionary(uniqueKeysWithValues: files.map { ($0.path, String(decoding: $0.data, as: UTF8.self)) })
  }

  func token(_ path: String) async throws -> String { try await self.snapshot([path]).files[0].info.contentToken }

  /// The outcome of a transaction, such as "OK" or "FILE_CHANGED check 0".
  func outcome(_ text: String) async -> String { await Self.outcome { try await self.transact(text) } }

  func outcome(reading paths: String...) async -> String { await Self.outcome { _ = try await self.snapshot(paths) } }

  static func outcome(_ body: () async throws -> Void) async -> String {
    do { try await body() } catch {
      guard let info = (error as? FilesystemError)?.status.details.first?.errorInfo else { return "\(error)" }
      let elements = ["check", "step", "path"].compactMap { key in info.metadata[key].map { " \(key) \($0)" } }
      return info.reason + elements.joined()
    }
    return "OK"
  }

  static func write(_ path: String, _ text: String = "x") -> String { "steps { path: '\(path)' write: '\(text)' } " }
  static func remove(_ path: String) -> String { "steps { path: '\(path)' remove: true } " }
  static func rename(_ path: String, _ to: String) -> String { "steps { path: '\(path)' rename_to: '\(to)' } " }
  static func mkdir(_ path: String) -> String { "steps { path: '\(path)' make_directory: true } " }
  static func check(_ path: String, token: String) -> String { "checks { path: '\(path)' content_token: '\(token)' } " }
  static func check(_ path: String, exists: Bool) -> String { "checks { path: '\(path)' exists: \(exists) } " }
  static func check(_ path: String, lock: UInt64) -> String { "checks { path: '\(path)' lock_token: \(lock) } " }
}
