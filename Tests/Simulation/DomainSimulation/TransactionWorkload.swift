// SPDX-License-Identifier: Apache-2.0

/// A small application whose invariant depends on one kind of check in its transactions.
///
/// A file is a list of entries such as `5#17 `: a value, and a number that makes the content unique.
package enum TransactionWorkload: String, CaseIterable, Sendable {
  /// Transfers keep the total of four accounts. Depends on the tokens of the written files.
  case bank
  /// A bank with accounts in two subdirectories, one of which is renamed.
  case nestedBank
  /// One of two doctors is always on call. Depends on the token of a file that is not written.
  case onCall
  /// At most one of two names exists. Depends on a check of an absent name.
  case seat
  /// A directory has at most two files. Depends on the directory's token.
  case capacity
  /// The holders of a lock give each file another number. Depends on the lock's token.
  case numbering

  typealias Files = SnapshotModel.Files

  static let subdirectories: [String] = ["x", "y"]
  static let lockFile: String = "x/lock"
  private static let pair: [String] = ["x/a", "y/b"]
  private static let openingBalance: Int = 100

  var directory: String { "/transactions/\(self.rawValue)" }

  var initialFiles: Files {
    let paths: [String] =
      switch self {
      case .bank: ["a", "b", "c", "d"]
      case .nestedBank: ["x/a", "x/b", "y/c", "y/d"]
      case .onCall: Self.pair
      case .seat, .capacity, .numbering: []
      }
    return Files(uniqueKeysWithValues: paths.map { ($0, Self.entry(Self.openingBalance, 0)) })
  }

  /// The paths in each snapshot; none for all files in the directory.
  var paths: [String] {
    switch self {
    case .nestedBank: self.initialFiles.keys.sorted() + ["z/a", "z/b"]
    case .onCall, .seat: Self.pair
    case .bank, .capacity, .numbering: []
    }
  }

  func holdsInvariant(in files: Files) -> Bool {
    let sums: [Int] = files.values.map(Self.sum)
    switch self {
    case .bank, .nestedBank: return sums.count == 4 && sums.reduce(0, +) == 4 * Self.openingBalance
    case .onCall: return sums.contains { $0 > 0 }
    case .seat: return files.count <= 1
    case .capacity: return files.count <= 2
    case .numbering: return sums.sorted() == Array(0..<files.count)
    }
  }

  /// Chooses a change that keeps the invariant if its checks hold.
  ///
  /// - Parameters:
  ///   - files: a snapshot in which the invariant holds.
  ///   - id: a number that no other change has.
  func change(of files: Files, id: UInt64, lockToken: UInt64) -> SnapshotModel.Input {
    var random: WorldRandom = WorldRandom()
    let present: [String] = files.keys.sorted().shuffled(using: &random)
    let pair: [String] = Self.pair.shuffled(using: &random)
    func checks(_ paths: some Sequence<String>) -> [SnapshotModel.Check] { paths.map { .file($0, files[$0]) } }
    switch self {
    case .nestedBank where random.chance(15):
      return files["x/a"] == nil ? .renameDirectory("z", to: "x") : .renameDirectory("x", to: "z")
    case .bank, .nestedBank:
      if random.chance(20) { return .append(present[0], Self.entry(0, id)) }
      let amount: Int = random.number(1...50)
      var writes: [String: String?] = [:]
      for (path, change) in zip(present, [amount, -amount]) {
        writes[path] = Self.entry(Self.sum(files[path, default: ""]) + change, id)
      }
      return .transact(checks(present.prefix(2)), writes: writes)
    case .onCall:
      // An append changes the checked file, but not its directory.
      if random.chance(25) { return .append(pair[0], Self.entry(0, id)) }
      if let off = present.first(where: { Self.sum(files[$0, default: ""]) == 0 }) {
        return .append(off, Self.entry(1, id))
      }
      return .transact(checks(pair), writes: [pair[0]: Self.entry(0, id)])
    case .seat where files.count == 1, .capacity where files.count == 2:
      return .transact(checks(present.prefix(1)), writes: [present[0]: nil])
    case .seat: return .transact(checks(pair), writes: [pair[0]: Self.entry(1, id)])
    case .capacity: return .transact([.directory(files)], writes: ["\(id)": Self.entry(1, id)])
    case .numbering: return .transact([.lock(lockToken)], writes: ["\(id)": Self.entry(files.count, id)])
    }
  }

  /// The change without the kind of check on which this workload depends.
  func omittingCheck(from change: SnapshotModel.Input) -> SnapshotModel.Input {
    guard case .transact(let checks, let writes) = change else { return change }
    let rest: [SnapshotModel.Check] = checks.filter { check in
      switch (self, check) {
      case (.bank, .file), (.nestedBank, .file), (.seat, .file(_, nil)), (.capacity, .directory), (.numbering, .lock):
        false
      case (.onCall, .file(let path, _)): writes.keys.contains(path)
      default: true
      }
    }
    return .transact(rest, writes: writes)
  }

  private static func entry(_ value: Int, _ id: UInt64) -> String { "\(value)#\(id) " }

  private static func sum(_ content: String) -> Int {
    content.split(separator: " ").compactMap { Int($0.prefix { $0 != "#" }) }.reduce(0, +)
  }
}
