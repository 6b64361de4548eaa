// SPDX-License-Identifier: Apache-2.0

internal import Administration
internal import Backups
internal import Trees
internal import BlocktreeClient
internal import Foundation

/// A backup target as a profile knows it: which stores belong at its path, and which damage was found there.
struct RememberedTarget: Sendable {
  /// Whether a command may begin to use a store.
  enum Admission {
    /// It creates no store.
    case existing
    /// It creates a store only at a path that the profile does not know.
    case firstUse
    /// It creates a store if there is none, and accepts any other.
    case newTarget
  }

  private let target: BackupTarget
  private let profile: String
  /// The spellings by which the target is recognized.
  private let places: Set<String>

  /// - Parameter profile: the directory of the profile. Readers need not have one.
  init(_ target: BackupTarget, targetProfile: String?, profile: String) {
    (self.target, self.profile) = (target, profile)
    switch target {
    case .folder(let path, _): self.places = [Self.normalized(path), Self.normalized(Self.resolvingLinks(path))]
    case .directory(let path, let domain):
      let domain: String? = domain ?? (try? BackupReaderKeys(profile: targetProfile ?? profile))?.domain
      self.places = ["bt://\(domain ?? "")\(Self.normalized(path))"]
    }
  }

  private static func normalized(_ path: String) -> String {
    var names: [Substring] = []
    for name in path.split(separator: "/") where name != "." {
      if name == ".." { _ = names.popLast() } else { names.append(name) }
    }
    return "/" + names.joined(separator: "/")
  }

  /// Resolves the symbolic links in the part of a path that exists.
  private static func resolvingLinks(_ path: String) -> String {
    path.split(separator: "/").reduce("") { folder, name in
      guard let resolved = realpath("\(folder)/\(name)", nil) else { return "\(folder)/\(name)" }
      defer { free(resolved) }
      return String(cString: resolved)
    }
  }

  func isTarget(of plan: BackupPlan) -> Bool {
    guard let other = BackupTarget(argument: plan.target) else { return false }
    let places: Set<String> = RememberedTarget(other, targetProfile: plan.targetProfile, profile: self.profile).places
    // Compare bytes: names that look equal may differ.
    return places.contains { place in self.places.contains { $0.utf8.elementsEqual(place.utf8) } }
  }

  /// The rule by which a plan prunes a cluster's backups here. It includes the rules of other plans for that cluster:
  /// after a drain, a site's plan backs up the parent cluster. A plan that has never run may be for any cluster.
  func retention(of plan: BackupPlan, generation: UInt64) throws -> BackupRetention {
    var retention: BackupRetention = plan.keep
    for other in try BackupPlans.read(self.profile) where self.isTarget(of: other) {
      let coversSite: Bool = other.sitePlans.contains { $0.hasBackups(of: generation) }
      if coversSite || (other.memory.generation ?? generation) == generation { retention = retention.union(other.keep) }
    }
    return retention
  }

  // MARK: Identity

  /// Opens the store for new backups of a domain, and remembers its identity.
  func open(_ location: any BackupLocation, for domain: String, _ admission: Admission) async throws -> BackupStore {
    let known: Set<String> = try KnownBackupTargets.read(self.profile).identities(at: self.places)
    let store: BackupStore
    if let present = try await BackupStore.openIfPresent(location) {
      guard try await Self.isExpected(present, among: admission == .newTarget ? [] : known, domain) else {
        throw self.refusal("\(self.target.text) is another target than before; is the right disk there?")
      }
      store = present
    } else {
      if case .folder(_, let spelling?) = self.target, self.target.namesOtherMachine {
        throw CommandFailure(
          "\(spelling) is not a folder of this machine. To keep backups there, mount it, or copy a local target with "
            + "rclone; see docs/backups.md#keep-a-copy-off-site. For a local folder of that name, put ./ before it")
      }
      // A profile without a file of known targets has them only in its plans.
      let isKnown: Bool = try !known.isEmpty || BackupPlans.read(self.profile).contains(where: self.isTarget)
      guard admission == .newTarget || admission == .firstUse && !isKnown else {
        throw self.refusal("There are no backups at \(self.target.text) any more; is its disk there?")
      }
      store = try await BackupStore.openOrCreate(at: location)
    }
    if case .folder(let path, _?) = self.target {
      CommandOutput.printError(Terminal.escaped("btrpc: warning: the backups are in a folder of this machine: \(path)"))
    }
    if let identity = try await Self.identify(location) { self.remember(identity, isNew: !known.contains(identity)) }
    return store
  }

