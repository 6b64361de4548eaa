// SPDX-License-Identifier: Apache-2.0

package import BlocktreeSchema
internal import Foundation
package import Inodes
package import Routes
internal import Sectors
internal import SwiftProtobuf
package import Trust

// Conversions between the schema's messages and the types of this module. Answers come from another process, so a
// client checks them as strictly as a server checks requests.

// MARK: Requests

extension FindQuery {
  init(_ request: Blocktree_V1_FindRequest) throws(DiscoveryError) {
    let scope: TreePath
    do { scope = try TreePath(parsing: request.scope) } catch { throw .invalidPath(error) }
    let service: Service?
    do { service = request.service.isEmpty ? nil : try Service(request.service) } catch {
      throw .invalid(field: "service")
    }
    let kind: FindKind
    switch request.kind {
    case .contained: kind = .contained
    case .nearest: kind = .nearest
    case .unspecified, .UNRECOGNIZED: throw .invalid(field: "kind")
    }
    self.init(kind: kind, service: service, scope: scope)
  }

  package var message: Blocktree_V1_FindRequest {
    .with {
      $0.scope = self.scope.description
      $0.service = self.service?.name ?? ""
      $0.kind = self.kind == .contained ? .contained : .nearest
    }
  }
}

// MARK: Answers

/// An answer that breaks a rule, with the name of the field.
package struct MalformedAnswer: Error, Hashable, Sendable, CustomStringConvertible {
  package let field: String

  package var description: String { "the answer is malformed: \(self.field)" }
}

extension KnownProcess {
  /// - Parameter digest: the digest of the credential file, if known.
  func found(digest: Digest32? = nil) -> Blocktree_V1_FoundProcess {
    .with {
      $0.path = self.path.description
      $0.services = self.services.map(\.name)
      $0.addresses = self.addresses.map(\.description)
      if let digest { $0.credentialDigest = Data(digest.bytes) }
    }
  }

  var address: Blocktree_V1_ProcessAddress {
    .with {
      $0.path = self.path.description
      $0.addresses = self.addresses.map(\.description)
    }
  }

  init(_ message: Blocktree_V1_FoundProcess) throws(MalformedAnswer) {
    guard message.services.count <= Service.countMax else { throw MalformedAnswer(field: "services") }
    var services: [Service] = []
    for name in message.services {
      // Skip unknown names: this release never asks for those services.
      if let service = try? Service(name) { services.append(service) }
    }
    try self.init(path: message.path, services: services, addresses: message.addresses)
  }

  init(_ message: Blocktree_V1_ProcessAddress) throws(MalformedAnswer) {
    try self.init(path: message.path, services: [], addresses: message.addresses)
  }

  private init(path: String, services: [Service], addresses: [String]) throws(MalformedAnswer) {
    guard let path = try? TreePath(parsing: path), !path.isRoot else { throw MalformedAnswer(field: "path") }
    guard addresses.count <= NetworkAddress.countMax else { throw MalformedAnswer(field: "addresses") }
    var parsed: [NetworkAddress] = []
    for address in addresses {
      guard let address = try? NetworkAddress(parsing: address) else { throw MalformedAnswer(field: "addresses") }
      parsed.append(address)
    }
    self.init(path: path, services: services, addresses: parsed)
  }
}

extension MatchingProcesses {
  /// - Parameter digest: returns the digest of the credential file at a path.
  func message(_ digest: (TreePath) -> Digest32?) -> Blocktree_V1_FoundProcesses {
    .with {
      $0.directory = self.directory?.description ?? ""
      $0.processes = self.processes.prefix(DiscoveryLimits.foundProcessesMax).map { $0.found(digest: digest($0.path)) }
      $0.lifetimeMs = self.lifetime.wireMilliseconds
      $0.isStale = self.mayBeStale
    }
  }

  /// - Throws: when the processes do not lie in the directory, or a part is malformed or too large.
  init(_ message: Blocktree_V1_FoundProcesses) throws(MalformedAnswer) {
    guard message.processes.count <= DiscoveryLimits.foundProcessesMax else {
      throw MalformedAnswer(field: "processes")
    }
    var processes: [KnownProcess] = []
    for process in message.processes { processes.append(try KnownProcess(process)) }
    var directory: TreePath?
    if !message.directory.isEmpty {
      guard let path = try? TreePath(parsing: message.directory) else { throw MalformedAnswer(field: "directory") }
      directory = path
    }
    // All processes must lie directly in the directory that the answer names.
    guard processes.allSatisfy({ $0.path.parent == directory }) else { throw MalformedAnswer(field: "processes") }
    self.init(
      directory: directory, processes: processes, lifetime: .milliseconds(Int64(message.lifetimeMs)),
      isStale: message.isStale)
  }
}

extension Redirect {
  /// - Parameter digest: returns the digest of the credential file at a path.
  func message(_ digest: (TreePath) -> Digest32?) -> Blocktree_V1_Redirect {
    .with {
      $0.directory = self.directory.description
      $0.processes = self.processes.prefix(Redirect.processCountMax).map(\.address)
      $0.lifetimeMs = self.lifetime.wireMilliseconds
      if let nearest = self.nearestAboveIfReported { $0.nearestAbove = nearest.message(digest) }
    }
  }

