// SPDX-License-Identifier: Apache-2.0

import DomainSimulation
import Glibc

/// Command-line options.
struct Options {
  var firstSeed: UInt64 = 1
  var worldCount: UInt64 = 10
  var operationCount: UInt64 = 1000
  var isCalm = false
  var endsAtFailure = false
  var isTraced = false
  var runsTransactions: Bool = false
  var uncheckedWorkload: TransactionWorkload?
  var jobCount = 1
  var defect: String?
  /// Whether to test that worlds detect each deliberate bug.
  var searchesDefects = false
  var program = "\(Self.ownDirectory)/btnode"
  var clientProgram = "\(Self.ownDirectory)/btrpc"
  /// The directory of `simulate-system` and its library. By default, it is where `make` puts them, next to the
  /// directories of SwiftPM. Optimized builds have their own directory there.
  var system = Self.defaultSystem
  var isHelp = false

  static let ownPath: String = {
    // In a world, `readlink` would return the link that has started this program.
    guard let path = realpath("/proc/self/exe", nil) else { return "simulate-domain" }
    defer { free(path) }
    return String(cString: path)
  }()
  private static let defaultSystem: String = {
    let paths = ["../..", "../../.."].map { (parent: String) in "\(Self.ownDirectory)/\(parent)/simulated-system" }
    return paths.first { (path: String) in access(path, F_OK) == 0 } ?? paths[0]
  }()
  private static let ownDirectory = Self.ownPath.lastIndex(of: "/").map { String(Self.ownPath[..<$0]) } ?? "."

  init(_ arguments: some Sequence<String>) throws {
    var rest = Array(arguments)[...]
    while let option = rest.popFirst() {
      switch option {
      case "--help": self.isHelp = true
      case "--calm": self.isCalm = true
      case "--trace": self.isTraced = true
      case "--first": self.endsAtFailure = true
      case "--transactions": self.runsTransactions = true
      case "--unchecked":
        (self.runsTransactions, self.uncheckedWorkload) = (true, try Self.workload(option, rest.popFirst()))
      case "--seeds": self.worldCount = try Self.number(option, rest.popFirst())
      case "--from": self.firstSeed = try Self.number(option, rest.popFirst())
      case "--operations": self.operationCount = try Self.number(option, rest.popFirst())
      case "--jobs": self.jobCount = Int(try Self.number(option, rest.popFirst()))
      case "--defect" where DefectNames.all.isEmpty, "--defects" where DefectNames.all.isEmpty:
        throw SimulationError(
          "this build has no deliberate bugs; run 'make simulate-defects', which builds them into .build/defects")
      case "--defect": self.defect = try Self.defect(option, rest.popFirst())
      case "--defects": self.searchesDefects = true
      case "--btnode": self.program = try Self.value(option, rest.popFirst())
      case "--btrpc": self.clientProgram = try Self.value(option, rest.popFirst())
      case "--system": self.system = try Self.value(option, rest.popFirst())
      default: throw SimulationError("unknown option \(option); see --help")
      }
    }
  }

  private static func value(_ option: String, _ value: String?) throws -> String {
    guard let value else { throw SimulationError("\(option) needs a value") }
    return value
  }

  private static func defect(_ option: String, _ value: String?) throws -> String {
    let name = try self.value(option, value)
    guard DefectNames.all.contains(name) else {
      throw SimulationError("\(name) is not a known fault; choose one of \(DefectNames.all.joined(separator: ", "))")
    }
    return name
  }

  private static func workload(_ option: String, _ value: String?) throws -> TransactionWorkload {
    guard let workload = TransactionWorkload(rawValue: try self.value(option, value)) else {
      throw SimulationError("\(option) needs one of \(TransactionWorkload.allCases.map(\.rawValue))")
    }
    return workload
  }

  private static func number(_ option: String, _ value: String?) throws -> UInt64 {
    guard let number = UInt64(try self.value(option, value)), (1...1_000_000_000).contains(number) else {
      throw SimulationError("\(option) needs a number from 1 to 1000000000")
    }
    return number
  }
}
