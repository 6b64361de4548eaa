// SPDX-License-Identifier: Apache-2.0

package import Filesystem
package import Support
package import Trust

/// The operators of a process: the owner of the directory that it serves, the owner of the root directory, and the
/// processes next to it and above it. Only they may see and do certain things at the process.
///
/// Members, gateways and processes that only store sectors all use this rule. It uses records that the process stores
/// or has cached. So it also works without a leader, and while the site is disconnected.
package final class Operators: Sendable {
  package typealias FindOwners = @Sendable () async throws(FilesystemError) -> HomeAndRootOwners

  private let home: TreePath
  private let findOwners: FindOwners
  private let lastKnownOwners = Mutex<HomeAndRootOwners?>(nil)

  /// How often ``run(_:)`` updates ``domainOwner``. If the owners cannot be read, the last known one stays.
  private static let ownerRefreshInterval = Duration.seconds(10)

  /// - Parameters:
  ///   - home: the directory that contains the process's credential.
  ///   - find: returns the owners of the home and of the root directory. May take a moment, and throws when they are
  ///     unknown.
  package init(home: TreePath, find: @escaping FindOwners) {
    self.home = home
    self.findOwners = find
  }

  /// Whether a confirmed credential belongs to an operator of the process.
  package func contains(_ credential: VerifiedCredential) async throws(FilesystemError) -> Bool {
    if credential.kind == .process, credential.directory.isSameOrAncestor(of: self.home) { return true }
    return try await self.isHomeOrRootOwner(credential)
  }

  /// Whether a confirmed credential belongs to the owner of the directory that the process serves, or of the root
  /// directory.
  package func isHomeOrRootOwner(_ credential: VerifiedCredential) async throws(FilesystemError) -> Bool {
    let owners = try await self.findOwners()
    self.lastKnownOwners.withLock { $0 = owners }
    return credential.operatorPath == owners.homeOwner || credential.operatorPath == owners.rootOwner
  }

  /// The owner of the root directory some seconds ago; nil when it was never known. Answers from memory.
  package var domainOwner: TreePath? { self.lastKnownOwners.withLock { $0?.rootOwner } }

  /// Keeps ``domainOwner`` up to date, until the task is cancelled.
  package func run(_ jobs: JobMonitor) async {
    let worker: Worker = Worker("finding the domain's owner", every: Self.ownerRefreshInterval, startsAtOnce: true)
    await worker.run(reportingTo: jobs) { _ in
      let owners: HomeAndRootOwners = try await self.findOwners()
      self.lastKnownOwners.withLock { $0 = owners }
    }
  }
}
