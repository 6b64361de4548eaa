// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient

/// An entry that a ``DomainCopy`` has found, and has not copied yet.
protocol CopyItem: Sendable {
  var isDirectory: Bool { get }
  /// Nil if the listing does not tell.
  var size: UInt64? { get }
}

/// The copy of a directory, which gets its attributes after all entries were copied.
struct UnfinishedDirectory: Sendable {
  let source: RemotePath
  let destination: RemotePath
  /// The original, with the attributes that its copy gets.
  let original: FileInfo
  let copy: FileInfo
  let isNew: Bool
}

/// The steps for single entries that a copy or a move within the domain provides. One task walks the trees, and several
/// others copy files. Their requests reach the node together, so that they share commits.
protocol DomainCopy: Sendable {
  associatedtype Item: CopyItem
  typealias OpenedDirectory = (unfinished: UnfinishedDirectory?, entries: [Item])

  var copier: EntryCopier { get set }

  /// Lists a directory, and makes or finds its copy. Only the caller may use a new one until it is complete.
  func openDirectory(_ item: Item) async throws -> OpenedDirectory
  /// Copies a file or symbolic link, and leaves its error to `retries`.
  func attemptFile(_ item: Item, _ retries: SpaceRetries) async throws
  func complete(_ directory: UnfinishedDirectory) async throws
  /// Takes the error of one entry. Throwing cancels the running transfers.
  func fail(_ error: any Error) throws
}

extension DomainCopy {
  /// Each stream keeps its unconfirmed data in memory.
  private static var streamCountMax: Int { 4 }

  func copyTrees(_ tops: [Item]) async throws {
    var directories: [UnfinishedDirectory] = []
    try await withThrowingTaskGroup(of: EndedBatch?.self) { group in
      let retries: SpaceRetries = SpaceRetries { try self.fail($0) }
      var jobs: CopyJobs<Item> = CopyJobs(isUpload: true, streamCountMax: Self.streamCountMax, retries: retries) {
        try await self.copyBatch($0, sharesStream: $1, retries)
      }
      try await self.walk(tops, &directories, retries, &jobs, &group)
      try await jobs.waitForAll(in: &group)
    }
    // Deeper directories come first, because the mode of a directory may close it.
    try await self.performDeepestFirst(directories, at: \.destination) { try await $0.complete($1) }
  }

  private func copyBatch(_ items: [Item], sharesStream: Bool, _ retries: SpaceRetries) async throws {
    let barrier: BatchBarrier = BatchBarrier(taskCount: items.count)
    var batch: Self = self
    // Reads from another cluster end at different times, and their writes would share few commits. Most plain copies
    // stay within a cluster, where small files would only wait for those that the node copies.
    if self.copier.isMove { batch.copier.writeBarrier = barrier }
    _ = try await batch.performTogether(items, sharesStream: sharesStream) { copy, item -> Void in
      defer { barrier.leave() }
      try await copy.attemptFile(item, retries)
    }
  }

  private func walk(
    _ items: [Item], _ directories: inout [UnfinishedDirectory], _ retries: SpaceRetries,
    _ jobs: inout CopyJobs<Item>, _ group: inout CopyJobs<Item>.Group
  ) async throws {
    for item in items where !item.isDirectory {
      if let size = item.size, size <= CopyLimits.smallFileByteCountMax {
        try await jobs.add(item, byteCount: size, to: &group)
      } else {
        try await jobs.add(to: &group) { try await self.attemptFile(item, retries) }
      }
    }
    for page in items.filter(\.isDirectory).pages {
      let attempts: [(item: Item, opened: OpenedDirectory?)] = try await self.performTogether(page) { copy, item in
        do { return (item, try await copy.openDirectory(item)) } catch let error where SpaceRetries.isLackOfSpace(error)
        {
          return (item, nil)
        }
      }
      // The running transfers may hold the space for a new directory.
      let refused: [Item] = attempts.filter { $0.opened == nil }.map(\.item)
      if !refused.isEmpty { try await jobs.waitForAll(in: &group) }
      let opened: [OpenedDirectory] =
        try await attempts.compactMap(\.opened) + self.performTogether(refused) { try await $0.openDirectory($1) }
      directories += opened.compactMap(\.unfinished)
      try await self.walk(opened.flatMap(\.entries), &directories, retries, &jobs, &group)
    }
  }

  /// Runs `body` for a batch of elements at a time, whose requests share messages. Passes errors to `fail`.
  func performTogether<Element: Sendable, Value: Sendable>(
    _ elements: [Element], sharesStream: Bool = true,
    _ body: @escaping @Sendable (Self, Element) async throws -> Value
  ) async throws -> [Value] {
    var copy: Self = self
    copy.copier.client.batchesOperations = sharesStream && elements.count > 1
    var values: [Value] = []
    for page in elements.pages {
      let results: [Result<Value, any Error>] = await self.copier.client.onEventLoop { [copy] in
        await page.concurrentResults { try await body(copy, $0) }
      }
      for result in results {
        do { values.append(try result.get()) } catch { try self.fail(error) }
      }
    }
    return values
  }

  /// Runs `body` for all elements of one depth together, after it has ended for all deeper ones.
  func performDeepestFirst<Element: Sendable>(
    _ elements: [Element], at path: (Element) -> RemotePath,
    _ body: @escaping @Sendable (Self, Element) async throws -> Void
  ) async throws {
    let levels: [Int: [Element]] = Dictionary(grouping: elements) { path($0).names.count }
    for (_, level) in levels.sorted(by: { $0.key > $1.key }) { _ = try await self.performTogether(level, body) }
  }
}
