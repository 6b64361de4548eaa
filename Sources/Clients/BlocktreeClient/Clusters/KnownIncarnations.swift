// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
package import GRPCCore
internal import GRPCProtobuf
private import Support
internal import Transport
package import Trust

private import struct Synchronization.Atomic

/// The latest incarnation of each sector cluster that the client knows of. After a recovery, members of the earlier
/// incarnation may still answer because they do not know about it. Their answers are refused, so that a client that has
/// seen the recovered cluster never sees older data again.
///
/// A new incarnation is trusted because of a warrant signed by the root principal. Warrants are saved in `lives.json`
/// in the profile directory, if that is writable. They are kept in memory only if the user has named the processes to
/// ask: those may belong to a restored copy of the domain, and the profile must still work for the domain itself.
/// A user gives up a restore by deleting that file; see ``giveUpDeletedWarrants(at:)``.
package final class KnownIncarnations: Sendable {
  private struct State {
    /// By generation. Generations without an entry are in their first incarnation.
    var warrants: [UInt64: RecoveryWarrant]
    /// The generation that the processes of a directory serve, if one of them has shown a warrant. The root's is 1.
    var generations: [TreePath: UInt64]
    /// The last valid header from each directory. An equal header needs no new verification of its signature.
    var lastValidHeaders: [TreePath: String] = [:]
    /// The directories whose last answer came from an earlier incarnation.
    var outdated: Set<TreePath> = []
    /// The directories whose recovery this client has learned of since it started.
    var newlyRecovered: Set<TreePath> = []
    /// The ids of the warrants that have been in the file. They are not written again.
    var saved: Set<Digest32> = []
    /// The ids of the warrants that were deleted from the file, and that no answer has reported since.
    var givenUp: Set<Digest32> = []
    var nextFileCheck: ContinuousClock.Instant?

    mutating func adoptSaved(_ warrant: RecoveryWarrant, of directory: TreePath) {
      self.warrants[warrant.generation] = warrant
      self.generations[directory] = warrant.generation
      self.saved.insert(warrant.id)
      self.givenUp.remove(warrant.id)
    }

    mutating func giveUp(_ warrant: RecoveryWarrant) {
      self.warrants[warrant.generation] = nil
      self.givenUp.insert(warrant.id)
      for (directory, generation) in self.generations where generation == warrant.generation {
        self.generations[directory] = directory.isRoot ? 1 : nil
        self.lastValidHeaders[directory] = nil
        self.outdated.remove(directory)
      }
    }
  }

  /// The maximum number of directories to remember, which is more than a client ever needs.
  private static let countMax = 1_024
  static let fileName = "lives.json"
  private static let fileCheckPause: Duration = .seconds(2)

  /// Empty for a profile without a directory.
  private let profileDirectory: String
  private let savesReportedRecoveries: Bool
  private let keepsDeletedWarrants: Bool
  private let root: RootCertificate
  private let state: Mutex<State>
  private let changes: Atomic<Int> = Atomic(0)

  /// - Parameters:
  ///   - directory: the profile's directory; empty for a profile without a directory.
  ///   - savesReportedRecoveries: whether to save recoveries that answers report.
  ///   - keepsDeletedWarrants: whether warrants still count after they were deleted from the file.
  package init(
    of directory: String, root: RootCertificate, savesReportedRecoveries: Bool = true,
    keepsDeletedWarrants: Bool = false
  ) {
    self.keepsDeletedWarrants = keepsDeletedWarrants
    self.profileDirectory = directory
    self.savesReportedRecoveries = savesReportedRecoveries
    self.root = root
    // Ignore unreadable files: saved warrants are useful, but not required.
    let known = directory.isEmpty ? nil : try? Self.read(directory, root)
    var state = State(warrants: [:], generations: [.root: 1])
    for (place, warrant) in known ?? [:] { state.adoptSaved(warrant, of: place) }
    self.state = Mutex(state)
  }

  /// The latest warrant of each generation.
  var warrants: [RecoveryWarrant] { self.state.withLock { Array($0.warrants.values) } }

  var givenUpWarrantIDs: Set<Digest32> { self.state.withLock { $0.givenUp } }

  /// Grows whenever ``warrants`` changes.
  var changeCount: Int { self.changes.load(ordering: .acquiring) }

  func hasLearnedRecovery(of directory: TreePath) -> Bool {
    self.state.withLock { $0.newlyRecovered.contains(directory) }
  }

  /// The latest known incarnation; 1 if no recovery is known.
  package func incarnation(of generation: UInt64) -> UInt64 {
    self.state.withLock { $0.warrants[generation]?.incarnation ?? 1 }
  }

  /// When the warrant of the latest known incarnation was signed, in milliseconds since 1970; 0 if none is known.
  func recoveryTime(of generation: UInt64) -> UInt64 {
    self.state.withLock { $0.warrants[generation]?.issuedAtMilliseconds ?? 0 }
  }

  /// The warrant of the latest known incarnation of a directory's cluster.
  package func warrant(of directory: TreePath) -> RecoveryWarrant? {
    self.state.withLock { state in state.generations[directory].flatMap { state.warrants[$0] } }
  }

  package func wasLastAnswerOutdated(from directory: TreePath) -> Bool {
    self.state.withLock { $0.outdated.contains(directory) }
  }

  fileprivate func noteOutdatedAnswer(from directory: TreePath) {
    self.state.withLock { if $0.generations[directory] != nil { $0.outdated.insert(directory) } }
  }

  package enum IncarnationStatus: Hashable, Sendable {
    case current
    /// The first answer that reports a recovery.
    case newer
    /// From an earlier or invalid incarnation. `present` is the current one.
    case stale(present: UInt64)
  }

  /// Decides whether an answer is current, by its incarnation header. Without one it is from the first incarnation.
  ///
  /// - Parameters:
  ///   - storedGeneration: the generation that an answer without incarnation header names; 0 from a gateway.
  ///   - directory: the directory that contains the process's credential. All its members serve the same generation,
  ///     so the warrant of one member also applies to the others' answers without header.
  package func checkAndRecordHeader(
    _ text: String?, storedGeneration: UInt64? = nil, from directory: TreePath = .root
  ) -> IncarnationStatus {
    self.state.withLock { state in
      if !state.outdated.isEmpty { state.outdated.remove(directory) }
      let generation = state.generations[directory]
      let known = generation.flatMap { state.warrants[$0] }
      guard let text else {
        guard let known else { return .current }
        // A gateway checks the answers of members itself. A later generation belongs to a new cluster of the directory,
        // which was not recovered yet.
        if let storedGeneration, storedGeneration == 0 || storedGeneration > known.generation { return .current }
        return .stale(present: known.incarnation)
      }
      if text == state.lastValidHeaders[directory] { return .current }
      guard let warrant = try? IncarnationHeader.warrant(text, root: self.root) else {
        return .stale(present: known?.incarnation ?? 1)
      }
      // The root's cluster always has generation 1.
      if directory.isRoot, warrant.generation != 1 { return .stale(present: known?.incarnation ?? 1) }
      // Refuse a warrant of another directory's generation. Only a later generation is valid: the directory may have
      // been removed and created again, and numbers are never reused.
      if let known, warrant.generation < known.generation { return .stale(present: known.incarnation) }
      let present = state.warrants[warrant.generation]
      if let present, present.supersedes(warrant) { return .stale(present: present.incarnation) }
      guard generation != nil || state.generations.count < Self.countMax else { return .current }
      state.generations[directory] = warrant.generation
      state.warrants[warrant.generation] = warrant
      state.lastValidHeaders[directory] = text
      if present == warrant { return .current }
      state.saved.remove(warrant.id)
      state.givenUp.remove(warrant.id)
      state.newlyRecovered.insert(directory)
      self.changes.add(1, ordering: .releasing)
      return .newer
    }
  }

  // MARK: The file

  /// Saves recoveries that an answer reported, unless the user has named the processes to ask.
  package func saveReportedRecoveries() async { if self.savesReportedRecoveries { await self.save() } }

  /// Saves the new warrants in the profile directory. Ignores errors.
  package func save() async {
    let (directory, root) = (self.profileDirectory, self.root)
    guard !directory.isEmpty else { return }
    let new: [TreePath: RecoveryWarrant] = self.state.withLock { state in
      let (warrants, saved): ([UInt64: RecoveryWarrant], Set<Digest32>) = (state.warrants, state.saved)
      return state.generations.compactMapValues { warrants[$0] }.filter { !saved.contains($0.value.id) }
    }
    try? await LocalFile.onThread {
      try Self.saveMerged(new, into: directory, root)
      self.state.withLock { $0.saved.formUnion(new.values.map(\.id)) }
    }
  }

  /// Replaces each warrant that has left the file by the file's warrant for its generation, if there is one. Call this
  /// before refusing a node as outdated. Does nothing if the file is unreadable, or was checked a moment ago.
  package func giveUpDeletedWarrants(at now: ContinuousClock.Instant = .now) async {
    let (directory, root): (String, RootCertificate) = (self.profileDirectory, self.root)
    guard !directory.isEmpty, !self.keepsDeletedWarrants else { return }
    let saved: Set<Digest32> = self.state.withLock { (state: inout State) -> Set<Digest32> in
      if let next = state.nextFileCheck, now < next { return [] }
      state.nextFileCheck = now + Self.fileCheckPause
      return state.saved
    }
    guard !saved.isEmpty else { return }
    let file: [TreePath: RecoveryWarrant]? = try? await LocalFile.onThread {
      () throws -> [TreePath: RecoveryWarrant]? in
      // In a directory that cannot be searched, the file only seems to be missing.
      guard PrivateFiles.exists("\(directory)/.") else { return nil }
      return try Self.read(directory, root)
    }
    guard let file else { return }
    let deleted: Set<Digest32> = saved.subtracting(file.values.map(\.id))
    self.state.withLock { (state: inout State) -> Void in
      for warrant in Array(state.warrants.values) where deleted.contains(warrant.id) {
        state.giveUp(warrant)
        for (place, other) in file where other.generation == warrant.generation { state.adoptSaved(other, of: place) }
        self.changes.add(1, ordering: .releasing)
      }
    }
  }

  package static func saveMerged(
    _ known: [TreePath: RecoveryWarrant], into directory: String, _ root: RootCertificate
  ) throws(ProfileError) {
    try PrivateFiles.withLock(on: directory) { () throws(ProfileError) in
      // Another client may have saved later warrants.
      let former = (try? self.read(directory, root)) ?? [:]
      let all = former.merging(known) { ($1.generation, $1.supersedes($0) ? 1 : 0) > ($0.generation, 0) ? $1 : $0 }
      guard all != former else { return }
      let encoder = JSONEncoder()
      encoder.outputFormatting = [.sortedKeys, .prettyPrinted, .withoutEscapingSlashes]
      // Paths with different bytes can be equal as text, such as "é" in its two forms. The file can hold only one.
      let texts = Dictionary(all.map { ("\($0)", IncarnationHeader.text($1)) }) { first, _ in first }
      guard let data = try? encoder.encode(texts) else { return }
      try PrivateFiles.write(String(decoding: data, as: UTF8.self) + "\n", to: "\(directory)/\(self.fileName)")
      try PrivateFiles.synchronizeDirectory(directory)
    }
  }

  /// Reads the warrants, by the directories whose processes have shown them.
  static func read(_ directory: String, _ root: RootCertificate) throws -> [TreePath: RecoveryWarrant] {
    let path = "\(directory)/\(self.fileName)"
    guard PrivateFiles.exists(path) else { return [:] }
    let texts = try JSONDecoder().decode([String: String].self, from: Data(try PrivateFiles.readText(path).utf8))
    var known: [TreePath: RecoveryWarrant] = [:]
    for (key, text) in texts.sorted(by: { $0.key < $1.key }).prefix(self.countMax) {
      // Former versions wrote the number of the generation, which was always the root's.
      guard let place = try? key == "1" ? TreePath.root : TreePath(parsing: key),
        let warrant = try? IncarnationHeader.warrant(text, root: root)
      else { continue }
      known[place] = warrant
    }
    return known
  }
}

