// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import DaemonClusters
import Foundation
import Inodes
import SwiftProtobuf
import Testing
import Transport
import Trust

/// Attempts to use the sector service's calls to get around the filesystem service.
enum Sectors {
  // MARK: Reading

  static func records(_ path: String) -> Attempt {
    { visit in
      let file = try await visit.domain.fileID(of: path)
      return try await visit.ask(Blocktree_V1_ReadRecordsRequest.with { $0.fileIds = [file] })
    }
  }

  static func sectors(_ path: String) -> Attempt {
    { visit in
      let file = try await visit.domain.fileID(of: path)
      return try await visit.ask(
        Blocktree_V1_ReadSectorsRequest.with {
          $0.fileID = file
          $0.runs = [.with { $0.count = 1 }]
        })
    }
  }

  static let certificates: Attempt = { visit in
    let record = try await visit.domain.record(of: "/shop/list", at: visit.door)
    return try await visit.ask(
      Blocktree_V1_ReadCertificatesRequest.with { $0.digests = [Data(record.content.signerChainDigest.bytes)] })
  }

  static let status: Attempt = { try await $0.ask(Blocktree_V1_SectorServiceStatusRequest()) }

  /// Opens the stream without an operation, as ``Files/session`` does.
  static let session: Attempt = { try await $0.ask(Blocktree_V1_SectorServiceSessionRequest()) }

  // MARK: Sessions and numbers

  static let openSession: Attempt = { try await $0.ask(Blocktree_V1_SectorServiceOpenSessionRequest()) }

  /// Opens a session in the name of the owner of the directory.
  static let openOthersSession: Attempt = { visit in
    try await visit.ask(
      Blocktree_V1_SectorServiceOpenSessionRequest.with {
        $0.session = Data((0..<16).map { _ in UInt8.random(in: .min ... .max) })
        $0.owner = "/dora"
      })
  }

  /// Asks for the result of an operation of the directory's owner.
  static let findOperation: Attempt = { visit in
    let session = try await visit.domain.withConnection(to: visit.door, as: .directoryOwner) { connection in
      try await Blocktree_V1_SectorService.Client(wrapping: connection.client).openSession(.init()).session
    }
    return try await visit.ask(
      Blocktree_V1_FindOperationRequest.with {
        $0.operation.session = session
        $0.operation.sequence = 1
        $0.owner = "/dora"
      })
  }

  static let allocateInodes: Attempt = {
    try await $0.ask(Blocktree_V1_AllocateInodesRequest.with { $0.count = 1 })
  }

  static let allocateGeneration: Attempt = {
    try await $0.ask(
      Blocktree_V1_AllocateGenerationRequest.with {
        $0.claim = Data((0..<16).map { _ in UInt8.random(in: .min ... .max) })
      })
  }

  // MARK: Commits

  /// Commits another version of a file that belongs to the owner.
  private static func committing(
    _ make: @escaping @Sendable (String, Visit) async throws -> Blocktree_V1_CommitRequest,
    to subject: @escaping @Sendable (Visit) async throws -> String = { try await $0.file() }
  ) -> Attempt {
    { visit in
      let path = try await subject(visit)
      let before = try await visit.domain.directoryOwner.stat(path)
      return try await visit.ask(try await make(path, visit))
        .changing {
          // After a removal that bypassed the filesystem service, `stat` fails.
          let after = try? await visit.domain.directoryOwner.stat(path)
          return after != before
        }
    }
  }

  static let writeFile = committing { path, visit in
    let record = try await visit.record(
      of: path, content: { $0.modified = FileTime(sinceEpoch: $0.modified.sinceEpoch + 1) })
    return .with { $0.records = [record] }
  }

  static let setMode = committing { path, visit in
    let record = try await visit.record(of: path, attributes: { $0.rules.mode = Mode(truncating: 0o666) })
    return .with { $0.records = [record] }
  }

  /// Writes the names in a directory.
  static let writeDirectory = committing { path, visit in
    let record = try await visit.record(
      of: path, content: { $0.modified = FileTime(sinceEpoch: $0.modified.sinceEpoch + 1) })
    return .with { $0.records = [record] }
  } to: { visit in
    try await visit.subject { try await visit.domain.directoryOwner.makeDirectory($0) }
  }

  static func remove(in directory: String) -> Attempt {
    committing { path, visit in
      let file = try await visit.domain.fileID(of: path)
      return .with { $0.removals = [file] }
    } to: { visit in
      try await visit.file(in: directory)
    }
  }

  /// Removes a user's credential.
  static let removeCredential = committing { path, visit in
    let file = try await visit.domain.fileID(of: path)
    return .with { $0.removals = [file] }
  } to: { visit in
    try await visit.subject(in: "/drop") { path in
      let credential = try visit.domain.newCredential(at: path)
      try await visit.domain.add(credential)
    }
  }

