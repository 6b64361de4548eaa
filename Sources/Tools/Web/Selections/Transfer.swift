// SPDX-License-Identifier: Apache-2.0

internal import Administration
internal import BlocktreeClient
internal import Trees

/// The job that moves or copies selected files into a folder. It continues after the failure of one file.
struct Transfer: Sendable {
  /// The raw value is the form's action.
  enum Kind: String, Sendable {
    case move = "move-to"
    case copy = "copy-to"

    var verb: String { self == .move ? "Move" : "Copy" }
  }

  /// The person's answer for names that the folder has already.
  enum Choice: String, Sendable {
    /// Replaces files, and merges folders.
    case replace
    case keepBoth = "keep-both"
    case skip
  }

  let site: WebSite
  let kind: Kind
  /// Nil if no name was taken when the job began. A name that is taken meanwhile is a failure.
  let choice: Choice?
  let progress: Jobs.Progress
  /// The names that the answer covers. Nil within a merged folder, where it covers all.
  var takenNames: Set<String>?
  var boundary: ShareBoundary = ShareBoundary()
  private let outages: OutageWatch = OutageWatch()

  /// Limits on the files in flight. A folder runs alone, because its copy is parallel in itself.
  private static let batchCountMax: Int = 32
  private static let batchByteCountMax: UInt64 = 32 << 20

  private struct Step: Sendable {
    let source: WebPath
    let info: FileInfo
    let target: WebPath
    let present: FileInfo?

    var weight: UInt64 {
      min(self.info.type == .directory ? .max : self.info.size, Transfer.batchByteCountMax)
    }
  }

  func run(_ paths: [WebPath], into folder: WebPath) async -> Jobs.Job.State {
    do { try await self.requireSpace(for: paths, in: RemotePath(text: folder.text)) } catch {
      return .failed(self.site.audience.sentence(for: error))
    }
    let ends: [RemotePath] = [folder, paths.first?.parent ?? .root].map { RemotePath(text: $0.text) }
    let hasEnded: Bool? = try? await self.outages.run {
      try await self.transfer(paths, into: folder)
    } isReachable: {
      for end in ends where await !OutageWatch.canReach(anyOf: [end], self.site.client) { return false }
      return true
    }
    if self.kind == .move, hasEnded == true,
      let note = await AccessAdvice(self.site.client).pendingHandover(at: folder.text)
    {
      self.progress.add(note: note.about(folder.text))
    }
    let notes: [String] = self.site.audience.notes(self.progress.notes)
    let (first, count): ([any Error], Int) = self.progress.failures
    if count == 0, hasEnded == true { return notes.isEmpty ? .done : .doneWithNotes(notes) }
    var sentences: [String] = ["The \(self.kind.verb.lowercased()) is incomplete (\(self.progress.text))"]
    if hasEnded != true { sentences.append("It has stopped, because the storage does not answer") }
    sentences += first.map { self.site.audience.sentence(for: $0) }
    if count > first.count { sentences.append("\(count - first.count) more have failed") }
    return .failed((sentences + notes).joined(separator: ". "))
  }

  /// Checks the total of a copy that takes several steps. A single step checks its own.
  private func requireSpace(for paths: [WebPath], in folder: RemotePath) async throws {
    guard self.kind == .copy, paths.count > 1 || self.choice == .replace,
      let plan = await PlannedCopy(at: [folder], self.site.client)
    else { return }
    let pairs: [(source: RemotePath, destination: RemotePath)] = paths.compactMap { path in
      guard let name = path.name, self.choice != .skip || self.takenNames?.contains(name) == false else { return nil }
      return (RemotePath(text: path.text), folder.appending(name))
    }
    try await plan.requireSpace(for: pairs, conflicts: self.choice == .replace ? .replace : .avoid)
  }

  private func transfer(_ paths: [WebPath], into folder: WebPath) async throws {
    // Strings are equal in any Unicode form, as names are for the page.
    var names: Set<String?> = []
    var numbered: [(source: WebPath, target: WebPath)] = []
    for start in stride(from: 0, to: paths.count, by: Self.batchCountMax) {
      let part: [WebPath] = Array(paths[start...].prefix(Self.batchCountMax))
      var batch: [Step] = []
      for step in try await self.performTogether(part, { try await self.examine($0, into: folder) }) {
        let isRepeated: Bool = !names.insert(step.source.name).inserted
        switch self.choice {
        case .skip where step.present != nil: continue
        case .keepBoth where step.present != nil || isRepeated: numbered.append((step.source, step.target))
        case _ where isRepeated:
          self.progress.add(failure: CommandFailure("\(step.source.text): another selected file has the same name"))
        default:
          if batch.reduce(step.weight, { $0 + $1.weight }) > Self.batchByteCountMax {
            try await self.performTogether(batch, self.perform)
            batch = []
          }
          batch.append(step)
        }
      }
      try await self.performTogether(batch, self.perform)
    }
    // These come last and in turn, so that no number takes the name of another selected file.
    for pair in numbered {
      try await self.performTogether([pair]) { try await self.relocate($0.source, to: $0.target, .keepBoth) }
    }
  }

