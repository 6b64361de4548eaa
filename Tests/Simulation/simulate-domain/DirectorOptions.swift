// SPDX-License-Identifier: Apache-2.0

import DomainSimulation

/// The part of the options that the director of the worlds needs.
///
/// A world depends on the addresses of the director's memory, and so on the size of the arguments. Therefore they have
/// the same size for each seed and each number of worlds, and whether or not events are printed.
struct DirectorOptions {
  let directory: String
  let firstSeed: UInt64
  let worldCount: UInt64
  let operationCount: Int
  let isCalm: Bool
  let endsAtFailure: Bool
  let isTraced: Bool
  let defect: String?
  let runsTransactions: Bool
  let uncheckedWorkload: TransactionWorkload?

  private static let command = "direct"
  private static let digitCount = 10

  /// - Parameter firstSeed: the first of `worldCount` seeds, which are a part of those in the options.
  init(_ options: Options, firstSeed: UInt64, worldCount: UInt64, directory: String) {
    self.directory = directory
    (self.firstSeed, self.worldCount) = (firstSeed, worldCount)
    self.operationCount = Int(options.operationCount)
    (self.isCalm, self.endsAtFailure, self.isTraced) = (options.isCalm, options.endsAtFailure, options.isTraced)
    self.defect = options.defect
    (self.runsTransactions, self.uncheckedWorkload) = (options.runsTransactions, options.uncheckedWorkload)
  }

  /// - Returns: nil if a person started the program.
  init?(_ arguments: [String]) {
    guard arguments.count == 11, arguments[0] == Self.command, let seed = UInt64(arguments[2]),
      let count = UInt64(arguments[3]), let operations = Int(arguments[4])
    else { return nil }
    self.directory = arguments[1]
    (self.firstSeed, self.worldCount, self.operationCount) = (seed, count, operations)
    (self.isCalm, self.endsAtFailure, self.isTraced) = (arguments[5] == "1", arguments[6] == "1", arguments[7] == "1")
    self.defect = arguments[8].isEmpty ? nil : arguments[8]
    self.runsTransactions = arguments[9] == "1"
    self.uncheckedWorkload = TransactionWorkload(rawValue: arguments[10])
  }

  var arguments: [String] {
    let numbers = [self.firstSeed, self.worldCount, UInt64(self.operationCount)].map { number in
      let digits = "\(number)"
      return String(repeating: "0", count: max(0, Self.digitCount - digits.count)) + digits
    }
    let choices = [self.isCalm, self.endsAtFailure, self.isTraced].map { $0 ? "1" : "0" }
    let transactions: [String] = [self.runsTransactions ? "1" : "0", self.uncheckedWorkload?.rawValue ?? ""]
    return [Self.command, self.directory] + numbers + choices + [self.defect ?? ""] + transactions
  }

  /// The options with which a person repeats one world, with the same programs.
  func options(forSeed seed: UInt64) -> String {
    var words = ["--from \(seed)", "--seeds 1", "--operations \(self.operationCount)"]
    if self.isCalm { words.append("--calm") }
    if self.runsTransactions { words.append(self.uncheckedWorkload.map { "--unchecked \($0)" } ?? "--transactions") }
    if let defect = self.defect { words.append("--defect \(defect)") }
    return words.joined(separator: " ")
  }
}