/// Refuses answers from processes of an earlier incarnation of the cluster.
package struct ResponseIncarnationCheck: ClientInterceptor {
  private let incarnations: KnownIncarnations
  private let directory: TreePath
  private let process: TreePath

  package init(incarnations: KnownIncarnations, process: TreePath) {
    self.incarnations = incarnations
    (self.process, self.directory) = (process, process.parent ?? .root)
  }

  private func check(_ metadata: Metadata) -> KnownIncarnations.IncarnationStatus {
    self.incarnations.checkAndRecordHeader(
      IncarnationHeader.text(in: metadata), storedGeneration: IncarnationHeader.generation(in: metadata),
      from: self.directory)
  }

  package func intercept<Input: Sendable, Output: Sendable>(
    request: StreamingClientRequest<Input>, context: ClientContext,
    next: @concurrent (StreamingClientRequest<Input>, ClientContext) async throws -> StreamingClientResponse<Output>
  ) async throws -> StreamingClientResponse<Output> {
    let response = try await next(request, context)
    // Answers of the health and reflection services do not depend on the incarnation.
    guard context.descriptor.service.fullyQualifiedService.hasPrefix("blocktree.") else { return response }
    let metadata: Metadata
    switch response.accepted {
    case .success(let contents): metadata = contents.metadata
    case .failure(let error):
      // Errors of the connection itself do not come from a process.
      guard StatusDetails(error).reason != nil else { return response }
      metadata = error.metadata
    }
    var status: KnownIncarnations.IncarnationStatus = self.check(metadata)
    if case .stale = status {
      await self.incarnations.giveUpDeletedWarrants()
      status = self.check(metadata)
    }
    switch status {
    case .current: return response
    case .newer:
      await self.incarnations.saveReportedRecoveries()
      return response
    case .stale(let present):
      self.incarnations.noteOutdatedAnswer(from: self.directory)
      var details: [String: String] = ["incarnation": "\(present)", "process": "\(self.process)"]
      details["restored"] = self.incarnations.warrant(of: self.directory)?.process.description
      return StreamingClientResponse(
        error: RPCError(
          GoogleRPCStatus(
            .unavailable, "The node belongs to an incarnation of the cluster that a recovery has ended.",
            reason: BlocktreeError.Reason.staleIncarnation.rawValue, details)))
    }
  }
}

