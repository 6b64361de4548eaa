// SPDX-License-Identifier: Apache-2.0

/// Visits the parts of a tree.
package enum TreeWalk {
  /// Visits one item at a time, in order. Only the items beside the current path are in memory.
  ///
  /// - Parameters:
  ///   - enter: returns the items below an item.
  ///   - leave: gets the item after these were visited, and their results.
  package static func depthFirst<Item, Result>(
    from start: Item, enter: (inout Item) async throws -> [Item], leave: (Item, [Result]) async throws -> Result
  ) async throws -> Result {
    var (item, results): (Item, [Result]) = (start, [])
    for below in try await enter(&item) {
      results.append(try await self.depthFirst(from: below, enter: enter, leave: leave))
    }
    return try await leave(item, results)
  }

  /// Visits directories in breadth-first order, several at a time.
  ///
  /// - Parameters:
  ///   - visit: returns its findings in a directory, and the subdirectories to visit.
  ///   - continues: gets each finding, and returns whether to begin further visits.
  /// - Returns: the findings in the order in which the visits began, and whether all directories were visited.
  package static func run<Directory: Sendable, Finding: Sendable>(
    from start: Directory, directoryCountMax: Int, taskCountMax: Int = 16,
    visit: @escaping @Sendable (Directory) async throws -> (Finding, [Directory]),
    continues: (Finding) -> Bool = { _ in true }
  ) async throws -> (findings: [Finding], isComplete: Bool) {
    try await withThrowingTaskGroup(of: (Int, (Finding, [Directory])).self) { group in
      var queue: ArraySlice<Directory> = [start]
      var findings: [Finding?] = []
      var (runningCount, isStopped, isComplete) = (0, false, true)
      while true {
        while runningCount < taskCountMax, !isStopped, let directory = queue.popFirst() {
          group.addTask { [index = findings.count] in (index, try await visit(directory)) }
          findings.append(nil)
          runningCount += 1
        }
        guard let (index, (finding, below)) = try await group.next() else { break }
        runningCount -= 1
        findings[index] = finding
        let room: Int = max(0, directoryCountMax - findings.count - queue.count)
        queue += below.prefix(room)
        if below.count > room { isComplete = false }
        if !continues(finding) { isStopped = true }
      }
      return (findings.compactMap(\.self), isComplete && queue.isEmpty)
    }
  }
}
