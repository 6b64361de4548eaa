// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Trust

/// Finds a file with the caller's own key. Starts at the nearest directory at or above it for which the caller has a
/// readcap, and decrypts the directories from there down to the file.
struct SealedPathWalk {
  private let inodes: SealedInodeReader
  private let path: TreePath

  /// The maximum number of symbolic links to follow, as in a filesystem service.
  private static let symbolicLinksMax = 40

  /// A file, and the path of the readcap that was used.
  struct FoundFile {
    let content: SealedContent
    let readcapPath: TreePath
  }

  init(_ inodes: SealedInodeReader, _ path: TreePath) {
    self.inodes = inodes
    self.path = path
  }

  /// Finds the file at the path.
  func run() async throws -> FoundFile {
    let (start, file) = try await self.inodes.nearestReadcap(of: self.path)
    let first = try await self.open(FileIDWithKeys(file), at: start)
    /// The directories from the start down to the current one.
    var way = [first]
    var components = start.components
    var names = self.path.components[components.count...]
    var linkCount = 0
    while let name = names.popFirst() {
      var directory = way[way.count - 1]
      guard directory.type == .directory else { throw self.error(.failedPrecondition, .notDirectory, "No directory.") }
      let entry = try await ChangeDuringRead.detectingChanges { try await directory.entry(name) }
      // Keep the tree nodes that were loaded.
      way[way.count - 1] = directory
      guard let entry else { throw self.error(.notFound, .notFound, "The file does not exist.") }
      let place = try self.treePath(components + [name])
      var content = try await self.open(FileIDWithKeys(entry), at: place)
      guard content.type == .symbolicLink else {
        way.append(content)
        components.append(name)
        continue
      }
      linkCount += 1
      guard linkCount <= Self.symbolicLinksMax else {
        throw self.error(.failedPrecondition, .loop, "Too many symbolic links.")
      }
      let target = try await ChangeDuringRead.detectingChanges {
        try await content.read(0..<UInt64(RecordLimits.inlineContentByteCountMax))
      }
      let all = try Self.resolveLink(target, from: components) + names
      guard all.starts(with: start.components) else {
        throw BlocktreeError(
          code: .failedPrecondition, reason: .noKey,
          message: "the symbolic link \(place) leads out of \(start), which the key is for: name the path itself",
          metadata: ["path": "\(self.path)", "target": String(decoding: target, as: UTF8.self)])
      }
      let common = zip(all, components).prefix { $0 == $1 }.count
      way.removeLast(components.count - common)
      components.removeLast(components.count - common)
      names = all[common...]
    }
    return FoundFile(content: way[way.count - 1], readcapPath: start)
  }

  private func open(_ inode: FileIDWithKeys, at place: TreePath) async throws -> SealedContent {
    try await self.inodes.lazyContent(of: self.inodes.record(of: inode, at: place), inode, at: place)
  }

  // MARK: Names

  /// Resolves the target of a symbolic link like a filesystem service: ".." removes the previous name, and the parent
  /// of the root is the root.
  static func resolveLink(_ target: [UInt8], from components: [PathComponent]) throws -> [PathComponent] {
    var names = target.first == UInt8(ascii: "/") ? [] : components
    for part in target.split(separator: UInt8(ascii: "/")) {
      if part.elementsEqual([UInt8(ascii: ".")]) { continue }
      if part.elementsEqual([UInt8(ascii: "."), UInt8(ascii: ".")]) {
        _ = names.popLast()
        continue
      }
      do { names.append(try PathComponent(bytes: Array(part))) } catch {
        throw BlocktreeError.invalidPath("\(error)", path: String(decoding: target, as: UTF8.self))
      }
    }
    return names
  }

  private func treePath(_ components: [PathComponent]) throws -> TreePath {
    do { return try TreePath(components) } catch {
      throw BlocktreeError.invalidPath(error.rawValue, path: "\(self.path)")
    }
  }

  // MARK: Errors

  private func error(
    _ code: BlocktreeError.Code, _ reason: BlocktreeError.Reason, _ message: String
  ) -> BlocktreeError {
    BlocktreeError(code: code, reason: reason, message: message, metadata: ["path": "\(self.path)"])
  }
}