  private static func isExpected(_ store: BackupStore, among known: Set<String>, _ domain: String) async throws -> Bool
  {
    if known.isEmpty { return true }
    if let identity = try await BackupStoreIdentity.read(at: store.location) { return known.contains(identity) }
    // A store without an identity may be one of several disks that were used in turn.
    return try await store.readableBackups().contains { $0.backup.summary.domain == domain }
  }

  private func refusal(_ problem: String) -> CommandFailure {
    CommandFailure(
      "\(problem) To use a new target at this path, add --new-target to 'btrpc backup create' or 'schedule'")
  }

  /// Nil if the store has no identity, and cannot be written now.
  private static func identify(_ location: any BackupLocation) async throws -> String? {
    if let identity = try await BackupStoreIdentity.read(at: location) { return identity }
    do {
      return try await BackupStoreIdentity.assign(at: location)
    } catch let error as BlocktreeError where error.isWriteProtection || error.isLocalOrRemoteDiskFull {
      return nil
    }
  }

  /// A read-only profile must not prevent a backup.
  private func remember(_ identity: String, isNew: Bool) {
    do { try KnownBackupTargets.change(self.profile) { $0.remember(identity, at: self.places) } } catch {
      guard isNew else { return }
      CommandOutput.printError("btrpc: warning: the target is not remembered: \(ErrorText.sentence(for: error))")
    }
  }

  // MARK: Damage

  /// Records damage in the profile, if there is one that can be written.
  var damageObserver: BackupDamageNotes.Observer {
    { piece, identity in
      try? KnownBackupTargets.change(self.profile) { $0.noteDamage(piece, of: identity) }
      self.setHasDamage(true, of: identity)
    }
  }

  /// Tells `btrpc doctor` whether backups in one of the target's stores are damaged.
  func setHasDamage(_ hasDamage: Bool, of identity: String?) {
    func isOutdated(_ plan: BackupPlan) -> Bool {
      var memory: BackupPlan.LastResults = plan.memory
      memory.setHasDamage(hasDamage, of: identity)
      return memory != plan.memory && self.isTarget(of: plan)
    }
    guard (try? BackupPlans.read(self.profile))?.contains(where: isOutdated) == true else { return }
    try? BackupPlans.change(self.profile) { plans in
      for index in plans.indices where isOutdated(plans[index]) {
        plans[index].memory.setHasDamage(hasDamage, of: identity)
      }
    }
  }

  /// The damaged pieces that the profile knows. The store has no note of them if it was read-only or full.
  func suspects(in store: BackupStore) async throws -> [String] {
    let identity: String? = try await BackupStoreIdentity.read(at: store.location)
    return try KnownBackupTargets.read(self.profile).suspects(of: identity)
  }

  /// Makes a backup that also replaces the damaged pieces that only the profile knows. Needs the store's lock.
  func add(
    _ cluster: ClusterClient, to store: BackupStore, progress: (@Sendable (UInt64) -> Void)? = nil
  ) async throws -> BackupStore.AddedBackup {
    let identity: String? = try await BackupStoreIdentity.read(at: store.location)
    let suspects: [String] = try KnownBackupTargets.read(self.profile).suspects(of: identity)
    let made: BackupStore.AddedBackup = try await store.add(cluster, suspects: suspects, progress: progress)
    if let identity, !suspects.isEmpty {
      try? KnownBackupTargets.change(self.profile) { $0.forget(suspects, of: identity) }
    }
    self.setHasDamage(!made.damagedBackups.isEmpty, of: identity)
    return made
  }
}
