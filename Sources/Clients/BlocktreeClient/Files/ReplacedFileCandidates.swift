// SPDX-License-Identifier: Apache-2.0

/// Files that lost their names a moment ago.
///
/// Some programs save a file by renaming or removing the old one, and giving its name to a new file. The new file then
/// counts as a new version, and must get the access rules of the old one.
package struct ReplacedFileCandidates<Place: Hashable & Sendable>: Sendable {
  package typealias Instant = ContinuousClock.Instant

  /// How long a new file counts as a new version of the old one. Windows uses the same time.
  package static var replacementWindow: Duration { .seconds(15) }
  private static var countMax: Int { 4_096 }

  private var files: [Place: (info: FileInfo, expiry: Instant)] = [:]

  package init() {}

  /// Remembers a file that has lost its name. Ignores everything except regular files.
  package mutating func add(_ info: FileInfo, at place: Place, now: Instant) {
    guard info.type == .file else { return }
    self.files[place] = nil
    if self.files.count >= Self.countMax { self.files = self.files.filter { $0.value.expiry > now } }
    if self.files.count < Self.countMax { self.files[place] = (info, now + Self.replacementWindow) }
  }

  /// A remembered place, as it was last added. Equal places can differ in their spelling.
  package func place(equalTo place: Place, now: Instant) -> Place? {
    self.files.index(forKey: place).flatMap { now < self.files[$0].value.expiry ? self.files[$0].key : nil }
  }

  /// Removes and returns the file that had this name a moment ago. Call this when another file gets the name.
  package mutating func take(_ place: Place, now: Instant) -> FileInfo? {
    if self.files.isEmpty { return nil }
    guard let former = self.files.removeValue(forKey: place), now < former.expiry else { return nil }
    return former.info
  }
}
