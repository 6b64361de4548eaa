// SPDX-License-Identifier: Apache-2.0

/// Notes how far the log and the index have been synced. Without it, damage to the end of either looks like a write
/// that a crash has interrupted, and acknowledged changes would vanish unnoticed.
///
/// Each mark is written after the sync that it describes, and is not synced itself. So a mark can be outdated or
/// missing, but is never ahead. The store works without marks, and errors are ignored.
package struct DurabilityMarks: Sendable {
  struct LogEnd: Hashable, Sendable {
    var sequence: UInt64
    var segmentNonce: UInt64
    var offset: Int
    var lastIndex: LogIndex
    var hardState: LogTermAndVote
  }

  /// The marks as they were on opening.
  let logEnd: LogEnd?
  let checkpoint: (index: LogIndex, term: UInt64)?
  private let file: (any StoreFile)?

  static let path: String = "log/marks"
  /// Two threads write the marks, so each has its own half of the file.
  private static let checkpointOffset: Int = 512
  static let byteCountMax: Int = 2 * checkpointOffset

  init(in directory: String, files: any FileLayer) {
    let file: (any StoreFile)? = try? files.open(directory + "/" + Self.path, create: true)
    self.init((try? file?.readUpTo(count: Self.byteCountMax, at: 0)) ?? [], file: file)
  }

  init(_ bytes: [UInt8], file: (any StoreFile)? = nil) {
    self.file = file
    self.logEnd = Self.numbers(7, in: bytes[...]).map { numbers in
      LogEnd(
        sequence: numbers[0], segmentNonce: numbers[1], offset: Int(clamping: numbers[2]),
        lastIndex: LogIndex(numbers[3]),
        hardState: LogTermAndVote(term: numbers[4], vote: numbers[5] == 0 ? nil : numbers[6]))
    }
    self.checkpoint = Self.numbers(2, in: bytes.dropFirst(Self.checkpointOffset)).map { (LogIndex($0[0]), $0[1]) }
  }

  func note(_ end: LogEnd) {
    let state: LogTermAndVote = end.hardState
    let place: [UInt64] = [end.sequence, end.segmentNonce, UInt64(end.offset), end.lastIndex.rawValue]
    self.write(place + [state.term, state.vote == nil ? 0 : 1, state.vote ?? 0], at: 0)
  }

  func noteCheckpoint(_ index: LogIndex, term: UInt64) {
    self.write([index.rawValue, term], at: Self.checkpointOffset)
  }

  private func write(_ numbers: [UInt64], at offset: Int) {
    var writer: ByteWriter = ByteWriter()
    writer.bytes.reserveCapacity(8 * numbers.count + 8)
    for number in numbers { writer.append(number) }
    writer.append(Checksum.of(writer.bytes))
    try? self.file?.writeAll(writer.bytes, at: UInt64(offset))
  }

  private static func numbers(_ count: Int, in bytes: ArraySlice<UInt8>) -> [UInt64]? {
    var reader: ByteReader = ByteReader(bytes)
    let numbers: [UInt64] = (0...count).compactMap { _ in try? reader.read(UInt64.self) }
    guard numbers.count > count, numbers[count] == Checksum.of(Array(bytes.prefix(8 * count))) else { return nil }
    return numbers
  }
}
