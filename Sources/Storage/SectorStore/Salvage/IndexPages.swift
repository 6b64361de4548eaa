// SPDX-License-Identifier: Apache-2.0

/// The pages of an index as of its last intact transaction, read without SQLite, which would change the files and stop
/// at the first damage. The format is described in "Database File Format" at sqlite.org.
struct IndexPages {
  private let main: UnreliableFile?
  private let log: UnreliableFile?
  /// The offsets of the pages that SQLite's write-ahead log replaces.
  private var logOffsets: [Int: Int] = [:]
  /// Pages are numbered from 1.
  private(set) var count: Int

  static let pageBytes: Int = 4_096
  /// SQLite takes its locks on the bytes at 1 GiB. Their page is neither in a tree nor free.
  static let lockPage: Int = (1 << 30) / pageBytes + 1
  private static let logHeaderBytes: Int = 32
  private static let frameHeaderBytes: Int = 24

  init(in directory: String, readsLog: Bool = true) throws(StoreError) {
    self.main = try UnreliableFile(directory + "/index.sqlite")
    self.log = readsLog ? try UnreliableFile(directory + "/index.sqlite-wal") : nil
    self.count = (self.main?.byteCount ?? 0) / Self.pageBytes
    if let log { self.readCommittedFrames(of: log) }
  }

  /// Nil if there is no such page.
  subscript(number: Int) -> [UInt8]? {
    guard number >= 1, number <= self.count else { return nil }
    if let offset = self.logOffsets[number] { return self.log?.read(Self.pageBytes, at: offset) }
    return self.main?.read(Self.pageBytes, at: (number - 1) * Self.pageBytes)
  }

  private mutating func readCommittedFrames(of log: UnreliableFile) {
    let header: [UInt8] = log.read(Self.logHeaderBytes, at: 0)
    var sums: [UInt32] = [0, 0]
    func isIntact(_ parts: ArraySlice<UInt8>..., stated: ArraySlice<UInt8>) -> Bool {
      for part in parts { Self.add(part, to: &sums, isBigEndian: header[3] & 1 == 1) }
      return sums.map(Int.init) == [0, 4].map { stated.bigEndianNumber(4, at: $0) }
    }
    guard header.bigEndianNumber(4, at: 0) | 1 == 0x377f_0683, isIntact(header[..<24], stated: header[24...]) else {
      return
    }
    let frameBytes: Int = Self.frameHeaderBytes + Self.pageBytes
    var uncommitted: [Int: Int] = [:]
    for offset in stride(from: Self.logHeaderBytes, through: log.byteCount - frameBytes, by: frameBytes) {
      let frame: [UInt8] = log.read(frameBytes, at: offset)
      guard frame[8..<16] == header[16..<24], isIntact(frame[..<8], frame[24...], stated: frame[16..<24]) else { break }
      uncommitted[frame.bigEndianNumber(4, at: 0)] = offset + Self.frameHeaderBytes
      // Only the last frame of a transaction has the number of pages.
      guard case let count = frame.bigEndianNumber(4, at: 4), count > 0 else { continue }
      self.count = count
      self.logOffsets.merge(exchange(&uncommitted, with: [:])) { _, new in new }
    }
  }

  private static func add(_ bytes: ArraySlice<UInt8>, to sums: inout [UInt32], isBigEndian: Bool) {
    bytes.withUnsafeBytes { raw in
      for number in 0..<raw.count / 4 {
        let word: UInt32 = raw.loadUnaligned(fromByteOffset: 4 * number, as: UInt32.self)
        sums[number & 1] &+= (isBigEndian ? word.bigEndian : word.littleEndian) &+ sums[~number & 1]
      }
    }
  }
}

extension Collection<UInt8> where Index == Int {
  /// An unsigned number of at most four bytes. Bytes beyond the end are left out.
  func bigEndianNumber(_ byteCount: Int, at offset: Int) -> Int {
    self.dropFirst(offset).prefix(byteCount).reduce(0) { $0 << 8 | Int($1) }
  }
}
