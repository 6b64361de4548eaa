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

  /// The entries that the patterns have left out. A directory counts once.
  package struct Excluded: Sendable {
    private static let exampleCountMax: Int = 10

    package private(set) var count: Int = 0
    /// The first few, and all that only the source's own name has excluded, because that can be an accident.
    package private(set) var paths: [String] = []

    fileprivate mutating func add(_ path: String, _ match: Exclusions.Match) {
      if match == .withSourceName || self.count < Self.exampleCountMax { self.paths.append(path) }
      self.count += 1
    }
  }

  /// With this many directories at a time, each with one large file or several small ones, memory stays below 200 MiB.
  private static let directoryCountMax: Int = 4
  private static let smallFileCountMax: Int = 16
  private static let smallByteCountMax: Int = 256 << 10

  private let walk: DirectoryWalk
  private let exclusions: Exclusions
  private let isOneWay: Bool
  private let progress: ProgressLine
  private let isMounted: @Sendable (LocalFile.Identity) -> Bool
  private let report: @Sendable (Difference, _ local: String, RemotePath) throws -> Void
  private let counts: Mutex<(equal: Int, excluded: Excluded)> = Mutex((0, Excluded()))
  private let comparedDirectories: Mutex<[(directory: Pair, entries: LocalFingerprints)]> = Mutex([])
  private let outwardLinks: Mutex<(count: Int, first: String)?> = Mutex(nil)

  /// The local symbolic links whose targets are outside the tree, so that equal links prove no copy of them.
  package var linksOutOfTree: (count: Int, first: String)? { self.outwardLinks.withLock { $0 } }
  /// The files and symbolic links that are equal on both sides.
  package var equalCount: Int { self.counts.withLock { $0.equal } }
  package var excluded: Excluded { self.counts.withLock { $0.excluded } }

  /// - Parameters:
  ///   - walk: gets the entries that could not be compared, or have changed locally during the comparison.
  ///   - isOneWay: whether to ignore the entries that only the domain has.
  ///   - isMounted: whether a local file is in a mount of the domain.
  package init(
    _ walk: DirectoryWalk, exclusions: Exclusions, isOneWay: Bool, progress: ProgressLine,
    isMounted: @escaping @Sendable (LocalFile.Identity) -> Bool,
    report: @escaping @Sendable (Difference, _ local: String, RemotePath) throws -> Void
  ) {
    (self.walk, self.exclusions, self.isOneWay, self.progress) = (walk, exclusions, isOneWay, progress)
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
    try await self.reportLocalChanges(since: file, at: top)
  }

  /// Examines the local files again, because the user may delete them next.
  private func reportLocalChanges(since file: LocalFile.Description, at top: Pair) async throws {
    func report(_ paths: [String], at pair: Pair) {
      for path in paths {
        let message: String = "\(path) has changed during the comparison; compare it again."
        self.walk.reportGap(pair.remote, BlocktreeError(code: .failedPrecondition, message: message))
      }
    }
    let topChanges: [String] = try await LocalFile.onThread {
      var original: LocalFingerprints = LocalFingerprints()
      original.add(top.local, file)
      return original.changes(among: [top.local], in: top.local) { try? LocalFile.describe($0, followsLink: true) }
    }
    report(topChanges, at: top)
    for (directory, entries) in self.comparedDirectories.withLock({ $0 }) {
      try Task.checkCancellation()
      let changes: [String] = try await LocalFile.onThread {
        let paths: [String] = ((try? LocalFile.list(directory.local)) ?? []).map { LocalPath.join(directory.local, $0) }
        return entries.changes(among: paths, in: directory.local) { path in
          try? Self.describe(path) { self.exclusions.contains(path, depth: directory.depth + 1, isDirectory: $0) }
        }
      }
      report(changes, at: directory)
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
    let fingerprints: Mutex<LocalFingerprints> = Mutex(LocalFingerprints())
    @Sendable func describe(_ pair: Pair) async throws -> LocalFile.Description? {
      let file: LocalFile.Description? = try await LocalFile.onThread {
        try Self.describe(pair.local) { self.excludes(pair, isDirectory: $0, shownAs: pair.local) }
      }
      if let file { fingerprints.withLock { $0.add(pair.local, file) } }
      return file
    }
    try await PagedListing(self.walk.client).forEachPage(of: directory.remote.text, inTrash: false) { entries in
      var common: [(pair: Pair, entry: DirectoryEntry)] = []
      for entry in entries {
        let next: Pair = pair(entry.name)
        if unmatched.remove(Array(entry.name.utf8)) != nil {
          common.append((next, entry))
        } else if !self.isOneWay,
          !self.excludes(next, isDirectory: entry.type == .directory, shownAs: next.remote.text)
        {
          try self.report(.extra, next.local, next.remote)
        }
      }
      for (isSmall, limit) in [(true, Self.smallFileCountMax), (false, 1)] {
        let part = common.filter { ($0.entry.info?.size ?? 0 <= Self.smallByteCountMax) == isSmall }
        try await Parallel.forEach(part, limit: limit) { next, entry in
          try await self.walk.reportingGap(at: next.remote) {
            guard let file = try await describe(next),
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
        if try await describe(next) != nil { try self.report(.missing, next.local, next.remote) }
      }
    }
    let entries: LocalFingerprints = fingerprints.withLock { $0 }
    self.comparedDirectories.withLock { $0.append((directory, entries)) }
  }

  /// Nil if the entry is excluded. An excluded name is not examined: it may be a mount that hangs. Blocks.
  private static func describe(_ path: String, unless isExcluded: (_ isDirectory: Bool) -> Bool) throws
    -> LocalFile.Description?
  {
    if isExcluded(false) { return nil }
    let file: LocalFile.Description = try LocalFile.describe(path)
    return file.kind == .directory && isExcluded(true) ? nil : file
  }

  private func excludes(_ pair: Pair, isDirectory: Bool, shownAs path: String) -> Bool {
    guard let match = self.exclusions.match(pair.local, depth: pair.depth, isDirectory: isDirectory) else {
      return false
    }
    self.counts.withLock { $0.excluded.add(path, match) }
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

/// The state of local files at the time of a comparison, in eight bytes for each file.
struct LocalFingerprints: Sendable {
  private var values: [Int] = []

  mutating func add(_ path: String, _ file: LocalFile.Description) { self.values.append(Self.value(path, file)) }

  /// The paths that were written or created since. If there is none, but a file is gone, returns `directory`. Blocks.
  func changes(among paths: [String], in directory: String, describe: (String) -> LocalFile.Description?) -> [String] {
    var unseen: Set<Int> = Set(self.values)
    let changed: [String] = paths.filter { path in
      describe(path).map { unseen.remove(Self.value(path, $0)) == nil } ?? false
    }
    return changed.isEmpty && !unseen.isEmpty ? [directory] : changed
  }

  /// Leaves out the inode number, which FAT does not keep, and a directory's times, which excluded files change.
  private static func value(_ path: String, _ file: LocalFile.Description) -> Int {
    var hasher: Hasher = Hasher()
    hasher.combine(Array(path.utf8))
    if file.kind != .directory {
      hasher.combine(file.size)
      hasher.combine([file.modified, file.statusChanged])
    }
    return hasher.finalize()
  }
}
