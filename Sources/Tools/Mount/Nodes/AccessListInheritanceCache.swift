// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient

/// Files and directories with a group or an access list, which programs in a mount do not see. Also remembers such
/// files for a while after they have lost their names, so that a new file with the same name can get their group and
/// access list.
struct AccessListInheritanceCache: Sendable {
  typealias Instant = ContinuousClock.Instant
  typealias EntryName = NodeTable.EntryName

  /// Beyond this number, all entries are dropped.
  private static let countMax = 4_096

  private var infos: [FileID: FileInfo] = [:]
  private var formerFiles = ReplacedFileCandidates<EntryName>()

  /// Stores a description if the file has a group or an access list. Otherwise forgets the file.
  mutating func recordInfo(_ info: FileInfo) {
    guard info.group != "/" || !info.access.isEmpty else {
      if !self.infos.isEmpty { self.infos[info.id] = nil }
      return
    }
    if self.infos.count >= Self.countMax { self.infos = [:] }
    self.infos[info.id] = info
  }

  /// Whether a directory is known to give its files a group other than `/`.
  func hasGroup(_ directory: FileID) -> Bool { self.infos[directory].map { $0.group != "/" } ?? false }

  /// Notes that a file has lost its name.
  mutating func recordNameRemoval(_ place: EntryName, of file: FileID, at now: Instant) {
    if let info = self.infos[file] { self.formerFiles.add(info, at: place, now: now) }
  }

  /// Remembers a former file again, because no other file got its name.
  mutating func addFormerFile(_ info: FileInfo, at place: EntryName, now: Instant) {
    self.formerFiles.add(info, at: place, now: now)
  }

  /// The file that had a name a moment ago. Call this when another file gets the name.
  mutating func takeFormerFile(_ place: EntryName, at now: Instant) -> FileInfo? {
    self.formerFiles.take(place, now: now)
  }
}
