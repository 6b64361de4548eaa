// SPDX-License-Identifier: Apache-2.0

/// The content of a log entry on the disk: a change with the slots of its blocks, or data that only concerns the
/// cluster.
enum LogContent: Sendable {
  case change(LoggedChange)
  /// Begins a leader's term, and changes nothing.
  case noop
  /// The members of the cluster from here on, in the encoding of the layer above.
  case membership([UInt8])

  /// First bytes of a payload that no version of ``LoggedChange`` uses.
  private static let noopMark: UInt8 = 0x80
  private static let membershipMark: UInt8 = 0x81

  func encoded() -> [UInt8] {
    switch self {
    case .change(let body): body.encoded()
    case .noop: [Self.noopMark]
    case .membership(let bytes): [Self.membershipMark] + bytes
    }
  }

  /// Decodes the payload of a log entry; nil if the bytes are not a valid encoding.
  init?(encoded bytes: [UInt8]) {
    switch bytes.first {
    case Self.noopMark:
      guard bytes.count == 1 else { return nil }
      self = .noop
    case Self.membershipMark: self = .membership(Array(bytes.dropFirst()))
    default:
      guard let body = LoggedChange(encoded: bytes) else { return nil }
      self = .change(body)
    }
  }

  /// Whether block bytes in the entry have the length of their blocks.
  func hasValidBlockLengths(_ configuration: StoreConfiguration) -> Bool {
    guard case .change(let body) = self, !body.inlinedBlockBytes.isEmpty else { return true }
    return zip(body.blocks, body.inlinedBlockBytes).allSatisfy { placed, bytes in
      bytes.count == placed.checksums.count * configuration.blockSize(level: placed.level)
    }
  }

  func header(term: UInt64, logBytes: Int, _ configuration: StoreConfiguration) -> LogEntryHeader {
    switch self {
    case .change(let body):
      let blockBytes: Int = body.blocks.reduce(0) { $0 + $1.checksums.count * configuration.blockSize(level: $1.level) }
      return LogEntryHeader(term: term, kind: .change, changeByteCount: logBytes + blockBytes)
    case .noop: return LogEntryHeader(term: term, kind: .noop, changeByteCount: 0)
    case .membership(let bytes): return LogEntryHeader(term: term, kind: .membership(bytes), changeByteCount: 0)
    }
  }

  /// The slots of the blocks.
  var blocks: [LoggedChange.BlockPlacement] {
    if case .change(let body) = self { body.blocks } else { [] }
  }
}
