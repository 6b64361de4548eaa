// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
internal import Trust

/// Passes the removal of a site's credential to the clusters above, which replace its keys outside the site.
struct RemovalReports: Sendable {
  let core: Filesystem

  static let problemCountMax: Int = 16

  /// Tells each cluster above that has not been told yet. The nearer ones need it if they are cut off from the root.
  ///
  /// - Throws: the first error, after all clusters were tried.
  func send(for progress: TaskProgress) async throws(FilesystemError) {
    guard let holder = progress.record.revokedPrincipal, progress.record.file == self.core.home.fileID,
      self.core.home.path.isAncestor(of: holder.principal), !progress.rekeyMemory.wasReportedFromBelow
    else { return }
    let removal: ReportedRemoval = ReportedRemoval(
      principal: holder.principal, keyID: holder.keyID, keysOnly: holder.keysOnly)
    var failure: FilesystemError?
    for cluster in self.core.home.ancestors where !progress.rekeyMemory.reportedTo.contains(cluster.generation) {
      do throws(FilesystemError) {
        let volume: any Volume = try await self.core.volumes.volume(of: cluster.generation)
        do throws(SectorError) {
          try await volume.report(removal, by: self.core.identity)
          progress.updateRekeyMemory { $0.reportedTo.insert(cluster.generation) }
        } catch {
          throw FilesystemError(error, sectorSize: volume.sectorSize)
        }
      } catch {
        failure = failure ?? error
      }
    }
    if let failure { throw failure }
  }

  /// Names the key-isolated directories of other clusters in which the removed principal may keep keys. Only their own
  /// nodes can replace those.
  ///
  /// - Parameter directories: each with its parent.
  func problems(in directories: [FileID: FileID], of progress: TaskProgress) async throws(FilesystemError) -> [String] {
    guard let holder = progress.record.revokedPrincipal, let key = holder.keyID else { return [] }
    if directories.isEmpty { return [] }
    let heir: AgreementPublicKey? = try? await KeyInheritance(core: self.core).heir(of: holder)
    var problems: [String] = []
    for (directory, parent) in directories.sorted(by: { $0.key < $1.key }) where problems.count < Self.problemCountMax {
      guard let record = try await self.core.newestRecord(directory),
        let path = try await self.core.currentPathBelowHome(of: directory, in: parent),
        // The site that has removed a credential replaces its keys itself.
        !path.isAncestor(of: holder.principal)
      else { continue }
      let site: Generation? = record.attributes.part.servedByGeneration
      if let site { self.core.volumes.note(site, serving: path, directory) }
      guard case let generation = site ?? directory.generation, generation != self.core.sectors.generation else {
        continue
      }
      if await self.isLeftToSite(record, holder, heir: heir) { continue }
      let use: KeyUse? = try? await self.core.volumes.volume(of: generation).use(of: key, for: self.core.identity)
      if use?.mayBeUsed != false || record.attributes.part.readcaps.contains(where: holder.has) {
        problems.append(
          "\(holder.principal) may keep keys in the key-isolated directory \(path); use 'btrpc revoke' there")
      }
    }
    return problems
  }

  /// Whether an isolated site passes the owner's readcaps on itself (``OwnerKeyWatch``). Until it has done so, the
  /// cluster's status reports the former key.
  private func isLeftToSite(_ home: InodeRecord, _ revoked: TaskRecord.RevokedPrincipal, heir: AgreementPublicKey?)
    async -> Bool
  {
    guard let heir, let keyID = revoked.keyID, let member = self.core.member,
      home.attributes.part.servedByGeneration != nil,
      await KeyInheritance(core: self.core).ownsDomain(revoked.principal)
    else { return false }
    let former: KeyHolder = KeyHolder(principal: revoked.principal, keyID: keyID)
    if former.holdsKey(of: home) { return (try? await former.noteStray(at: home.fileID, in: member)) != nil }
    return KeyHolder(principal: revoked.principal, keyID: Digest32(sha256: heir.x963Representation)).holdsKey(of: home)
  }

  /// Begins a task for each report from below, while there is room. The leader calls this.
  func beginTasks(in tasks: TaskQueue) async throws(FilesystemError) {
    guard let member = self.core.member else { return }
    for removal in (try? ReportedRemoval.all(in: member)) ?? []
    where tasks.table.unfinishedTasks.count < TaskTable.countMax {
      let holder: TaskRecord.RevokedPrincipal = TaskRecord.RevokedPrincipal(
        principal: removal.principal, keyID: removal.keyID, keysOnly: removal.keysOnly)
      let task: TaskProgress = try await tasks.beginTask(
        .rekey, self.core.home.path, self.core.home.fileID, withdrawing: holder)
      task.updateRekeyMemory { $0.wasReportedFromBelow = true }
      do { try await removal.remove(from: member) } catch { throw .sector(error) }
    }
  }
}