  /// Delegates a directory to the cluster of this generation.
  static let delegate: Attempt = { visit in
    let record = try await visit.record(of: "/shop", attributes: { $0.servedByGeneration = 999 })
    return try await visit.ask(Blocktree_V1_CommitRequest.with { $0.records = [record] })
      .changing { try await visit.domain.rootOwner.stat("/shop").servedByGeneration != nil }
  }

  /// Whether a credential for a path is known.
  private static func isKnown(_ path: String, _ visit: Visit) async throws -> Bool {
    try await visit.domain.withConnection(to: .front, as: .process) { connection in
      let discovery = Blocktree_V1_DiscoveryService.Client(wrapping: connection.client)
      return try await !discovery.readCredential(.with { $0.path = path }).credential.credential.isEmpty
    }
  }

  static let addCredential: Attempt = { visit in
    let path = visit.domain.newName(in: "/drop")
    let credential = try visit.domain.newCredential(at: path).bytes
    let record = try await visit.record(of: credential, in: "/drop")
    return try await visit.ask(Blocktree_V1_CommitRequest.with { $0.records = [record] })
      .changing { try await Self.isKnown(path, visit) }
  }

  /// Adds the same file that was removed. Any caller may have kept a copy.
  static let addRemoved: Attempt = { visit in
    let record = try await visit.record(of: visit.domain.removedCredential, in: "/")
    return try await visit.ask(Blocktree_V1_CommitRequest.with { $0.records = [record] })
      .changing { try await Self.isKnown("/rex", visit) }
  }

  // MARK: Calls of filesystem services

  /// Removes a task that does not exist. A caller who may do that may store a task, too.
  static let setTask: Attempt = { visit in
    try await visit.ask(Blocktree_V1_SetTaskRequest.with { $0.id = "none" })
  }

  static let findKeyUse: Attempt = { try await $0.ask(Blocktree_V1_FindKeyUseRequest()) }

  static func reportRemoval(_ path: String) -> Attempt {
    { try await $0.ask(Blocktree_V1_ReportRemovalRequest.with { $0.principal = path }) }
  }

  static let findShares: Attempt = { try await $0.ask(Blocktree_V1_FindSharesRequest()) }

  /// Freezes the cluster, so that nothing can be changed any more.
  static let freeze: Attempt = { visit in
    func send(_ state: Blocktree_V1_FreezeState, as party: Party) async throws {
      try await visit.domain.withConnection(to: visit.door, as: party) { connection in
        _ = try await Blocktree_V1_SectorService.Client(wrapping: connection.client)
          .setFreeze(.with { $0.state = state })
      }
    }
    let outcome = try await visit.ask(Blocktree_V1_SetFreezeRequest.with { $0.state = .frozen }).changing {
      try await visit.domain.withConnection(to: visit.door, as: .process) { connection in
        try await Blocktree_V1_SectorService.Client(wrapping: connection.client).status(.init()).freeze != .open
      }
    }
    if outcome.hasChanged == true { try await send(.open, as: .process) }
    return outcome
  }

  static func findCredentials(_ directory: String) -> Attempt {
    { visit in
      let file = try await visit.domain.fileID(of: directory)
      return try await visit.ask(Blocktree_V1_FindCredentialsRequest.with { $0.directory = file })
    }
  }

  /// Takes a lock that keeps the owner from using a file.
  static let lock: Attempt = { visit in
    let file = try await visit.domain.fileID(of: try await visit.file())
    return try await visit.ask(
      Blocktree_V1_ChangeLockRequest.with {
        $0.fileID = file
        $0.holder = Data((0..<16).map { _ in UInt8.random(in: .min ... .max) })
        $0.kind = .exclusive
        $0.owner = "/dora"
      })
  }

  static let findLock: Attempt = { visit in
    let file = try await visit.domain.fileID(of: try await visit.file())
    return try await visit.ask(
      Blocktree_V1_FindLockRequest.with {
        $0.fileID = file
        $0.holder = Data((0..<16).map { _ in UInt8.random(in: .min ... .max) })
        $0.kind = .exclusive
      })
  }

  static let keepOpen: Attempt = { visit in
    let file = try await visit.domain.fileID(of: try await visit.file())
    return try await visit.ask(
      Blocktree_V1_KeepLocksRequest.with {
        $0.opened = [
          .with {
            $0.fileID = file
            $0.opening = Data((0..<16).map { _ in UInt8.random(in: .min ... .max) })
          }
        ]
      })
  }

  static let keepLocks: Attempt = {
    try await $0.ask(
      Blocktree_V1_KeepLocksRequest.with { $0.holders = [Data((0..<16).map { _ in UInt8.random(in: .min ... .max) })] })
  }
}
