// SPDX-License-Identifier: Apache-2.0

private import Glibc

extension LocalFile {
  /// The most ranges of data to look up before an upload. The rest of the file counts as data.
  private static let countedRangesMax: Int = 1 << 20

  /// The bytes from a descriptor's position to its end; nil unless it is a regular file.
  static func remainingByteCount(_ descriptor: Int32) -> UInt64? {
    guard let description = try? self.describe(descriptor, "local file"), description.kind == .file,
      let position = UInt64(exactly: lseek(descriptor, 0, SEEK_CUR))
    else { return nil }
    return description.size - min(position, description.size)
  }

  /// The bytes of the sectors that a copy of a sparse file stores. Changes the descriptor's position.
  static func storedByteCount(_ descriptor: Int32, size: UInt64, sectorSize: UInt64) -> UInt64 {
    var (offset, holes): (UInt64, UInt64) = (0, 0)
    for _ in 0..<self.countedRangesMax {
      guard offset < size else { break }
      let data = self.nextDataRangeOrEnd(descriptor, from: Int64(clamping: offset))
      let start: UInt64 = max(min(UInt64(clamping: data.lowerBound), size), offset)
      holes += (start - offset) / sectorSize * sectorSize
      let end: UInt64 = max(min(UInt64(clamping: data.upperBound), size), start + 1)
      offset = (end + sectorSize - 1) / sectorSize * sectorSize
    }
    return size - holes
  }
}
