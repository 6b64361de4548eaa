// SPDX-License-Identifier: Apache-2.0

package import BlocktreeSchema
internal import Inodes
internal import Sectors
internal import Support
private import SwiftProtobuf
internal import Trust

/// Withdraws the keys of removed users and devices that their removal has not reached: those that a restore has given
/// back, and those in a site's key-isolated directories (``SiteKeyWatch``).
///
/// Only a recorded removal or replacement counts. A missing credential does not, because a restore of its cluster also
/// loses newer users. Such holders are only reported. So are nodes: the operator decides whether to encrypt all their
/// data again. The readcaps of the owner's former keys go to the present key (``KeyInheritance``).
package struct KeyHolderReview: Sendable {
  private enum Standing: Equatable, Sendable {
    case valid
    case removed(heir: AgreementPublicKey?)
    case unexplained
  }

  let keys: KeyRotation
  private var core: Filesystem { self.keys.core }

  private static let reportedCountMax: Int = 64
  private static let lookupTimeout: Duration = .seconds(10)

  /// Checks all holders in this cluster's store. Throws at the end if a cluster has not answered.
  func run(_ progress: TaskProgress) async throws(FilesystemError) {
    let member: SectorCluster = try await self.core.requireMember()
    var holders: [KeyHolder: FileID]? = progress.rekeyMemory.unreviewed
    if holders == nil {
      progress.set(step: "finding the holders of restored keys")
      do { holders = try await KeyHolder.all(in: member) } catch { throw .sector(error) }
    }
    var unreviewed: [KeyHolder: FileID] = holders ?? [:]
    defer { progress.updateRekeyMemory { $0.unreviewed = unreviewed } }
    var silent: Set<TreePath> = []
    for (holder, file) in unreviewed {
      let directory: TreePath = holder.principal.parent ?? .root
      guard !silent.contains(directory), let standing = try? await self.standing(of: holder) else {
        silent.insert(directory)
        continue
      }
      if case .removed(let heir) = standing { try await self.withdraw(holder, for: heir) }
      do { try await holder.noteStray(at: standing == .valid ? nil : file, in: member) } catch { throw .sector(error) }
      unreviewed[holder] = nil
    }
    guard let directory = silent.min() else { return }
    progress.set(step: "waiting for the cluster that stores \(directory)")
    progress.updateRekeyMemory { $0.silentSite = directory }
    throw .sector(.busy)
  }

  /// Records the holders whose clusters report their removal, for ``recheck(_:)``. Skips those whose clusters do not
  /// answer.
  func noteRemoved(among holders: [KeyHolder: FileID], in member: SectorCluster) async throws {
    let noted: [KeyHolder: FileID] = try KeyHolder.strays(in: member)
    var silent: Set<TreePath> = []
    for (holder, file) in holders where noted[holder] == nil && !self.isWithdrawing(holder) {
      let directory: TreePath = holder.principal.parent ?? .root
      if silent.contains(directory) { continue }
      let standing: Standing? = try? await withTimeout(Self.lookupTimeout) { try await self.standing(of: holder) }
      if standing == nil { silent.insert(directory) }
      if case .removed? = standing { try await holder.noteStray(at: file, in: member) }
    }
  }

  /// Checks the reported holders again: their readcaps, their credentials and this node's own keys can change.
  ///
  /// - Parameter attempted: the holders for which this has begun a task. Another walk would get no further.
  func recheck(_ attempted: inout Set<KeyHolder>, as leader: SectorCluster) async throws {
    var present: [KeyHolder: FileID]?
    for (holder, known) in try KeyHolder.strays(in: leader) where !self.isWithdrawing(holder) {
      var file: FileID? = known
      if !holder.holdsKey(of: try await self.core.newestRecord(known)) {
        if present == nil { present = try await KeyHolder.all(in: leader) }
        file = present?[holder]
        if file == nil { try await KeyHolderIndex(leader).forget(holder) }
      }
      let standing: Standing? = file == nil ? nil : try? await self.standing(of: holder)
      try await holder.noteStray(at: standing == .valid ? nil : file, in: leader)
      if file == nil { attempted.remove(holder) }
      guard case .removed(let heir)? = standing, !attempted.contains(holder), let file,
        (try? await self.core.locateInode(file))?.state.key != nil
      else { continue }
      try await self.withdraw(holder, for: heir)
      attempted.insert(holder)
    }
  }

  /// The holders that keep readcaps without a valid credential, and that no task is working on.
  package func report() async -> [Blocktree_V1_ClusterStrayKey] {
    guard let leader = self.core.role.leader, let strays = try? KeyHolder.strays(in: leader) else {
      return []
    }
    let listed: [(key: KeyHolder, value: FileID)] = Array(
      strays.filter { !self.isWithdrawing($0.key) }.sorted { $0.key.principal < $1.key.principal }
        .prefix(Self.reportedCountMax))
    if listed.isEmpty { return [] }
    // The status must not wait for a quorum, or for another cluster.
    let named: [Blocktree_V1_ClusterStrayKey]? = try? await withTimeout(.seconds(1)) {
      var messages: [Blocktree_V1_ClusterStrayKey] = []
      for (holder, file) in listed {
        guard holder.holdsKey(of: try await self.core.newestRecord(file)) else {
          // The holder may have other keys. `recheck` searches for them.
          messages.append(.with { $0.principal = holder.principal.description })
          continue
        }
        var message: Blocktree_V1_ClusterStrayKey = holder.message(at: file)
        message.path = (try? await self.keys.absolutePath(of: file))?.description ?? ""
        messages.append(message)
      }
      return messages
    }
    return named ?? listed.map { $0.key.message(at: $0.value) }
  }

  /// Throws if the cluster that stores the holder's credential does not answer.
  private func standing(of holder: KeyHolder) async throws -> Standing {
    if holder.principal.isRoot { return .valid }
    let inheritance: KeyInheritance = KeyInheritance(core: self.core)
    let history: CredentialHistory = try await inheritance.history(of: holder.principal)
    if history.present?.claims.agreementKeyID == holder.keyID { return .valid }
    if let heir = inheritance.heir(of: holder, in: history) { return .removed(heir: heir) }
    return history.hasFormerUser ? .removed(heir: nil) : .unexplained
  }

  private func isWithdrawing(_ holder: KeyHolder) -> Bool {
    self.keys.tasks.table.unfinishedTasks.contains {
      $0.record.revokedPrincipal?.principal == holder.principal && $0.record.revokedPrincipal?.keyID == holder.keyID
    }
  }

  /// Begins the task that removes a holder's readcaps, and gives them to the heir.
  private func withdraw(_ holder: KeyHolder, for heir: AgreementPublicKey?) async throws(FilesystemError) {
    if self.isWithdrawing(holder) { return }
    let task: TaskProgress = try await self.keys.tasks.beginTask(
      .rekey, self.core.home.path, self.core.home.fileID,
      withdrawing: .init(principal: holder.principal, keyID: holder.keyID, successor: heir), isStopped: true)
    // A survey would miss a readcap for a site's home, because the parent cluster stores that record.
    task.updateRekeyMemory { ($0.heir, $0.maySkipWalk) = (heir, false) }
    task.resume()
  }
}

