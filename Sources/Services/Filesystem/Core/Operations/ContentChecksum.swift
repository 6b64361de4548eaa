// SPDX-License-Identifier: Apache-2.0

internal import NIOCore
internal import SectorStore

/// A checksum of the data and zeros of a write, which does not depend on their division into messages.
///
/// It is not cryptographic, because a client could only deceive itself with a collision.
struct ContentChecksum: Sendable {
  private static let blockByteCount: Int = 4_096

  /// The chained checksum of all whole blocks of data.
  private var blocks: UInt64 = 0
  private var incompleteBlock: [UInt8] = []
  private var dataByteCount: UInt64 = 0
  /// A sum with one term for each zero, which depends on the amount of data before it.
  private var zeros: UInt64 = 0

  mutating func append(_ data: UnsafeRawBufferPointer, zeros count: UInt64) {
    var rest: Slice<UnsafeRawBufferPointer> = data[...]
    while !rest.isEmpty {
      let part = UnsafeRawBufferPointer(rebasing: rest.prefix(Self.blockByteCount - self.incompleteBlock.count))
      rest = rest.dropFirst(part.count)
      if part.count == Self.blockByteCount {
        self.blocks = Checksum.of(part, seed: self.blocks)
      } else {
        self.incompleteBlock.append(contentsOf: part)
        if self.incompleteBlock.count == Self.blockByteCount { (self.blocks, self.incompleteBlock) = (self.data, []) }
      }
    }
    self.dataByteCount &+= UInt64(data.count)
    self.zeros &+= count &* (withUnsafeBytes(of: self.dataByteCount.bigEndian) { Checksum.of($0) } | 1)
  }

  var bytes: [UInt8] {
    [self.data, self.dataByteCount, self.zeros].flatMap { withUnsafeBytes(of: $0.bigEndian, Array.init) }
  }

  private var data: UInt64 { self.incompleteBlock.withUnsafeBytes { Checksum.of($0, seed: self.blocks) } }
}

extension ContentChecksum {
  /// Restores a state from ``writeState(to:)``, which must be the rest of the buffer.
  init?(state: inout ByteBuffer) {
    guard let numbers = state.readMultipleIntegers(as: (UInt64, UInt64, UInt64).self),
      state.readableBytes < Self.blockByteCount
    else { return nil }
    (self.blocks, self.dataByteCount, self.zeros) = numbers
    self.incompleteBlock = Array(state.readableBytesView)
  }

  /// Writes the state, which can contain some of the data.
  func writeState(to buffer: inout ByteBuffer) {
    buffer.writeMultipleIntegers(self.blocks, self.dataByteCount, self.zeros)
    buffer.writeBytes(self.incompleteBlock)
  }
}
