// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import CommandParsing
import Testing

@testable import btnode
@testable import btrpc

@Suite("Habits from other programs")
struct HabitTests {
  @Test("ls and df take -h and -a as options, not as a request for help")
  func listingFlags() async throws {
    for flags in ["-lh", "-la", "-a", "-A", "-h", "-lah", "-ltrh"] {
      let command = try #require(try await Btrpc.asyncParseAsRoot(["ls", flags]) as? Ls, "\(flags)")
      #expect(command.long == flags.contains("l"))
    }
    #expect(try await Btrpc.asyncParseAsRoot(["df", "-h"]) is Df)
  }

  @Test(
    "a time is a number of seconds, or has a unit",
    arguments: [
      ("5", 5), ("0.25", 0.25), ("1e3", 1_000), ("500ms", 0.5), ("5s", 5), ("1.5m", 90), ("1h", 3_600), ("1d", 86_400),
    ] as [(String, Double)])
  func duration(text: String, seconds: Double) { #expect(DurationArgument(argument: text)?.seconds == seconds) }

  @Test("other texts are not times", arguments: ["", "s", "ms", "5x", "5 s", "5ss", "1m30s", "nan", "infs", "1e308h"])
  func malformedDuration(text: String) { #expect(DurationArgument(argument: text) == nil) }

  @Test(
    "each option for seconds takes units, and applies its limit to the result",
    arguments: [
      "ls --timeout T", "lock --wait T /a -- true", "watch /a --settle T -- true", "mount --cache T /a b",
      "message call --scope / --service a --patience T", "connect --grace T unix:a",
    ])
  func options(line: String) async throws {
    func arguments(_ time: String) -> [String] { line.split(separator: " ").map { $0 == "T" ? time : String($0) } }
    _ = try await Btrpc.asyncParseAsRoot(arguments("2m"))
    for time in ["25h", "1e300s"] {
      await #expect(throws: (any Error).self) { _ = try await Btrpc.asyncParseAsRoot(arguments(time)) }
    }
  }

  @Test("btnode takes units, too")
  func grace() throws {
    #expect((try BTNode.parseAsRoot(["run", "--dir", "a", "--grace", "2m"]) as? Run)?.grace?.seconds == 120)
  }

  @Test(
    "a mistyped command gets the nearest ones as a suggestion",
    arguments: [
      ("docter", "'btrpc doctor'"), ("sl /", "'btrpc ls'"), ("LS", "'btrpc ls'"), ("ndoe list", "'btrpc node'"),
      ("gut", "'btrpc get' or 'btrpc put'"), ("backup lsit a", "'btrpc backup list'"),
      ("trash ls", "'btrpc trash list'"), ("--profile docter --json cluster stat", "'btrpc cluster status'"),
    ])
  func suggestion(line: String, meant: String) { #expect(self.suggestion(line) == "Did you mean \(meant)?") }

  @Test(
    "correct commands, their arguments and unlike words get no suggestion",
    arguments: ["", "ls docter", "user rm lst", "frobnicate", "--profile", "-- docter", "backup"])
  func noSuggestion(line: String) { #expect(self.suggestion(line) == nil) }

  private func suggestion(_ line: String) -> String? {
    CommandSuggestion.line(
      for: line.split(separator: " ").map(String.init), of: Btrpc.self, valueOptions: GlobalOptions.valueOptions)
  }
}
