// SPDX-License-Identifier: Apache-2.0

internal import Foundation
private import Glibc

/// Files of this machine that the tour stores and searches.
enum DemoFiles {
  static let fileCountMax = 400
  static let byteCountMax = 32 << 20

  /// A regular file below the directory that is stored.
  struct RegularFile: Sendable {
    /// Relative to the source, without a leading slash.
    let path: String
    let byteCount: Int
  }

  /// A directory tree: its directories, parents first, and files.
  struct Tree: Sendable {
    var directories: [String] = []
    var files: [RegularFile] = []

    var byteCount: Int { self.files.reduce(0) { $0 + $1.byteCount } }
  }

  static func makeTemporaryDirectory() throws -> String {
    let parent = FileManager.default.temporaryDirectory.path
    var template = Array("\(parent)/blocktree-demo.XXXXXX".utf8CString)
    guard mkdtemp(&template) != nil else { throw DemoFailure("no temporary directory can be made in \(parent)") }
    return String(decoding: template.dropLast().map { UInt8(bitPattern: $0) }, as: UTF8.self)
  }

  /// Writes random bytes, which can be neither compressed nor guessed.
  static func writeRandom(_ byteCount: Int, to path: String) throws {
    var random = SystemRandomNumberGenerator()
    var bytes: [UInt8] = []
    bytes.reserveCapacity(byteCount)
    while bytes.count < byteCount { withUnsafeBytes(of: random.next()) { bytes.append(contentsOf: $0) } }
    try Data(bytes).write(to: URL(fileURLWithPath: path))
  }

  static func removeTree(_ path: String) {
    try? FileManager.default.removeItem(atPath: path)
  }

  /// The sources of this project when the demo runs in its directory, otherwise documentation.
  static func defaultSource() throws -> String {
    for candidate in ["Sources", "/usr/share/doc", "/usr/share"] {
      let manifest = candidate == "Sources" ? "Package.swift" : candidate
      if FileManager.default.fileExists(atPath: manifest), FileManager.default.fileExists(atPath: candidate) {
        return candidate
      }
    }
    throw DemoFailure("name a directory tree with --source")
  }

  /// The contents of a directory, up to the limits of the tour, without symbolic links and unreadable files.
  static func listTree(_ root: String) throws -> Tree {
    var isDirectory: ObjCBool = false
    guard FileManager.default.fileExists(atPath: root, isDirectory: &isDirectory), isDirectory.boolValue else {
      throw DemoFailure("\(root) is not a directory")
    }
    var tree = Tree()
    var byteCount = 0
    var queue = [""]
    while let directory = queue.popLast() {
      let prefix = directory.isEmpty ? "" : directory + "/"
      for name in (try? FileManager.default.contentsOfDirectory(atPath: "\(root)/\(directory)"))?.sorted() ?? [] {
        let path = prefix + name
        var status = stat()
        guard lstat("\(root)/\(path)", &status) == 0 else { continue }
        switch status.st_mode & S_IFMT {
        case S_IFDIR where tree.files.count < Self.fileCountMax:
          tree.directories.append(path)
          queue.append(path)
        case S_IFREG:
          let size = Int(status.st_size)
          guard tree.files.count < Self.fileCountMax, byteCount + size <= Self.byteCountMax,
            access("\(root)/\(path)", R_OK) == 0
          else { continue }
          byteCount += size
          tree.files.append(RegularFile(path: path, byteCount: size))
        default: continue
        }
      }
    }
    guard tree.files.contains(where: { $0.byteCount > 8_192 }) else {
      throw DemoFailure("\(root) has no file of more than 8 KiB to show")
    }
    return tree
  }

  static func read(_ path: String) throws -> [UInt8] {
    guard let data = FileManager.default.contents(atPath: path) else { throw DemoFailure("\(path) cannot be read") }
    return Array(data)
  }

  // MARK: Searching

  /// The position where bytes were found.
  struct FilePosition: Sendable {
    let file: String
    let offset: Int
  }

  static func allFiles(_ root: String) -> [String] {
    let names = FileManager.default.subpaths(atPath: root) ?? []
    return names.map { "\(root)/\($0)" }.filter { path in
      var status = stat()
      return lstat(path, &status) == 0 && status.st_mode & S_IFMT == S_IFREG
    }
  }

  /// Searches files for patterns. Returns the first position of each pattern, by its index.
  static func search(_ files: [String], for patterns: [[UInt8]]) throws -> [Int: FilePosition] {
    var found: [Int: FilePosition] = [:]
    for file in files {
      let bytes = try Data(contentsOf: URL(fileURLWithPath: file), options: .alwaysMapped)
      bytes.withUnsafeBytes { bytes in
        for range in Self.nonzeroRanges(bytes) {
          guard let start = bytes.baseAddress?.advanced(by: range.lowerBound) else { continue }
          for (number, pattern) in patterns.enumerated() where found[number] == nil {
            if let offset = Self.find(pattern, in: start, count: range.count) {
              found[number] = FilePosition(file: file, offset: range.lowerBound + offset)
            }
          }
        }
      }
    }
    return found
  }

  /// Returns the offset of a pattern; nil if it does not occur.
  private static func find(_ pattern: [UInt8], in bytes: UnsafeRawPointer, count: Int) -> Int? {
    guard let first = pattern.first else { return nil }
    var offset = 0
    while count - offset >= pattern.count {
      guard let hit = memchr(bytes + offset, Int32(first), count - offset - pattern.count + 1) else { return nil }
      offset = UnsafeRawPointer(hit) - bytes
      if memcmp(hit, pattern, pattern.count) == 0 { return offset }
      offset += 1
    }
    return nil
  }

  /// The parts of a file that are not all zeros. A store allocates its files long before it uses them.
  private static func nonzeroRanges(_ bytes: UnsafeRawBufferPointer) -> [Range<Int>] {
    let step = 64 << 10
    let zeros = [UInt8](repeating: 0, count: step)
    var ranges: [Range<Int>] = []
    for start in stride(from: 0, to: bytes.count, by: step) {
      let end = min(start + step, bytes.count)
      guard let address = bytes.baseAddress, memcmp(address.advanced(by: start), zeros, end - start) != 0 else {
        continue
      }
      if let last = ranges.last, last.upperBound == start {
        ranges[ranges.count - 1] = last.lowerBound..<end
      } else {
        ranges.append(start..<end)
      }
    }
    return ranges
  }

  static func flipBit(_ position: FilePosition) throws {
    let file = open(position.file, O_RDWR | O_CLOEXEC)
    guard file >= 0 else { throw DemoFailure("\(position.file) cannot be opened") }
    defer { close(file) }
    var byte: UInt8 = 0
    guard pread(file, &byte, 1, off_t(position.offset)) == 1 else {
      throw DemoFailure("\(position.file) cannot be read")
    }
    byte ^= 1
    guard pwrite(file, &byte, 1, off_t(position.offset)) == 1 else {
      throw DemoFailure("\(position.file) cannot be written")
    }
  }
}
