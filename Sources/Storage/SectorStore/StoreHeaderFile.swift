// SPDX-License-Identifier: Apache-2.0

private import Support

/// The header of an open store, and the only way to replace its file.
final class StoreHeaderFile: Sendable {
  private let directory: String
  private let files: any FileLayer
  /// The lock is held while the file is read or replaced.
  private let header: Mutex<StoreHeader>

  init(_ header: StoreHeader, in directory: String, files: any FileLayer) {
    self.header = Mutex(header)
    self.directory = directory
    self.files = files
  }

  /// Durably gives the file the present format, unless it has it. Older programs refuse the store from then on.
  func raiseFormat() throws(FileError) {
    try self.header.withLock { header throws(FileError) in
      if header.format == StoreHeader.currentFormat { return }
      var raised: StoreHeader = header
      raised.format = StoreHeader.currentFormat
      try raised.write(to: self.directory, files: self.files)
      header = raised
    }
  }

  func rewrite() throws(FileError) {
    try self.header.withLock { header throws(FileError) in try header.write(to: self.directory, files: self.files) }
  }

  /// Reads the file from the disk.
  var isDamaged: Bool {
    self.header.withLock { header in
      guard let file = try? self.files.open(self.directory + "/" + StoreHeader.fileName, create: false) else {
        return true
      }
      file.dropPageCache(byteCount: 0, at: 0)
      return (try? file.readUpTo(count: 4_096, at: 0)) != header.encoded()
    }
  }
}
