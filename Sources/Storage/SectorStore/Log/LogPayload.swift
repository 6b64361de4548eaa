// SPDX-License-Identifier: Apache-2.0

/// The payload of a log entry.
package enum LogPayload: Sendable {
  /// A change of the store.
  case change(Change)
  /// Contains no data for the store.
  case noop
  /// The cluster's membership, in an encoding of the layer above; up to 64 KiB.
  case membership([UInt8])
}

extension Change {
  // The encoding of a change for other members, version 1: this version (UInt8), the term (UInt64), the blocks preceded
  // by their count (UInt32), and then the rest of the change, encoded like a log entry without blocks.
  private static let memberEncodingVersion: UInt8 = 1

  /// The encoding of the change for other members, without the bytes of the blocks, which are sent separately.
  /// Checksums of blocks are not sent: the receiver computes its own.
  package func encodedForMembers() -> [UInt8] {
    var writer = ByteWriter()
    writer.bytes.reserveCapacity(32 + LoggedChange.byteCountMaxWithoutBlocks(of: self))
    writer.append(Self.memberEncodingVersion)
    writer.append(self.term)
    writer.append(UInt32(self.blocks.count))
    for block in self.blocks {
      writer.append(block.inode)
      writer.append(block.level)
      writer.append(block.firstIndex)
      writer.append(UInt32(block.count))
    }
    LoggedChange(self, blocks: []).encode(to: &writer)
    return writer.bytes
  }

  /// Decodes a change. Returns nil if the bytes are not a valid encoding, if `blocks` does not match the blocks that
  /// the change names, or if the change breaks a rule that does not depend on the store's contents. Uses no more memory
  /// than a small multiple of its input.
  ///
  /// - Parameters:
  ///   - blocks: the bytes of all blocks, in the order in which the change names them.
  ///   - configuration: the configuration of the store that will apply the change.
  package init?(encoded bytes: ArraySlice<UInt8>, blocks: ArraySlice<UInt8>, configuration: StoreConfiguration) {
    var reader = ByteReader(bytes)
    do throws(ByteReader.Malformed) {
      guard try reader.read(UInt8.self) == Self.memberEncodingVersion else { return nil }
      self.init(term: try reader.read())
      var rest = blocks
      for _ in 0..<(try reader.readCount(itemSize: 21)) {
        self.blocks.append(try Self.decodeReceivedBlockWrite(&reader, from: &rest, configuration))
      }
      guard rest.isEmpty, let body = LoggedChange(rest: &reader), body.blocks.isEmpty else { return nil }
      self.conditions = body.conditions
      self.records = body.records
      self.truncations = body.truncations
      self.sessionsOpened = body.sessionsOpened
      self.operations = body.operations
      self.certificates = body.certificates
      self.facts = body.facts
      self.callerData = body.callerData
    } catch {
      return nil
    }
    // The leader checks this before it proposes a change, so a sender of an invalid one is faulty.
    guard self.fault(configuration) == nil else { return nil }
  }

  private static func decodeReceivedBlockWrite(
    _ reader: inout ByteReader, from rest: inout ArraySlice<UInt8>, _ configuration: StoreConfiguration
  ) throws(ByteReader.Malformed) -> BlockRangeWrite {
    let inode: UInt64 = try reader.read()
    let level: UInt8 = try reader.read()
    let index: UInt64 = try reader.read()
    let blockSize = configuration.blockSize(level: level)
    let byteCount = Int(try reader.read(UInt32.self)) * blockSize
    guard byteCount > 0, byteCount <= rest.count else { throw ByteReader.Malformed() }
    defer { rest = rest.dropFirst(byteCount) }
    return BlockRangeWrite(
      inode: inode, level: level, index: index, bytes: rest.prefix(byteCount), blockSize: blockSize)
  }
}
