// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import Foundation
import Inodes
import SwiftProtobuf
import Testing
import Transport
import Trust

/// Makes records in the caller's own name with valid signatures, as a caller would who bypasses the filesystem service.
extension Visit {
  private var signer: RecordSigner {
    // A caller without a certificate signs with a new key.
    guard let identity else { return RecordSigner(key: SigningKey(), chainDigest: Digest32(sha256: [])) }
    return RecordSigner(key: identity.key, chainDigest: identity.chain.digest)
  }

  /// The next version of the record at a path, with changed parts.
  func record(
    of path: String, content: ((inout ContentPart) -> Void)? = nil,
    attributes: ((inout AttributesPart) -> Void)? = nil
  ) async throws -> Blocktree_V1_InodeRecord {
    var record = try await self.domain.record(of: path, at: self.door)
    record.version = Version(record.version.rawValue + 1)
    record.acceptance = nil
    if let content {
      var part = record.content.part
      part.version = record.version
      part.actingFor = nil
      content(&part)
      record.content = try self.signer.sign(part)
    }
    if let attributes {
      var part = record.attributes.part
      part.version = record.version
      part.actingFor = nil
      attributes(&part)
      record.attributes = try self.signer.sign(part)
    }
    return record.message
  }

  /// A record that puts a credential file into a directory.
  func record(of credential: [UInt8], in directory: String) async throws -> Blocktree_V1_InodeRecord {
    let (parent, file) = (
      try await self.domain.record(of: directory, at: self.door), try await self.domain.newInode(at: self.door)
    )
    let owner = try TreePath(parsing: self.identity?.path ?? "/ann")
    let now = Int64(Date.now.timeIntervalSince1970 * 1e9)
    let content = ContentPart(
      fileID: file, version: 1, sectorSize: parent.content.part.sectorSize, contentID: Array(repeating: 1, count: 16),
      modified: now)
    let attributes = AttributesPart(
      fileID: file, version: 1, type: .credential,
      rules: AccessRules(owner: owner, group: .root, mode: Mode(truncating: 0o644)), changed: now, created: now)
    let links = LinksPart(fileID: file, version: 1, count: 1, parents: [parent.fileID])
    return try InodeRecord(
      fileID: file, version: 1, content: self.signer.sign(content), attributes: self.signer.sign(attributes),
      links: self.signer.sign(links), credential: credential
    ).message
  }
}

extension Domain {
  /// The id of the file at a path, as its owner sees it.
  func fileID(of path: String) async throws -> Blocktree_V1_FileId {
    let file = try await self.directoryOwner.stat(path, followsLink: false).id
    return .with {
      $0.generation = file.generation
      $0.inode = file.inode
    }
  }

  /// The stored record of the file at a path, as read by a process that serves the whole tree.
  func record(of path: String, at door: Door) async throws -> InodeRecord {
    let file = try await self.fileID(of: path)
    return try await self.withConnection(to: door, as: .process) { connection in
      let sectors = Blocktree_V1_SectorService.Client(wrapping: connection.client)
      let records = try await sectors.readRecords(.with { $0.fileIds = [file] }).records
      return try InodeRecord(try #require(records.first))
    }
  }

  /// An inode that no file uses.
  func newInode(at door: Door) async throws -> Inodes.FileID {
    try await self.withConnection(to: door, as: .process) { connection in
      let sectors = Blocktree_V1_SectorService.Client(wrapping: connection.client)
      let block = try await sectors.allocateInodes(.with { $0.count = 1 })
      return try Inodes.FileID(
        .with {
          $0.generation = block.generation
          $0.inode = block.first
        })
    }
  }
}
