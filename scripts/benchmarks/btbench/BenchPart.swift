// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser

/// A part of a benchmark that a repeatable option can select, such as a phase.
protocol BenchPart: CaseIterable, Equatable, RawRepresentable<String>, Sendable, ExpressibleByArgument {}

extension BenchPart {
  /// The help for the option, with the names of all parts.
  static func optionHelp(_ action: String = "Run only this phase") -> ArgumentHelp {
    ArgumentHelp(
      "\(action); may be repeated: \(self.allCases.map(\.rawValue).joined(separator: ", ")).", valueName: "name")
  }

  /// The parts to run, in the order of their declaration; all parts if the option was not given.
  static func selected(by option: [Self]) -> [Self] {
    self.allCases.filter { option.isEmpty || option.contains($0) }
  }
}