/// Makes a site find the removed users among its key holders. ``KeyHolderReview`` then withdraws their keys.
///
/// The cluster that removes a user cannot open a site's key-isolated directories. So a site that has any asks for each
/// holder's credential regularly. Other sites ask only for the owner's, because a restore of the root cluster gives the
/// owner new keys, but searches only its own store.
struct SiteKeyWatch {
  private let review: KeyHolderReview
  private var nextCheck: ContinuousClock.Instant = .now
  /// The owner's readcaps for the root directory at the last check. A change shows that the owner has a new key.
  private var ownerKeys: Set<KeyHolder> = []

  /// Short enough for a second attempt within a minute.
  private static let interval: Duration = .seconds(20)

  init(keys: KeyRotation) { self.review = KeyHolderReview(keys: keys) }

  mutating func checkIfDue(as leader: SectorCluster) async throws {
    let core: Filesystem = self.review.keys.core
    guard !core.home.path.isRoot else { return }
    let above: ArraySlice<InodeRecord> = core.ancestors.ancestorRecords ?? []
    let owner: TreePath? = above.last?.attributes.part.rules.owner
    let readcaps: [Readcap] = above.last?.attributes.part.readcaps ?? []
    let ownerKeys: Set<KeyHolder> = Set(readcaps.filter { $0.principal == owner }.map { KeyHolder($0) })
    guard ContinuousClock.now >= self.nextCheck || ownerKeys != self.ownerKeys else { return }

    let index: (holders: [KeyHolder: FileID], hasIsolation: Bool) = try await KeyHolderIndex(leader).read()
    self.nextCheck = ContinuousClock.now + Self.interval
    self.ownerKeys = ownerKeys
    var holders: [KeyHolder: FileID] = index.holders
    var hasIsolation: Bool = index.hasIsolation || above.contains { $0.attributes.part.isCutOff }
    // The parent cluster stores the home's record. If it does not answer, the next check asks again.
    if let home = try? await core.newestRecord(core.home.fileID), home.attributes.part.isCutOff {
      hasIsolation = true
      for readcap in home.attributes.part.readcaps { holders[KeyHolder(readcap)] = home.fileID }
    }
    if !hasIsolation { holders = holders.filter { $0.key.principal == owner } }
    try await self.review.noteRemoved(among: holders, in: leader)
  }
}
