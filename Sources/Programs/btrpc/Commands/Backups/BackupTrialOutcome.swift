// SPDX-License-Identifier: Apache-2.0

internal import Administration
internal import Backups
internal import BlocktreeClient
internal import BlocktreeSchema
internal import Trees

/// How a trial has ended.
enum BackupTrialOutcome: Sendable {
  /// The backup was restored, or is damaged.
  case verdict(BackupTrialResult)
  /// The trial says nothing about the backup. The text gives the reason.
  case couldNotRun(String)
}

extension BackupStore {
  /// Restores one backup as a trial, and checks all other stored data. Only a verdict replaces the recorded result.
  /// Call it within ``withLock(_:)``.
  ///
  /// - Parameters:
  ///   - isReadOnly: whether to leave damaged pieces in place, and the result unrecorded.
  ///   - checksDataWithoutTrial: whether to check the stored data even if the trial cannot run.
  ///   - checked: the result of a check that the caller has just made. A successful trial does not repeat that check.
  /// - Returns: the damage is nil if the stored data was not checked.
  func verifyAndTestRestore(
    _ id: String, _ backup: StoredBackup, in directory: String?, isReadOnly: Bool = false,
    checksDataWithoutTrial: Bool, checked: Damage? = nil, progress: (any WorkProgress)? = nil
  ) async throws -> (outcome: BackupTrialOutcome, damage: Damage?) {
    var problem: String?
    var obstacle: String?
    do {
      try await BackupTrial(store: self, directory: directory ?? BackupTrial.defaultDirectory, progress: progress)
        .run(backup)
    } catch let error as BackupTrial.Mismatch {
      problem = "\(id): \(error.reason)"
    } catch let error as BlocktreeError where error.reason == .backupDamaged {
      problem = "\(id): \(BackupFault.sentence(of: error))"
    } catch  where !(error is CancellationError) {
      let reason: String = ErrorText.sentence(for: error)
      // After a read error, only the check can tell whether the target has lost data.
      guard checksDataWithoutTrial || (error as? BlocktreeError)?.isBackupDamage == true else {
        return (.couldNotRun(reason), nil)
      }
      obstacle = reason
    }
    let isRestored: Bool = problem == nil && obstacle == nil
    let damage: Damage
    if let checked, isRestored {
      damage = checked
    } else {
      damage = try await self.checkAndQuarantine(
        isReadOnly: isReadOnly, except: isRestored ? backup : nil, progress: progress)
    }
    // Damaged pieces explain a failed trial, and the next backup may repair them.
    if damage.backups.contains(id) { (problem, obstacle) = (nil, nil) }
    if let obstacle { return (.couldNotRun(obstacle), damage) }
    if let lost = damage.lossText { problem = problem.map { "\($0); \(lost)" } ?? lost }
    let verdict: BackupTrialResult = BackupTrialResult(
      domain: backup.summary.domain, generation: backup.summary.generation, id: id, time: Timestamp.now.seconds,
      problem: problem)
    do {
      if !isReadOnly { try await verdict.write(to: self) }
    } catch let error as BlocktreeError where error.isLocalOrRemoteDiskFull {
      CommandOutput.printError("btrpc: warning: the target is too full to record the trial; make room on it")
    }
    return (.verdict(verdict), damage)
  }
}

extension BackupStore.Damage {
  /// Names the damaged backups; nil if there are none.
  var lossText: String? {
    self.backups.isEmpty ? nil : "\(Diagnosis.list(self.backups))\(BackupTrialResult.damageSuffix)"
  }
}
