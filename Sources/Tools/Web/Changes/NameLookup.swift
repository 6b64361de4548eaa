// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient
private import Foundation
private import Support

/// Finds the stored spelling of a path. macOS sends accents decomposed, and most other systems send them composed.
///
/// Each name is tried exactly, then composed and decomposed. Only a listing can find a name that mixes the two forms.
package final class NameLookup: Sendable {
  /// The names of a large directory that are neither composed nor decomposed.
  private struct MixedNames: Sendable {
    /// Strings are equal if only their Unicode forms differ, so any form finds the stored one.
    var names: Set<String>
    let expiry: ContinuousClock.Instant
  }

  private static let listedPageCountMax: Int = 100
  private static let mixedNameCountMax: Int = 2_000
  private static let cachedDirectoryCountMax: Int = 16
  private static let cacheLifetime: Duration = .seconds(10)
  /// How many closed directories in a row may lie above a shared folder.
  private static let closedDepthMax: Int = 8

  private let stat: @Sendable (WebPath) async throws -> Void
  private let list: @Sendable (WebPath, _ cursor: [UInt8]?) async throws -> DirectoryPage
  private let cache: Mutex<ApproximateLRUCache<WebPath, MixedNames>> = Mutex(
    .init(bytesMax: NameLookup.cachedDirectoryCountMax))

  package init(
    stat: @escaping @Sendable (WebPath) async throws -> Void,
    list: @escaping @Sendable (WebPath, _ cursor: [UInt8]?) async throws -> DirectoryPage
  ) {
    (self.stat, self.list) = (stat, list)
  }

  convenience init(_ client: Client) {
    self.init(
      stat: { _ = try await client.stat($0.text, followsLink: false) },
      list: { try await client.listPage($0.text, from: $1) })
  }

  /// The path with each existing name as it is stored. Other names stay as they are.
  package func stored(_ path: WebPath, now: ContinuousClock.Instant = .now) async throws -> WebPath {
    var names: [String] = path.names
    let indexes: [Int] = names.indices.filter { !Self.isASCII(names[$0]) }
    guard let last = indexes.last else { return path }
    if indexes.count > 1, try await self.failure(at: names[...last]) == nil { return path }
    for index in indexes {
      guard let name = try await self.storedName(at: index, of: names, now) else { break }
      names[index] = name
    }
    return WebPath(names: names, meansDirectory: path.meansDirectory)
  }

  private func storedName(at index: Int, of names: [String], _ now: ContinuousClock.Instant) async throws -> String? {
    guard let failure = try await self.failure(at: names[...index]) else { return names[index] }
    let above: ArraySlice<String> = names[..<index]
    if failure == .closed {
      // A closed directory hides its names, except on the way to a folder that is shared with the caller.
      for end in names.indices[index...].prefix(Self.closedDepthMax) {
        for form in Self.forms(of: names[index...end]) where try await self.failure(at: above + form) == nil {
          return form.first
        }
      }
      return nil
    }
    for form in Self.forms(of: [names[index]]).dropFirst() where try await self.failure(at: above + form) != .absent {
      return form.first
    }
    guard let mixed = try await self.mixedForm(of: names[index], in: WebPath(names: Array(above)), now) else {
      return nil
    }
    return try await self.failure(at: above + [mixed]) == .absent ? nil : mixed
  }

  /// Nil if the path exists. Throws if that is unknown.
  private func failure(at names: ArraySlice<String>) async throws -> LookupFailure? {
    do {
      try await self.stat(WebPath(names: Array(names)))
      return nil
    } catch let error as BlocktreeError where error.reason == .invalidPath {
      // A name can be too long in one form only.
      return .absent
    } catch let error where LookupFailure(error) != .unknown {
      return LookupFailure(error)
    }
  }

  /// The mixed form that a directory has, or recently had.
  private func mixedForm(of name: String, in directory: WebPath, _ now: ContinuousClock.Instant) async throws -> String?
  {
    var mixed: MixedNames
    var isLarge: Bool = true
    if let cached = self.cache.withLock({ $0.value(for: directory) }), now < cached.expiry {
      mixed = cached
    } else {
      mixed = MixedNames(names: [], expiry: now + Self.cacheLifetime)
      do { (mixed.names, isLarge) = try await self.listMixedNames(in: directory) } catch {
        if LookupFailure(error) == .unknown { throw error }
        return nil
      }
    }
    let found: String? = mixed.names.firstIndex(of: name).map { mixed.names[$0] }
    // The caller may be about to create this name.
    Self.add(name, ifMixedTo: &mixed.names)
    if isLarge { self.cache.withLock { [mixed] in $0.insert(mixed, for: directory, byteCount: 1) } }
    return found
  }

  private func listMixedNames(in directory: WebPath) async throws -> (names: Set<String>, isLarge: Bool) {
    var names: Set<String> = []
    var cursor: [UInt8]?
    for count in 1...Self.listedPageCountMax {
      let page: DirectoryPage = try await self.list(directory, cursor)
      if page.isStale { throw BlocktreeError.staleListing }
      for entry in page.entries { Self.add(entry.name, ifMixedTo: &names) }
      cursor = page.nextCursor
      if cursor == nil { return (names, count > 1) }
    }
    return (names, true)
  }

  private static func add(_ name: String, ifMixedTo names: inout Set<String>) {
    // Text below the first combining mark is always composed.
    guard names.count < Self.mixedNameCountMax, name.unicodeScalars.contains(where: { $0.value >= 0x300 }),
      !name.utf8.elementsEqual(name.decomposedStringWithCanonicalMapping.utf8),
      !name.utf8.elementsEqual(name.precomposedStringWithCanonicalMapping.utf8)
    else { return }
    names.insert(name)
  }

  /// The names as they are, composed, and decomposed, without repetitions.
  private static func forms(of names: ArraySlice<String>) -> [[String]] {
    var seen: Set<WebPath> = []
    let forms: [[String]] = [
      Array(names), names.map(\.precomposedStringWithCanonicalMapping),
      names.map(\.decomposedStringWithCanonicalMapping),
    ]
    return forms.filter { seen.insert(WebPath(names: $0)).inserted }
  }

  private static func isASCII(_ name: String) -> Bool { name.utf8.allSatisfy { $0 < 0x80 } }
}