extension Client {
  /// When a cluster was last recovered or restored, in milliseconds since 1970; 0 if no recovery is known. Unlike the
  /// number of the incarnation, this differs between two restorations of one backup.
  ///
  /// - Parameter path: a file that the cluster stores. If the cluster cannot be asked, its earlier answers count.
  package func recoveryTime(of generation: UInt64, storing path: TreePath) async -> UInt64 {
    do {
      _ = try await self.sectors(storing: FileID(generation: generation, inode: 1), at: path.description)
    } catch {
      // The recovery may have lost the credential. Anonymous callers get the warrant, too, even with a refusal.
      if (error as? BlocktreeError)?.reason == .credentialRefused, self.profile.caller != nil {
        let time = try? await withClient(self.profile.anonymous, configuration: self.core.configuration) {
          await $0.recoveryTime(of: generation, storing: path)
        }
        if let time, time != 0 { return time }
      }
    }
    return self.core.incarnations.recoveryTime(of: generation)
  }
}

extension BlocktreeError.Reason {
  /// The process belongs to an earlier incarnation of its cluster, and does not know yet that a recovery has replaced
  /// it. Its answers are invalid. Metadata: `incarnation`, the current one; `process`; and `restored`, the node with
  /// which the current one began. The client asks other processes itself, and throws this only if there are none.
  public static let staleIncarnation = BlocktreeError.Reason(rawValue: "STALE_INCARNATION")
}
