// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient

/// Collects the entries of a folder that match a query, and cuts them into pages.
package struct FolderIndex: Sendable {
  static let nameCountMax: Int = 100_000
  /// Descriptions take much more memory than names, so only this many are kept.
  static let describedCountMax: Int = 1_000
  private static let rowCountMax: Int = 200
  private static let pageByteCountMax: Int = 270_000

  private let query: ListingQuery
  private let filter: NameFilter
  private var names: [ListedName] = []
  /// The whole entries for the first of `names`.
  private var described: [DirectoryEntry] = []
  private(set) var isTruncated: Bool = false

  package init(_ query: ListingQuery) { (self.query, self.filter) = (query, NameFilter(query.searchText)) }

  package mutating func add(_ entry: DirectoryEntry) {
    guard self.filter.matches(entry.name) else { return }
    self.isTruncated = self.names.count == Self.nameCountMax
    if self.isTruncated { return }
    self.names.append(ListedName(entry, order: self.query.order))
    if self.described.count < Self.describedCountMax { self.described.append(entry) }
  }

  /// The requested page, or the last one if there are fewer. Long names make shorter pages.
  ///
  /// - Parameter rowByteCount: estimates the size of a name's row.
  package func page(rowByteCount: (String) -> Int) -> FolderPage {
    let (names, isReversed): ([ListedName], Bool) = (self.names, self.query.isReversed)
    let sorted: [Int] = names.indices.sorted { names[$0].precedes(names[$1], isReversed: isReversed) }
    var starts: [Int] = [0]
    var (rowCount, byteCount): (Int, Int) = (0, 0)
    for (position, index) in sorted.enumerated() {
      let size: Int = rowByteCount(names[index].name)
      if rowCount == Self.rowCountMax || (rowCount > 0 && byteCount + size > Self.pageByteCountMax) {
        starts.append(position)
        (rowCount, byteCount) = (0, 0)
      }
      (rowCount, byteCount) = (rowCount + 1, byteCount + size)
    }
    var query: ListingQuery = self.query
    query.page = min(query.page, starts.count)
    let positions: Range<Int> = starts[query.page - 1]..<(starts + [names.count])[query.page]
    return FolderPage(
      query: query, entries: sorted[positions].map(self.entry), positions: positions, pageCount: starts.count,
      nameCount: names.count, digest: self.isTruncated ? nil : NamesDigest(names.map { $0.name }),
      isMostlyPictures: 2 * self.described.count { $0.type == .file && MediaType.hasThumbnail($0.name) }
        > self.described.count { !$0.name.hasPrefix(".") })
  }

  private func entry(at index: Int) -> DirectoryEntry {
    if index < self.described.count { return self.described[index] }
    return DirectoryEntry(name: self.names[index].name, id: self.names[index].id, type: self.names[index].type)
  }
}
