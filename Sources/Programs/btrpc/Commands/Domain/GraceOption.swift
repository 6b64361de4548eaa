// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser
internal import CommandParsing

/// `--grace`, for the commands that pass calls on.
struct GraceOption: ParsableArguments {
  @Option(help: ArgumentHelp("After Ctrl-C or SIGTERM, let running calls finish for this long.", valueName: "seconds"))
  var grace = DurationArgument(seconds: 5)

  var period: Duration { .milliseconds(Int64(self.grace.seconds * 1_000)) }

  func validate() throws {
    guard (0...86_400).contains(self.grace.seconds) else {
      throw ValidationError("--grace must be 0 to 86400 seconds.")
    }
  }
}
