// SPDX-License-Identifier: Apache-2.0

package import BlocktreeSchema
internal import Foundation
package import Inodes
internal import SwiftProtobuf
internal import Trust

// Conversions between locks and their schema.

extension LockRequest {
  package init(_ message: Blocktree_V1_ChangeLockRequest) throws(SectorError) {
    guard let holder = LockHolder(bytes: message.holder) else { throw .invalid(field: "holder") }
    guard let owner = try? TreePath(parsing: message.owner) else { throw .invalid(field: "owner") }
    self.init(
      holder: holder, kind: try LockKind.parse(message.kind),
      range: try Self.range(offset: message.offset, length: message.length), owner: owner, queues: message.queues,
      former: try LockHolder.parseReplacedHolder(message.formerHolder))
  }

  /// - Parameter length: 0 for everything up to the end.
  package static func range(offset: UInt64, length: UInt64) throws(SectorError) -> Range<UInt64> {
    let (end, overflows) = offset.addingReportingOverflow(length)
    guard !overflows, offset < .max else { throw .invalid(field: "length") }
    return offset..<(length == 0 ? .max : end)
  }
}

extension LockHolder {
  /// Parses the holder whose locks a request takes over. Returns nil if the field is empty.
  package static func parseReplacedHolder(_ bytes: some Collection<UInt8>) throws(SectorError) -> LockHolder? {
    if bytes.isEmpty { return nil }
    guard let holder = LockHolder(bytes: bytes) else { throw .invalid(field: "former_holder") }
    return holder
  }
}

extension ConflictingLock {
  package init(_ message: Blocktree_V1_FileLock) throws(SectorError) {
    guard let kind = try LockKind.parse(message.kind), let owner = try? TreePath(parsing: message.owner) else {
      throw .invalid(field: "lock")
    }
    self.init(
      kind: kind, range: try LockRequest.range(offset: message.offset, length: message.length), owner: owner)
  }

  package var message: Blocktree_V1_FileLock {
    .with {
      $0.kind = self.kind.message
      $0.offset = self.range.lowerBound
      $0.length = self.range.schemaLength
      $0.owner = self.owner.description
    }
  }
}

extension Range<UInt64> {
  /// The length of a locked range in the schema: 0 for everything up to the end.
  package var schemaLength: UInt64 { self.upperBound == .max ? 0 : self.upperBound - self.lowerBound }
}

extension LockKind {
  package var message: Blocktree_V1_LockKind {
    switch self {
    case .shared: .shared
    case .exclusive: .exclusive
    }
  }

  /// Returns nil for `none`, which stands for the release of a lock.
  package static func parse(_ message: Blocktree_V1_LockKind) throws(SectorError) -> LockKind? {
    switch message {
    case .none: nil
    case .shared: .shared
    case .exclusive: .exclusive
    case .unspecified, .UNRECOGNIZED: throw .invalid(field: "kind")
    }
  }
}

extension Blocktree_V1_ChangeLockRequest {
  package init(_ request: LockRequest, on file: FileID) {
    self.init()
    self.fileID = file.message
    self.holder = Data(request.holder.bytes)
    self.kind = request.kind?.message ?? Blocktree_V1_LockKind.none
    self.offset = request.range.lowerBound
    self.length = request.range.schemaLength
    self.owner = request.owner.description
    self.queues = request.queues
    if let former = request.formerHolder { self.formerHolder = Data(former.bytes) }
  }
}

extension Duration {
  /// The duration in whole milliseconds, rounded down, for the schema.
  package var milliseconds: UInt32 {
    UInt32(clamping: self.components.seconds * 1_000 + self.components.attoseconds / 1_000_000_000_000_000)
  }
}
