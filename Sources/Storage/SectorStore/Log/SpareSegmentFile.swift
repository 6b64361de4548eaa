// SPDX-License-Identifier: Apache-2.0

/// A file of zeros that becomes a segment of the log. Its blocks are written, not only allocated, because the first
/// write to an unwritten extent costs a journal transaction.
struct SpareSegmentFile: Sendable {
  var files: any FileLayer
  let directory: String
  let name: String
  let byteCount: Int

  private static let stepBytes = 1 << 20

  /// - Parameter isUrgent: whether a caller waits for the file. Otherwise it is synced in steps, so that syncs of the
  ///   log need not wait for all of it.
  func writeZerosInSteps(isUrgent: Bool) throws(FileError) {
    let path = self.directory + "/" + self.name
    do throws(FileError) {
      let file = try self.files.open(path, create: true)
      let zeros = [UInt8](repeating: 0, count: min(self.byteCount, Self.stepBytes))
      var offset = 0
      while offset < self.byteCount {
        let count = min(zeros.count, self.byteCount - offset)
        try file.writeAll(count == zeros.count ? zeros : Array(zeros.prefix(count)), at: UInt64(offset))
        offset += count
        if !isUrgent || offset == self.byteCount { try file.sync() }
      }
    } catch {
      if error == .noSpace || !isUrgent {
        try? self.files.remove(path)
        // Make the removal durable, because the name is used again when the disk has space.
        try? self.files.syncDirectory(self.directory)
      }
      throw error
    }
  }
}
