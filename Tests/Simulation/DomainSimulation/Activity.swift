// SPDX-License-Identifier: Apache-2.0

/// A kind of work that a person can do next. The weights determine the mix of operations in a world.
enum Activity: CaseIterable, Sendable {
  case files, permissions, locks, directories, saves, logs, trash, readOnlyUploads, longWrites, keys, calls, versions
  case restorations, watchedFiles, contents, downloads, rights, rangeLocks, database, syncs, conflicts
  case writeOrders, longUploads

  /// How often this is chosen, in relation to the others.
  var weight: Int {
    switch self {
    case .files: 566
    case .directories: 90
    case .logs, .trash: 60
    case .permissions: 50
    case .saves: 40
    case .locks, .calls, .watchedFiles: 30
    case .keys: 15
    case .contents: 12
    case .readOnlyUploads, .versions: 10
    case .restorations, .conflicts: 8
    case .rights, .longUploads: 5
    case .syncs: 3
    case .rangeLocks, .writeOrders: 2
    case .longWrites, .downloads, .database: 1
    }
  }

  /// Each activity, as often as its weight says.
  static let choices = Self.allCases.flatMap { repeatElement($0, count: $0.weight) }

  /// This activity, or ``files`` if the person takes no part in it.
  func adapted(to role: Role, usesGateway: Bool = false) -> Activity {
    switch (self, role) {
    case (.permissions, _): self
    case (_, .anonymous), (.keys, .resident): .files
    // A gateway does not keep what it replaces.
    case (.trash, _) where usesGateway: .files
    default: self
    }
  }

  /// A lower bound for the share of a person's choices that request a permitted change.
  static func writeShare(of role: Role) -> Double {
    self.choices.map { $0.adapted(to: role).writeShare(of: role) }.reduce(0, +) / Double(self.choices.count)
  }

  private func writeShare(of role: Role) -> Double {
    switch self {
    case .files: FileChoice.writeShare(of: role)
    case .permissions, .keys: role == .owner ? 1 : 0
    case .directories: 1 - Double(DirectoryWork.listPercent) / 100
    case .logs: 1 - Double(LogWork.readPercent) / 100
    case .saves: Double(SaveWork.plainWritePercent) / 100
    case .readOnlyUploads, .longWrites, .versions, .restorations, .watchedFiles: 1
    case .contents, .downloads, .rights, .database, .syncs, .conflicts, .writeOrders, .longUploads: 1
    // The owner stops changing files when the trash could drop versions.
    case .trash, .locks, .rangeLocks, .calls: 0
    }
  }
}
