// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser

/// `-h`, which users of `ls` and `df` type from habit. A command that takes it must set `helpNames: .long`.
struct HumanReadableOption: ParsableArguments {
  @Flag(name: .shortAndLong, help: "Has no effect: sizes always have units, such as 1.5M. --json gives exact bytes.")
  var humanReadable: Bool = false
}
