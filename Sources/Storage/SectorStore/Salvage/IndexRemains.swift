// SPDX-License-Identifier: Apache-2.0

/// Finds the current rows of a damaged index.
///
/// Free pages contain rows that were replaced or removed. So a page is read only if a tree leads to it and the list of
/// free pages does not have it, or if that list is intact and proves that the page is in use.
struct IndexRemains {
  /// The tables by their first pages, which follow from the order in which each release creates them.
  enum Table: Int, CaseIterable {
    case applied = 2
    case records, recordsByFlags, parents, blockGroups, sessions, results, certificates, facts
  }

  private let pages: IndexPages
  private var corrector: BitErrorCorrector = BitErrorCorrector()
  /// By page number; nil if the list of free pages is damaged.
  private var isFree: [Bool]?
  private var isVisited: [Bool]
  /// Whether a tree leads to a free page. It is unknown which of the two is wrong.
  private var hasConflict: Bool = false
  /// The first pages of the trees that may have lost rows.
  private var damagedRoots: Set<Int> = []

  init(_ pages: IndexPages) {
    self.pages = pages
    self.isVisited = [Bool](repeating: false, count: pages.count + 1)
    if pages.count >= IndexPages.lockPage { self.isVisited[IndexPages.lockPage] = true }
  }

  func mayLackRows(of table: Table) -> Bool { self.damagedRoots.contains(table.rawValue) }

  /// Whether each page is intact, and either free or in exactly one tree.
  var isIntact: Bool { self.damagedRoots.isEmpty && self.isFree != nil && self.unvisitedPages.isEmpty }

  private var unvisitedPages: [Int] {
    self.isVisited.indices.dropFirst().filter { !self.isVisited[$0] && self.isFree?[$0] == false }
  }

  /// The last entry that the index contains; nil if its row is missing or lost.
  static func lastApplied(in pages: IndexPages) -> (index: LogIndex, term: UInt64)? {
    var remains: IndexRemains = IndexRemains(pages)
    guard case .applied(let index, let term)? = remains.read(Table.applied.rawValue)?.rows.first else { return nil }
    return (index, term)
  }

  /// Passes each row to `body`, in no particular order. Call it once.
  ///
  /// - Parameter progress: gets the size of each page that was read.
  mutating func forEachRow(
    progress: (UInt64) -> Void = { _ in }, _ body: (SalvagedRow) throws(StoreError) -> Void
  ) throws(StoreError) {
    self.isFree = self.readFreePages()
    var roots: [Int] = [1] + Table.allCases.map(\.rawValue)
    var next: Int = 0
    while next < roots.count {
      var pending: [Int] = [roots[next]]
      while let number = pending.popLast() {
        let page: Content? = self.claim(number) ? self.read(number) : nil
        if page?.isComplete != true { self.damagedRoots.insert(roots[next]) }
        progress(UInt64((1 + (page?.overflowPages.count ?? 0)) * IndexPages.pageBytes))
        pending += (page?.children ?? []).reversed()
        for row in page?.rows ?? [] {
          if case .table(let root) = row, next == 0, !roots.contains(root) { roots.append(root) }
          try body(row)
        }
      }
      next += 1
    }
    // These pages were below damaged ones.
    for number in self.hasConflict ? [] : self.unvisitedPages {
      for row in self.read(number)?.rows ?? [] { try body(row) }
    }
  }

  private mutating func claim(_ number: Int) -> Bool {
    guard number >= 1, number <= self.pages.count, !self.isVisited[number] else { return false }
    self.isVisited[number] = true
    guard self.isFree?[number] == true else { return true }
    self.hasConflict = true
    return false
  }

  private func readFreePages() -> [Bool]? {
    guard let header = self.pages[1], header.starts(with: "SQLite format 3".utf8) else { return nil }
    var isFree: [Bool] = [Bool](repeating: false, count: self.pages.count + 1)
    var trunk: Int = header.bigEndianNumber(4, at: 32)
    while trunk != 0 {
      guard let bytes = self.pages[trunk], case let count = bytes.bigEndianNumber(4, at: 4),
        8 + 4 * count <= bytes.count
      else { return nil }
      for number in [trunk] + (0..<count).map({ bytes.bigEndianNumber(4, at: 8 + 4 * $0) }) {
        guard number > Table.facts.rawValue, number <= self.pages.count, !isFree[number] else { return nil }
        isFree[number] = true
      }
      trunk = bytes.bigEndianNumber(4, at: 0)
    }
    return isFree.count { $0 } == header.bigEndianNumber(4, at: 36) ? isFree : nil
  }

  // MARK: One page

  private struct Content {
    var children: [Int]
    var rows: [SalvagedRow] = []
    var overflowPages: [Int] = []
    var isComplete: Bool = true
  }

  private mutating func read(_ number: Int) -> Content? {
    guard let bytes = self.pages[number] else { return nil }
    let pages: IndexPages = self.pages
    var content: Content? = TreePage(bytes, number: number).map { page in
      Self.content(of: page, in: pages) { rowID, row in self.corrector.corrected(row) { SalvagedRow(rowID: rowID, $0) }
      }
    }
    if content?.isComplete != true {
      let corrected: Content? = self.corrector.corrected(bytes) { changed in
        let found: Content? = TreePage(changed, number: number).map { Self.content(of: $0, in: pages) { _, _ in nil } }
        return found?.isComplete == true ? found : nil
      }
      content = corrected ?? content
    }
    for page in content?.overflowPages ?? [] { self.isVisited[page] = true }
    return content
  }

  private static func content(
    of page: TreePage, in pages: IndexPages, correct: (_ rowID: Int64?, [UInt8]) -> SalvagedRow?
  ) -> Content {
    var content: Content = Content(children: page.children)
    for cell in page.cells {
      var (bytes, chain, next): ([UInt8], [Int], Int?) = (Array(cell.localBytes), [], cell.overflowPage)
      while bytes.count < cell.byteCount, let number = next, let overflow = pages[number] {
        bytes += overflow.dropFirst(4).prefix(cell.byteCount - bytes.count)
        chain.append(number)
        next = overflow.bigEndianNumber(4, at: 0)
      }
      guard let row = SalvagedRow(rowID: cell.rowID, bytes) ?? correct(cell.rowID, bytes) else {
        content.isComplete = false
        continue
      }
      content.rows.append(row)
      content.overflowPages += chain
    }
    return content
  }
}
