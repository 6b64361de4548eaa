// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient
private import FoundationEssentials
private import Glibc
private import Synchronization

/// Compares a local tree with one in the domain, by the files' content. Changes nothing.
package final class TreeComparison: Sendable {
  package enum Difference: String, Sendable {
    /// Only the local tree has the entry.
    case missing
    /// Only the domain has it.
    case extra
    case different
  }

  private struct Pair: Sendable {
    let local: String
    let remote: RemotePath
    let depth: Int
  }

  /// With this many directories at a time, each with one large file or several small ones, memory stays below 200 MiB.
  private static let directoryCountMax: Int = 4
  private static let smallFileCountMax: Int = 16
  private static let smallByteCountMax: Int = 256 << 10

  private let walk: DirectoryWalk
  private let exclusions: Exclusions
  private let progress: ProgressLine
  private let isMounted: @Sendable (LocalFile.Identity) -> Bool
  private let report: @Sendable (Difference, _ local: String, RemotePath) throws -> Void
  private let counts: Mutex<(equal: Int, excluded: Int)> = Mutex((0, 0))
  private let outwardLinks: Mutex<(count: Int, first: String)?> = Mutex(nil)

  /// The local symbolic links whose targets are outside the tree, so that equal links prove no copy of them.
  package var linksOutOfTree: (count: Int, first: String)? { self.outwardLinks.withLock { $0 } }
  /// The files and symbolic links that are equal on both sides.
  package var equalCount: Int { self.counts.withLock { $0.equal } }
  /// An excluded directory counts once.
  package var excludedCount: Int { self.counts.withLock { $0.excluded } }

  /// - Parameters:
  ///   - walk: gets the entries that could not be compared.
  ///   - isMounted: whether a local file is in a mount of the domain.
  package init(
    _ walk: DirectoryWalk, exclusions: Exclusions, progress: ProgressLine,
    isMounted: @escaping @Sendable (LocalFile.Identity) -> Bool,
    report: @escaping @Sendable (Difference, _ local: String, RemotePath) throws -> Void
  ) {
    (self.walk, self.exclusions, self.progress) = (walk, exclusions, progress)
    (self.isMounted, self.report) = (isMounted, report)
  }

  /// Follows symbolic links at both tops. Otherwise two equal links would pass for a copy of their target.
  package func run(local: String) async throws {
    let (top, client): (Pair, Client) = (Pair(local: local, remote: self.walk.top, depth: 0), self.walk.client)
    let file: LocalFile.Description = try await LocalFile.onThread { try LocalFile.describe(local, followsLink: true) }
    let info: FileInfo = try await withErrorPath(top.remote.text) { try await client.stat(top.remote.text) }
    var starts: [(RemotePath, Pair)] = []
    try await self.walk.reportingGap(at: top.remote) {
      if try await self.compare(top, file, with: info) { starts = [(top.remote, top)] }
    }
    try await self.walk.run(from: starts, taskCountMax: Self.directoryCountMax) { _, directory, below in
      try await self.compareEntries(of: directory, &below)
    }
  }

  private func compareEntries(of directory: Pair, _ below: inout [(RemotePath, Pair)]) async throws {
    func pair(_ name: String) -> Pair {
      Pair(
        local: LocalPath.join(directory.local, name), remote: directory.remote.appending(name),
        depth: directory.depth + 1)
    }
    // Names are compared by their bytes.
    var unmatched: Set<[UInt8]> = try await LocalFile.onThread {
      Set(try LocalFile.list(directory.local).map { Array($0.utf8) })
    }
    let found: Mutex<[(RemotePath, Pair)]> = Mutex([])
    defer { below = found.withLock { $0 } }
    try await PagedListing(self.walk.client).forEachPage(of: directory.remote.text, inTrash: false) { entries in
      var common: [(pair: Pair, entry: DirectoryEntry)] = []
      for entry in entries {
        let next: Pair = pair(entry.name)
        if unmatched.remove(Array(entry.name.utf8)) != nil {
          common.append((next, entry))
        } else if !self.excludes(next, isDirectory: entry.type == .directory) {
          try self.report(.extra, next.local, next.remote)
        }
      }
      for (isSmall, limit) in [(true, Self.smallFileCountMax), (false, 1)] {
        let part = common.filter { ($0.entry.info?.size ?? 0 <= Self.smallByteCountMax) == isSmall }
        try await Parallel.forEach(part, limit: limit) { next, entry in
          try await self.walk.reportingGap(at: next.remote) {
            guard let file = try await self.describe(next),
              try await self.compare(next, file, with: entry.requireInfo())
            else { return }
            found.withLock { $0.append((next.remote, next)) }
          }
        }
      }
    }
    for name in unmatched.sorted(by: { $0.lexicographicallyPrecedes($1) }) {
      let next: Pair = pair(String(decoding: name, as: UTF8.self))
      try await self.walk.reportingGap(at: next.remote) {
        if try await self.describe(next) != nil { try self.report(.missing, next.local, next.remote) }
      }
    }
  }

  /// Nil if the entry is excluded. An excluded name is not examined: it may be a mount that hangs.
  private func describe(_ pair: Pair) async throws -> LocalFile.Description? {
    if self.excludes(pair, isDirectory: false) { return nil }
    let file: LocalFile.Description = try await LocalFile.onThread { try LocalFile.describe(pair.local) }
    return file.kind == .directory && self.excludes(pair, isDirectory: true) ? nil : file
  }

  private func excludes(_ pair: Pair, isDirectory: Bool) -> Bool {
    guard self.exclusions.contains(pair.local, depth: pair.depth, isDirectory: isDirectory) else { return false }
    self.counts.withLock { $0.excluded += 1 }
    return true
  }

  /// - Returns: whether both are directories, whose entries must be compared next.
  private func compare(_ pair: Pair, _ file: LocalFile.Description, with info: FileInfo) async throws -> Bool {
    if info.isStale { throw BlocktreeError.staleListing }
    // A user who deleted these "originals" might delete the only copy.
    if self.isMounted(file.identity) {
      throw BlocktreeError(
        code: .failedPrecondition, message: "Not compared, because \(pair.local) is in a mount of this domain.")
    }
    let isEqual: Bool
    switch (file.kind, info.type) {
    case (.directory, .directory): return true
    case (.file, .file): isEqual = file.size == info.size ? try await self.haveSameBytes(pair, size: info.size) : false
    case (.symbolicLink, .symbolicLink):
      let target: String = try await LocalFile.onThread { try LocalFile.readSymbolicLink(pair.local) }
      isEqual = MachineLinkTarget.areEquivalent(target, try await self.walk.client.readSymbolicLink(pair.remote.text))
      if Self.leavesTree(target, fromDepth: pair.depth) {
        self.outwardLinks.withLock { $0 = (($0?.count ?? 0) + 1, min($0?.first ?? pair.local, pair.local)) }
      }
    default: isEqual = false
    }
    self.progress.addFile()
    if isEqual { self.counts.withLock { $0.equal += 1 } } else { try self.report(.different, pair.local, pair.remote) }
    return false
  }

  /// Judges by the text alone, because the target may be in a mount that hangs. An absolute target never leads into
  /// the copy, and `..` after a name can lead anywhere, because that name may be a link.
  private static func leavesTree(_ target: String, fromDepth depth: Int) -> Bool {
    let names: [String] = RemotePath.names(in: target).filter { $0 != "." }
    let upCount: Int = names.prefix { $0 == ".." }.count
    return target.utf8.first == UInt8(ascii: "/") || upCount >= depth || names.dropFirst(upCount).contains("..")
  }

  /// Reads both files to their ends, because either can have changed since it was described.
  private func haveSameBytes(_ pair: Pair, size: UInt64) async throws -> Bool {
    if size <= Self.smallByteCountMax {
      let stored: FileBytes = try await self.walk.client.readBytes(pair.remote.text)
      let own: [UInt8]? = try await LocalFile.onThread {
        try LocalFile.readWholeIfSmall(pair.local, limit: Self.smallByteCountMax, followsLink: pair.depth == 0)
      }
      self.progress.add(size)
      return stored.info.size == stored.bytes.count && stored.bytes == own
    }
    let descriptor: Int32 = try await LocalFile.onThread { try LocalFile.open(pair.local, O_RDONLY | O_NONBLOCK) }
    defer { LocalFile.close(descriptor) }
    return try await self.walk.client.read(pair.remote.text) { reader in
      var offset: Int64 = 0
      for try await part in reader {
        let isEqual: Bool = try await LocalFile.onThread { [offset] in
          try LocalFile.read(descriptor, count: part.count, at: offset) == Data(part)
        }
        guard isEqual else { return false }
        offset += Int64(part.count)
        self.progress.add(UInt64(part.count))
      }
      return try await LocalFile.onThread { [offset] in try LocalFile.read(descriptor, count: 1, at: offset).isEmpty }
    }
  }
}
