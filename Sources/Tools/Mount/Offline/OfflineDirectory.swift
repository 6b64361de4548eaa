// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Trust

/// The names in a directory, as the domain last listed them.
struct OfflineDirectory: Hashable, Sendable {
  struct Entry: Hashable, Sendable {
    var id: FileID
    var type: FileType
    /// Nil if the domain did not describe the file.
    var info: FileInfo?
    /// An older version of the file that has the same content as `info`; 0 if none is known.
    var sameContentVersion: UInt64 = 0
    /// The target of a symbolic link.
    var linkTarget: String?
    /// The file that had this name before. The copy shows it until the content of the present file has arrived.
    var replacedID: FileID?

    /// Whether the file has content to copy.
    var hasContent: Bool { self.type == .file }
  }

  private static let label = "blocktree/offline/directory"
  private static let encodedInfoByteCountMax = 1 << 20

  var info: FileInfo
  var entries: [PathComponent: Entry] = [:]

  init(_ info: FileInfo) { self.info = info }

  /// Calls `body` for each entry below a directory.
  ///
  /// - Parameter read: returns a directory; nil if it was not copied.
  static func walk(
    _ root: FileID, at path: TreePath, read: (FileID) throws -> OfflineDirectory?,
    _ body: (TreePath, Entry) throws -> Void
  ) throws {
    var (queue, seen) = ([(root, path)], Set([root]))
    while let (id, path) = queue.popLast() {
      for (name, entry) in try read(id)?.entries ?? [:] {
        guard let path = try? path.appending(name) else { continue }
        if entry.type == .directory, seen.insert(entry.id).inserted { queue.append((entry.id, path)) }
        try body(path, entry)
      }
    }
  }

  func encoded() throws -> [UInt8] {
    var writer = CanonicalWriter(label: Self.label)
    writer.write(bytes: try self.info.encoded())
    writer.write(count: self.entries.count)
    for (name, entry) in self.entries {
      writer.write(bytes: name.bytes)
      writer.write(entry.id.generation)
      writer.write(entry.id.inode)
      writer.write(UInt32(truncatingIfNeeded: entry.type.rawValue))
      writer.write(bytes: try entry.info?.encoded() ?? [])
      writer.write(entry.sameContentVersion)
      writer.write(entry.linkTarget ?? "")
    }
    // Replaced files come last, and a stored directory may end before them.
    for (name, entry) in self.entries {
      guard let id = entry.replacedID else { continue }
      writer.write(bytes: name.bytes)
      writer.write(id.generation)
      writer.write(id.inode)
    }
    return writer.bytes
  }

  init(encoded bytes: [UInt8]) throws {
    var reader = try CanonicalReader(bytes, label: Self.label)
    self.info = try FileInfo(encoded: reader.bytes(countMax: Self.encodedInfoByteCountMax))
    let count = try reader.count(max: MountLimits.namesPerListingMax)
    for _ in 0..<count {
      let name = try PathComponent(bytes: reader.bytes(countMax: PathComponent.byteCountMax))
      let id = FileID(generation: try reader.integer(), inode: try reader.integer())
      var entry = Entry(id: id, type: FileType(rawValue: Int(try reader.integer(UInt32.self))))
      let info = try reader.bytes(countMax: Self.encodedInfoByteCountMax)
      entry.info = info.isEmpty ? nil : try FileInfo(encoded: info)
      entry.sameContentVersion = try reader.integer()
      let target = try reader.text(byteCountMax: TreePath.byteCountMax)
      entry.linkTarget = target.isEmpty ? nil : target
      self.entries[name] = entry
    }
    while !reader.isAtEnd {
      let name = try PathComponent(bytes: reader.bytes(countMax: PathComponent.byteCountMax))
      let id = FileID(generation: try reader.integer(), inode: try reader.integer())
      self.entries[name]?.replacedID = id
    }
  }
}
