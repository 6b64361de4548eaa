// SPDX-License-Identifier: Apache-2.0

private import Support
internal import Trust

/// Restores chosen items of a ``RemovedTree`` from the top down, because no file can be renamed within the trash.
final class TreeRestore: Sendable {
  /// One entry on its way out of the trash.
  private struct Step: Sendable {
    /// The path at the time of the search.
    let found: TreePath
    /// The present path, which changes when a directory above is renamed.
    var source: TreePath
    let target: TreePath
    /// False for a directory that stays where it is, and only leads to items.
    var moves: Bool
    var isDirectory: Bool = true
    var item: TrashItem?

    func child(_ name: String, item: TrashItem? = nil, moves: Bool, isDirectory: Bool) throws -> Step {
      try Step(
        found: self.found.child(name), source: self.source.child(name),
        target: self.target.child(item?.originalName ?? name), moves: moves, isDirectory: isDirectory, item: item)
    }
  }

  private static let parallelCount: Int = 16

  private let mover: TrashMover
  private let tree: RemovedTree
  private let chosen: Set<TreePath>
  /// The directories that contain chosen items at any depth.
  private let ancestors: Set<TreePath>
  /// Whether an earlier attempt may have made directories at the target.
  private let isResumed: Bool
  private let progress: @Sendable () -> Void
  private let report: Mutex<RestoreReport>

  private var operations: any FileOperations { self.mover.operations }

  /// - Parameter report: names the target, and describes the top directory as it is before the restore.
  init(
    _ items: [TrashedFile], of tree: RemovedTree, report: RestoreReport, isResumed: Bool, mover: TrashMover,
    progress: @escaping @Sendable () -> Void
  ) {
    var (report, ancestors) = (report, Set<TreePath>())
    report.remaining = tree.remaining(after: items)
    for item in items {
      var next = item.currentPath.parent
      while let path = next, ancestors.insert(path).inserted { next = path.parent }
    }
    for listing in tree.listings.values {
      guard let error = listing.error else { continue }
      if error.reason == .permissionDenied {
        report.hidden.append(listing.originalPath)
      } else {
        report.failures[listing.originalPath] = error
      }
    }
    self.mover = mover
    self.tree = tree
    self.chosen = Set(items.map(\.currentPath))
    self.ancestors = ancestors
    self.isResumed = isResumed
    self.progress = progress
    self.report = Mutex(report)
  }

  func run(_ marker: RestoreMarker) async throws -> RestoreReport {
    var report = self.report.withLock { $0 }
    let (target, before, searchFailureCount) = (report.path, report.info, report.failures.count)
    let top = try await self.placeDirectory(
      Step(found: self.tree.top, source: self.tree.top, target: target, moves: self.tree.removed != nil))
    let needsMarker = top.moves || self.isResumed || !self.chosen.isEmpty || !report.remaining.isEmpty
    if needsMarker { await marker.write(at: target, self.operations) }
    do {
      try await self.restoreContents(of: top)
      report = self.report.withLock { $0 }
      if needsMarker, report.failures.count == searchFailureCount {
        await RestoreMarker.remove(at: target, self.operations)
      }
      report.info = try await self.operations.stat(target.description)
    } catch let error as BlocktreeError {
      throw TrashError.interrupted(target, cause: error)
    }
    report.compareAccess(with: before)
    return report
  }

  /// Makes a directory appear at its target. In the result, `moves` says whether its entries must still follow.
  private func placeDirectory(_ step: Step) async throws -> Step {
    var step = step
    if step.moves, try await self.mover.rename(step.source, to: step.target) != nil {
      (step.source, step.moves) = (step.target, false)
    }
    if step.source == step.target, !step.moves { return step }
    if self.isResumed, let present = try await self.operations.statIfPresent(step.target), present.type == .directory {
      // Without its share, the directory would open the files to the people of the share around it.
      if let share = try await self.operations.statIfPresent(step.source)?.share, !share.isAutomatic,
        present.share?.manager != share.manager
      {
        throw TrashError.nameTaken(step.target)
      }
      return step
    }
    try await self.mover.copyDirectory(step.source, to: step.target)
    return step
  }

  private func restoreContents(of directory: Step) async throws {
    let steps = try await self.steps(in: directory)
    let original = directory.moves ? try await self.operations.stat(directory.source.description) : nil
    let failureCount = self.report.withLock { $0.failures.count }
    try await Parallel.forEach(steps.filter { !$0.isDirectory }, limit: Self.parallelCount) { try await self.take($0) }
    for step in steps where step.isDirectory { try await self.take(step) }
    guard let original, self.report.withLock({ $0.failures.count }) == failureCount else { return }
    try await self.operations.setAttributes(directory.target.description, AttributeChanges(modified: original.modified))
    // The directory stays in the trash if it has versions or other items.
    try await self.operations.removeWithVersions(directory.source.description, .directory)
  }

  private func steps(in directory: Step) async throws -> [Step] {
    let listing = self.tree.listings[directory.found]
    var steps: [Step] = []
    for file in listing?.trash ?? [] where self.chosen.contains(file.currentPath) {
      steps.append(
        try directory.child(file.item.name, item: file.item, moves: true, isDirectory: file.entry.type == .directory))
    }
    guard directory.moves else {
      let present = try (listing?.subdirectories ?? []).map { try directory.child($0, moves: false, isDirectory: true) }
      return steps + present.filter { self.ancestors.contains($0.found) }
    }
    try await self.operations.forEachEntry(in: directory.source) { entry in
      steps.append(try directory.child(entry.name, moves: true, isDirectory: entry.type == .directory))
    }
    return steps
  }

  /// Records an error that concerns only this entry, and throws all others.
  private func take(_ step: Step) async throws {
    do {
      if step.isDirectory {
        try await self.restoreContents(of: self.placeDirectory(step))
      } else if try await self.mover.rename(step.source, to: step.target) == nil {
        _ = try await self.mover.moveByCopy(step.source, to: step.target)
        self.report.withLock { $0.isCopy = true }
      }
    } catch {
      if error is CancellationError || (error as? BlocktreeError)?.affectsOneFile == false { throw error }
      return self.report.withLock { $0.failures[step.target] = error }
    }
    self.progress()
    guard let item = step.item else { return }
    self.report.withLock { report in
      report.itemCount += 1
      if item.isChanged { report.changed.append(step.target) }
    }
  }
}