  /// Records failures, and leaves them out of the result.
  @discardableResult
  private func performTogether<Element: Sendable, Value: Sendable>(
    _ elements: [Element], _ body: @escaping @Sendable (Element) async throws -> Value
  ) async throws -> [Value] {
    let results: [Result<Value, any Error>] = await self.site.client.onEventLoop {
      await elements.concurrentResults(body)
    }
    try Task.checkCancellation()
    for case .failure(let error) in results {
      self.progress.add(failure: error)
      self.outages.notice(error)
    }
    return results.compactMap { try? $0.get() }
  }

  private func examine(_ source: WebPath, into folder: WebPath) async throws -> Step {
    try await withErrorPath(source.text) {
      guard let name = source.name else { throw ChangeError.isRoot }
      let info: FileInfo = try await self.site.client.stat(source.text, followsLink: false)
      if self.choice == nil || self.choice == .replace && self.takenNames?.contains(name) == false {
        return Step(source: source, info: info, target: folder.appending(name), present: nil)
      }
      let target: WebPath = try await self.site.names.stored(folder.appending(name))
      return Step(
        source: source, info: info, target: target,
        present: try await self.site.client.statIfExists(target, followsLink: false))
    }
  }

  private func perform(_ step: Step) async throws {
    guard let present = step.present else { return try await self.relocate(step.source, to: step.target, .refuse) }
    switch (step.info.type, present.type) {
    case (.directory, .directory):
      try await withErrorPath(step.source.text) { try await self.merge(step, into: present) }
    case (.file, .file), (.file, .symbolicLink), (.symbolicLink, .symbolicLink), (.symbolicLink, .file):
      try await self.relocate(step.source, to: step.target, .replace)
    default: throw CommandFailure("\(step.target.text): only a file can replace a file; keep both instead")
    }
  }

  private func merge(_ step: Step, into present: FileInfo) async throws {
    guard present.id != step.info.id else { throw ChangeError.sameFile }
    if step.info.isStale { throw BlocktreeError.staleListing }
    let client: Client = self.site.client
    for (path, other) in [(step.source, present), (step.target, step.info)]
    where await client.ancestors(of: RemotePath(text: path.text)).contains(where: { $0.id == other.id }) {
      throw CommandFailure("\(step.source.text): one of the two folders lies within the other; keep both instead")
    }
    guard !present.opensEntries(of: step.info), self.kind == .copy || step.info.share?.isAutomatic != false else {
      throw CommandFailure(
        "\(step.source.text): \(step.target.text) is readable by other users than this folder; keep both instead")
    }
    var inside: Transfer = self
    inside.takenNames = nil
    inside.boundary = try await self.boundary.entering(
      step.info, at: RemotePath(text: step.source.text), copiedTo: RemotePath(text: step.target.text),
      present: present, client)
    let entries: [WebPath] = try await client.entriesToCopy(in: step.source.text).map { step.source.appending($0.name) }
    let failureCount: Int = self.progress.failures.count
    try await inside.transfer(entries, into: step.target)
    guard self.kind == .move, self.progress.failures.count == failureCount else { return }
    // This fails if a file has arrived meanwhile.
    try await self.site.changes.change(step.source) {
      _ = try await client.discard($0.text, .directory)
    }
  }

  private func relocate(_ source: WebPath, to target: WebPath, _ conflict: NameConflict) async throws {
    try await withErrorPath(source.text, label: "\(source.text) to \(target.text)") {
      guard self.kind == .move else {
        try await self.site.changes.copy(source, to: target, conflict, progress: self.progress)
        return
      }
      let moved: ChangedFile = try await self.site.changes.move(source, to: target, conflict)
      self.progress.add()
      guard let note = moved.info.privateFolderNote else { return }
      for note in await [note] + AccessAdvice(self.site.client).afterMovingAutomaticShare(to: moved.path.text) {
        self.progress.add(note: note.about(moved.path.text))
      }
    }
  }
}
