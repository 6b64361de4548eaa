// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient

/// When the runs of one login began, and which names they found. The manual's script names each run in a header.
///
/// `rclone bisync` looks for conflicts only at its start, and sends no conditions. It lists folders again before it
/// uploads, so its requests alone do not show which versions it has considered.
struct RcloneRuns: Sendable {
  private struct Run: Sendable {
    let nameHash: Int
    let start: Timestamp
    /// The hashes of the names in each folder's first listing, by the hash of the folder's URL.
    var listings: [Int: Set<Int>] = [:]
    /// Nil once the listings were dropped to save memory.
    var hashCount: Int? = 0
  }

  static let header: String = "x-sync-run"
  private static let countMax: Int = 64
  private static let hashCountMax: Int = 250_000

  /// The most recently active run is the last.
  private var runs: [Run] = []

  mutating func start(of name: String, now: Timestamp) -> Timestamp {
    var run: Run = Run(nameHash: name.hashValue, start: now)
    if let index = self.index(of: name) { run = self.runs.remove(at: index) }
    self.runs.append(run)
    if self.runs.count > Self.countMax { self.runs.removeFirst() }
    return run.start
  }

  func hasListed(_ folder: WebPath, in run: String) -> Bool { self.listing(of: folder, in: run) != nil }

  /// Adds a page of a folder's first listing.
  mutating func add(_ names: [String], of folder: WebPath, in run: String) {
    guard let index = self.index(of: run), let count = self.runs[index].hashCount else { return }
    self.runs[index].listings[Self.key(of: folder), default: []].formUnion(names.map { $0.hashValue })
    self.runs[index].hashCount = count + names.count + 1
    var total: Int = 0
    for other in (0..<self.runs.count).reversed() {
      total += self.runs[other].hashCount ?? 0
      guard total > Self.hashCountMax else { continue }
      self.runs[other].listings = [:]
      self.runs[other].hashCount = nil
    }
  }

  /// Whether a first listing lacked this name, or a folder above it. A rename changes no time of a file.
  func hasMissed(_ path: WebPath, in run: String) -> Bool {
    var folder: WebPath = .root
    for name in path.names {
      if self.listing(of: folder, in: run)?.contains(name.hashValue) == false { return true }
      folder = folder.appending(name)
    }
    return false
  }

  private func listing(of folder: WebPath, in run: String) -> Set<Int>? {
    guard let index = self.index(of: run) else { return nil }
    return self.runs[index].listings[Self.key(of: folder)]
  }

  private func index(of run: String) -> Int? {
    let hash: Int = run.hashValue
    return self.runs.firstIndex { $0.nameHash == hash }
  }

  private static func key(of folder: WebPath) -> Int { WebPath(names: folder.names).encoded.hashValue }
}
