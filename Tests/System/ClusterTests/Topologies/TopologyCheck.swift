// SPDX-License-Identifier: Apache-2.0

/// A feature that must work in every topology. The checks run in this order, in one folder, with different file names.
enum TopologyCheck: CaseIterable {
  // These come first, because they need a folder without other files.
  case quotaInFreeSpace, quotaList, quotaRefuses, savesAtQuota, quotaAnswersQuestions, quotaMakesRoom
  case route, plainClient, clusterOfPath, webDAV
  case writes, renames, renameIntoSubfolder, hardLinks, symbolicLinks, trash, versions, emptiedAtQuota
  case snapshots, transactions, transactionsInSubfolder
  case removedOpenFile, replacedOpenFile, locks, heldFiles, watches, watchedPaths, resumedWatches, leases
  case permissions, sealedReads, revokedKey, shares, publicLinks, newUser
  case restarts

  /// - Parameter mustFail: whether the topology has a listed difference, so that the check need not wait for success.
  func run(_ work: EverydayWork, mustFail: Bool) async throws {
    switch self {
    case .quotaInFreeSpace: try await work.quotaInFreeSpace()
    case .quotaList: try await work.quotaList()
    case .quotaRefuses: try await work.quotaRefuses()
    case .savesAtQuota: try await work.savesAtQuota()
    case .quotaAnswersQuestions: try await work.quotaAnswersQuestions()
    case .quotaMakesRoom: try await work.quotaMakesRoom()
    case .route: try await work.route()
    case .plainClient: try await work.plainClient()
    case .clusterOfPath: try await work.clusterOfPath()
    case .webDAV: try await work.webDAV()
    case .writes: try await work.writes()
    case .renames: try await work.renames()
    case .renameIntoSubfolder: try await work.renameIntoSubfolder()
    case .hardLinks: try await work.hardLinks()
    case .symbolicLinks: try await work.symbolicLinks()
    case .trash: try await work.trash()
    case .versions: try await work.versions()
    case .emptiedAtQuota: try await work.emptiedAtQuota()
    case .snapshots: try await work.snapshots()
    case .transactions: try await work.transactions()
    case .transactionsInSubfolder: try await work.transactionsInSubfolder()
    case .removedOpenFile: try await work.removedOpenFile()
    case .replacedOpenFile: try await work.replacedOpenFile()
    case .locks: try await work.locks()
    case .heldFiles: try await work.heldFiles()
    case .watches: try await work.watches()
    case .watchedPaths: try await work.watchedPaths()
    case .resumedWatches: try await work.resumedWatches()
    case .leases: try await work.leases(attemptCount: mustFail ? 10 : 6_000)
    case .permissions: try await work.permissions()
    case .sealedReads: try await work.sealedReads()
    case .revokedKey: try await work.revokedKey()
    case .shares: try await work.shares()
    case .publicLinks: try await work.publicLinks()
    case .newUser: try await work.newUser()
    case .restarts: try await work.restarts()
    }
  }
}
