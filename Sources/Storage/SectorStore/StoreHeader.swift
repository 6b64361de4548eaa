// SPDX-License-Identifier: Apache-2.0

internal import Glibc

/// The file `store` in a store's directory: lines of text with its format, and the settings that never change.
struct StoreHeader: Equatable {
  /// One more than the ``StoreVersion``, because stores of version 1 have format 1 or 2.
  static let currentFormat: UInt32 = StoreVersion.current + 1

  /// No entry in the store needs a later format. All formats up to ``currentFormat`` are read in the same way.
  var format: UInt32 = Self.currentFormat
  var generation: UInt64
  var sectorSize: Int
  var dataFileBytes: Int
  /// When the store was created, in seconds since 1970.
  var created: Int64
  /// Identifies this store among the members of a cluster. A store that is created again is another member, because it
  /// has lost the promises of the previous one.
  var memberID: UInt64

  static let fileName = "store"
  private static let title = "blocktree-store"

  init(_ configuration: StoreConfiguration) {
    self.generation = configuration.generation
    self.sectorSize = configuration.sectorSize
    self.dataFileBytes = configuration.dataFileBytes
    self.created = Int64(time(nil))
    self.memberID = configuration.presetMemberID ?? .random(in: 1 ... .max)
  }

  func encoded() -> [UInt8] {
    let text = """
      \(Self.title) \(self.format)
      generation \(Int64(bitPattern: self.generation))
      sector-size \(self.sectorSize)
      node-size \(StoreConfiguration.nodeSize)
      data-file-bytes \(self.dataFileBytes)
      created \(self.created)
      member \(Int64(bitPattern: self.memberID))

      """
    return Array((text + "checksum \(Checksum.of(Array(text.utf8)))\n").utf8)
  }

  init(encoded bytes: [UInt8]) throws(StoreError) {
    let text = String(decoding: bytes, as: UTF8.self)
    let lines = text.split(separator: "\n")
    guard let first = lines.first, first.hasPrefix(Self.title + " "),
      let version = UInt32(first.dropFirst(Self.title.count + 1))
    else { throw .notAStore }
    // Check this before the checksum, which a newer format may compute differently.
    guard version <= Self.currentFormat else { throw .newerFormat(found: version, supported: Self.currentFormat) }
    guard version > 0 else { throw .damaged(.header) }
    self.format = version
    var values: [Substring: Int64] = [:]
    for line in lines.dropFirst().dropLast() {
      let parts = line.split(separator: " ")
      if parts.count == 2, let value = Int64(parts[1]) { values[parts[0]] = value }
    }
    guard let generation = values["generation"], let sectorSize = values["sector-size"],
      let dataFileBytes = values["data-file-bytes"], let created = values["created"], let member = values["member"],
      values["node-size"] == Int64(StoreConfiguration.nodeSize)
    else { throw .damaged(.header) }
    self.generation = UInt64(bitPattern: generation)
    self.sectorSize = Int(sectorSize)
    self.dataFileBytes = Int(dataFileBytes)
    self.created = created
    self.memberID = UInt64(bitPattern: member)
    guard self.encoded() == bytes, Self.isValid(sectorSize: self.sectorSize) else { throw .damaged(.header) }
  }

  /// Writes the header durably. This makes the directory a store, so everything else must be written before.
  func write(to directory: String, files: any FileLayer) throws(FileError) {
    let temporary = directory + "/" + Self.fileName + ".new"
    // Remove an old temporary file: if it were longer, its end would remain.
    if try files.list(directory).contains(Self.fileName + ".new") { try files.remove(temporary) }
    let file = try files.open(temporary, create: true)
    try file.writeAll(self.encoded(), at: 0)
    try file.sync()
    try files.syncDirectory(directory)
    try files.rename(temporary, to: directory + "/" + Self.fileName)
    try files.syncDirectory(directory)
    try files.syncDirectory(Self.parent(of: directory))
  }

  static func parent(of directory: String) -> String {
    var path = directory[...]
    while path.count > 1, path.hasSuffix("/") { path = path.dropLast() }
    guard let slash = path.lastIndex(of: "/") else { return "." }
    return slash == path.startIndex ? "/" : String(path[..<slash])
  }

  static func isValid(sectorSize: Int) -> Bool {
    sectorSize >= 4_096 && sectorSize <= 1 << 20 && sectorSize & (sectorSize - 1) == 0
  }
}
