// SPDX-License-Identifier: Apache-2.0

internal import Administration
internal import Backups
internal import Trees

extension BackupTargetRule {
  /// Refuses a new target that breaks the rule, and prints a warning for one that is already in use.
  func admit(_ target: any BackupLocation, isScheduled: Bool = false) async throws {
    guard let warning = try await self.check(target, isScheduled: isScheduled) else { return }
    CommandOutput.printError(Terminal.escaped("btrpc: warning: \(warning)"))
  }
}
