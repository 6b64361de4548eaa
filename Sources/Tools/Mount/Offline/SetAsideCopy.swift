// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
private import Glibc
internal import Support
package import Trust

/// The objects that an ``OfflineStore`` had when it learned of a recovery, without the files that the domain still has.
///
/// Nothing is ever added, so another process can read them without the store's lock. All methods block.
package struct SetAsideCopy: Sendable {
  struct File: Sendable {
    /// The path below the mounted directory.
    let path: TreePath
    let id: FileID
  }

  private static let prefix: String = "aside-"

  /// Later recoveries have higher numbers.
  package let number: UInt32
  private let folder: String
  private let cipher: OfflineCipher?

  /// False if the files were encrypted for other keys.
  package var isReadable: Bool { self.cipher != nil }

  /// All that a store has, the oldest first.
  package static func all(in store: String, keys: PrincipalKeys, context: ReadcapContext) throws -> [SetAsideCopy] {
    try self.numbers(in: store).map { number in
      let folder = self.folder(number, in: store)
      let cipher = OfflineCipher(keyFile: "\(folder)/\(OfflineStore.keyFile)", keys: keys, context: context)
      return SetAsideCopy(number: number, folder: folder, cipher: cipher)
    }
  }

  /// Sets the folder with a store's objects aside, atomically. It gets a copy of the key, which the store may replace.
  static func create(from objects: String, in store: String) throws {
    let sealed = try LocalFile.readWholeIfSmall("\(store)/\(OfflineStore.keyFile)", limit: 1 << 12)
    try LocalFile.Durable.write(sealed ?? [], to: "\(objects)/\(OfflineStore.keyFile)")
    try OfflineStore.rename(objects, to: self.folder((self.numbers(in: store).last ?? 0) &+ 1, in: store))
    try LocalFile.Durable.synchronize(directory: store)
  }

  static func removeAll(in store: String) throws {
    for number in try self.numbers(in: store) {
      try SetAsideCopy(number: number, folder: self.folder(number, in: store), cipher: nil).remove()
    }
  }

  private static func folder(_ number: UInt32, in store: String) -> String { "\(store)/\(self.prefix)\(number)" }

  private static func numbers(in store: String) throws -> [UInt32] {
    let names = try LocalFile.list(store).filter { $0.hasPrefix(self.prefix) }
    return names.compactMap { UInt32($0.dropFirst(self.prefix.count)) }.sorted()
  }

  var exists: Bool { access(self.folder, F_OK) == 0 }

  package func remove() throws {
    try OfflineStore.removeFiles(in: self.folder)
    rmdir(self.folder)
  }

  func remove(_ file: FileID) { if let path = self.path(of: .content(file)) { unlink(path) } }

  /// The files whose content is here.
  func files() throws -> [File] {
    guard let root = try self.read(.root).flatMap({ FileID(String(decoding: $0, as: UTF8.self)) }) else { return [] }
    var files: [File] = []
    try OfflineDirectory.walk(root, at: .root) {
      try self.read(.directory($0)).map(OfflineDirectory.init(encoded:))
    } _: { path, entry in
      let id = [entry.id, entry.replacedID].compactMap { $0 }.first { self.path(of: .content($0)) != nil }
      if entry.hasContent, let id { files.append(File(path: path, id: id)) }
    }
    return files
  }

  func content(of id: FileID) throws -> OfflineContent? {
    try self.open(.content(id)) { try OfflineContent(of: id, in: $0, $1) }
  }

  /// The file of an object; nil if it does not exist.
  private func path(of object: OfflineObject) -> String? {
    guard let cipher else { return nil }
    let path = self.path(ofFileNamed: cipher.fileName(of: object))
    return access(path, F_OK) == 0 || errno != ENOENT ? path : nil
  }

  func path(ofFileNamed name: String) -> String { "\(self.folder)/\(name)" }

  private func read(_ object: OfflineObject) throws -> [UInt8]? {
    try self.open(object) { try OfflineHeader(of: object, in: $0, $1).bytes }
  }

  private func open<Value>(
    _ object: OfflineObject, _ body: (OfflineDescriptor, OfflineCipher) throws -> Value
  ) throws -> Value? {
    guard let cipher else { return nil }
    do {
      return try body(OfflineDescriptor(self.path(ofFileNamed: cipher.fileName(of: object)), O_RDONLY), cipher)
    } catch let error as BlocktreeError where error.code == .notFound {
      return nil
    }
  }

  // MARK: Decrypting

  /// Writes the files to a folder, durably. Replaces no file, and continues after a file has failed.
  ///
  /// - Returns: the path of each file in `target`, with the error if it was not written.
  package func decrypt(to target: String) throws -> [(path: String, error: (any Error)?)] {
    var folders: Set<String> = []
    let results = try self.files().compactMap { file -> (path: String, error: (any Error)?)? in
      let path = target + file.path.description
      do {
        // A mount may have found the file in the domain meanwhile.
        guard let content = try self.content(of: file.id) else { return nil }
        var folder = target
        for name in file.path.components {
          if folders.insert(folder).inserted { try OfflineStore.makeDirectory(folder) }
          folder += "/\(name)"
        }
        try Self.write(content, to: path)
        return (path, nil)
      } catch { return (path, error) }
    }
    for folder in folders { try LocalFile.Durable.synchronize(directory: folder) }
    return results.sorted { $0.path < $1.path }
  }

  private static func write(_ content: OfflineContent, to path: String) throws {
    let file = try OfflineDescriptor(path, O_WRONLY | O_CREAT | O_EXCL)
    do {
      for offset in content.frameOffsets {
        try file.write(content.read(at: offset, count: OfflineCipher.frameByteCount), at: offset)
      }
      try file.synchronize()
    } catch {
      unlink(path)
      throw error
    }
    // Some filesystems store neither modes nor times.
    chmod(path, mode_t(content.info.mode.rawValue & 0o777 | 0o400))
    let time = timespec(tv_sec: Int(content.info.modified.seconds), tv_nsec: content.info.modified.fraction)
    utimensat(AT_FDCWD, path, [time, time], 0)
  }
}