  /// - Throws: when the processes do not lie in the directory, or a part is malformed or too large.
  init(_ message: Blocktree_V1_Redirect) throws(MalformedAnswer) {
    guard let directory = try? TreePath(parsing: message.directory) else { throw MalformedAnswer(field: "directory") }
    guard message.processes.count <= Redirect.processCountMax else { throw MalformedAnswer(field: "processes") }
    var processes: [KnownProcess] = []
    for process in message.processes { processes.append(try KnownProcess(process)) }
    guard !processes.isEmpty, processes.allSatisfy({ $0.path.parent == directory }) else {
      throw MalformedAnswer(field: "processes")
    }
    self.init(
      directory: directory, processes: processes, lifetime: .milliseconds(Int64(message.lifetimeMs)),
      nearestAbove: message.hasNearestAbove ? try MatchingProcesses(message.nearestAbove) : nil)
  }
}

extension FindAnswer {
  /// - Parameter digest: returns the digest of the credential file at a path.
  func message(_ digest: (TreePath) -> Digest32?) -> Blocktree_V1_FindResponse {
    .with {
      switch self {
      case .found(let found): $0.found = found.message(digest)
      case .redirect(let redirect): $0.redirect = redirect.message(digest)
      }
    }
  }

  package init(_ message: Blocktree_V1_FindResponse) throws(MalformedAnswer) {
    switch message.answer {
    case .found(let found)?: self = .found(try MatchingProcesses(found))
    case .redirect(let redirect)?: self = .redirect(try Redirect(redirect))
    case nil: throw MalformedAnswer(field: "answer")
    }
  }
}

/// The answer to a request for a credential file.
package enum CredentialAnswer: Hashable, Sendable {
  case file(StoredCredential, lifetime: Duration)
  /// No valid credential file exists at this path. With `isConfirmed`, no expired or damaged one does either.
  case absent(lifetime: Duration, isConfirmed: Bool = false, hasFormerUser: Bool = false)
  /// Other processes must be asked.
  case redirect(Redirect)

  var message: Blocktree_V1_ReadCredentialResponse {
    .with {
      switch self {
      case .file(let stored, let lifetime):
        $0.credential = .with {
          $0.credential = Data(stored.bytes)
          $0.hasFormerUser_p = stored.hasFormerUser
          $0.formerKeyIds = stored.formerKeyIDs.map { Data($0.bytes) }
          if let file = stored.file { $0.fileID = file.message }
          if let directory = stored.directory { $0.directory = directory.message }
          $0.lifetimeMs = lifetime.wireMilliseconds
        }
      case .absent(let lifetime, let isConfirmed, let hasFormerUser):
        $0.credential = .with { ($0.lifetimeMs, $0.isAbsenceConfirmed) = (lifetime.wireMilliseconds, isConfirmed) }
        $0.credential.hasFormerUser_p = hasFormerUser
      case .redirect(let redirect): $0.redirect = redirect.message { _ in nil }
      }
    }
  }

  package init(_ message: Blocktree_V1_ReadCredentialResponse) throws(MalformedAnswer) {
    switch message.answer {
    case .credential(let answer)?:
      guard answer.credential.count <= CredentialFile.byteCountMax else { throw MalformedAnswer(field: "credential") }
      let lifetime = Duration.milliseconds(Int64(answer.lifetimeMs))
      guard !answer.credential.isEmpty else {
        self = .absent(
          lifetime: lifetime, isConfirmed: answer.isAbsenceConfirmed, hasFormerUser: answer.hasFormerUser_p)
        return
      }
      let formerKeyIDs: [Digest32] = answer.formerKeyIds.prefix(KeyLineage.countMax).compactMap { Digest32(bytes: $0) }
      guard formerKeyIDs.count == answer.formerKeyIds.count else { throw MalformedAnswer(field: "former_key_ids") }
      self = .file(
        StoredCredential(
          bytes: Array(answer.credential), file: try Self.parseFileID(answer.fileID, answer.hasFileID, "file_id"),
          directory: try Self.parseFileID(answer.directory, answer.hasDirectory, "directory"),
          hasFormerUser: answer.hasFormerUser_p, formerKeyIDs: formerKeyIDs), lifetime: lifetime)
    case .redirect(let redirect)?: self = .redirect(try Redirect(redirect))
    case nil: throw MalformedAnswer(field: "answer")
    }
  }

  private static func parseFileID(
    _ message: Blocktree_V1_FileId, _ isThere: Bool, _ field: String
  ) throws(MalformedAnswer) -> FileID? {
    guard isThere else { return nil }
    do { return try FileID(message) } catch { throw MalformedAnswer(field: field) }
  }
}

/// A credential file as stored by a cluster, not verified.
package struct StoredCredential: Hashable, Sendable {
  package let bytes: [UInt8]
  package let file: FileID?
  /// The directory that contains the file.
  package let directory: FileID?
  /// Whether an earlier user or device at its path was removed, or got other keys.
  package let hasFormerUser: Bool
  /// The keys whose readcaps this credential inherits.
  package let formerKeyIDs: [Digest32]

  package init(
    bytes: [UInt8], file: FileID?, directory: FileID?, hasFormerUser: Bool = false, formerKeyIDs: [Digest32] = []
  ) {
    self.formerKeyIDs = formerKeyIDs
    self.hasFormerUser = hasFormerUser
    self.bytes = bytes
    self.file = file
    self.directory = directory
  }
}

extension Duration {
  /// The duration for messages: whole milliseconds, limited to the range of the field.
  var wireMilliseconds: UInt32 {
    let (seconds, attoseconds) = self.components
    guard seconds >= 0 else { return 0 }
    guard seconds < Int64(UInt32.max / 1_000) else { return .max }
    return UInt32(clamping: seconds * 1_000 + attoseconds / 1_000_000_000_000_000)
  }
}
