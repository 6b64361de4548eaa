// SPDX-License-Identifier: Apache-2.0

internal import ArgumentParser

/// `--grace`, for the commands that pass calls on.
struct GraceOption: ParsableArguments {
  @Option(help: ArgumentHelp("After Ctrl-C or SIGTERM, let running calls finish for this long.", valueName: "seconds"))
  var grace: Double = 5

  var period: Duration { .milliseconds(Int64(self.grace * 1_000)) }

  func validate() throws {
    guard (0...86_400).contains(self.grace) else { throw ValidationError("--grace must be 0 to 86400 seconds.") }
  }
}
