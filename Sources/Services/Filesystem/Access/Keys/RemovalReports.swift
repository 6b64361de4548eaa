// SPDX-License-Identifier: Apache-2.0

internal import Sectors
internal import Trust

/// Passes the removal of a site's credential to the clusters above, which replace its keys outside the site.
struct RemovalReports: Sendable {
  let core: Filesystem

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
          throw volume.failure(error)
        }
      } catch {
        failure = failure ?? error
      }
    }
    if let failure { throw failure }
  }

  /// Begins a task for each report from below, while there is room.
  func beginTasks(in tasks: TaskQueue, as leader: SectorCluster) async throws(FilesystemError) {
    for removal in (try? ReportedRemoval.all(in: leader)) ?? []
    where tasks.table.unfinishedTasks.count < TaskTable.countMax {
      let holder: TaskRecord.RevokedPrincipal = TaskRecord.RevokedPrincipal(
        principal: removal.principal, keyID: removal.keyID, keysOnly: removal.keysOnly)
      let task: TaskProgress = try await tasks.beginTask(
        .rekey, self.core.home.path, self.core.home.fileID, withdrawing: holder)
      task.updateRekeyMemory { $0.wasReportedFromBelow = true }
      do { try await removal.remove(from: leader) } catch { throw .sector(error) }
    }
  }
}
