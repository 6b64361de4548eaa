// SPDX-License-Identifier: Apache-2.0

import Foundation
import TestSupport
import Testing

@Suite("The summary of a test run", .needs("python3"), .timeLimit(.minutes(5)))
struct TestSummaryTests {
  @Test(
    "Failures, crashes and skips are counted, and CI accepts only the skips of other targets",
    arguments: [
      ("ended; finished", "1 passed, 0 failed, 0 skipped"),
      ("issue; ended; finished; status=1", "0 passed, 1 failed, 0 skipped"),
      ("ended; finished; status=139", "1 passed, 1 failed, 0 skipped"),
      ("printf '{\"pay' >> a.events", "0 passed, 1 failed, 0 skipped"),
      ("true > a.events; finished", "0 passed, 1 failed, 0 skipped"),
      ("rm a.events; status=1", "0 passed, 1 failed, 0 skipped"),
      ("skipped 'Needs root.'; finished", "1  Needs root.\n\n0 passed, 0 failed, 1 skipped"),
      ("strict; skipped 'Needs root.'; finished", "0 passed, 1 failed, 0 skipped"),
      ("strict; reason='Needs root.'", "0 passed, 1 failed, 0 skipped"),
      ("strict; skipped \"Only 'make soak' runs it.\"; finished", "0 passed, 0 failed, 1 skipped"),
    ])
  func totals(history: String, expected: String) async throws {
    let end = try await Self.summary(of: history)
    #expect(end.output.hasSuffix("\(expected)\n") && (end.status == 0) == expected.contains(" 0 failed"), "\(end)")
  }

  @Test(
    "A failure shows its cause, and the command that repeats it",
    arguments: [
      ("issue; ended; finished; status=1", "one is not two", #"SEED=7 again FILTER='M.S/t\b'"#),
      (
        "echo 'Fatal error: oops' > log; seq 99 >> log; status=132", "Fatal error: oops",
        #"SEED=7 again FILTER='M.S/t\b'"#
      ),
      ("rm a.events; seq 99 > log; status=1", "    99", "SEED=7 again"),
    ])
  func failures(history: String, cause: String, command: String) async throws {
    let end = try await Self.summary(of: history)
    #expect(end.output.contains("\(cause)\n") && end.output.contains("Repeat: \(command)\n"), "\(end)")
  }

  private static func summary(of history: String) async throws -> Program.End {
    let scratch = try Scratch()
    defer { withExtendedLifetime(scratch) {} }
    let script = #"""
      cd "$1" || exit
      id='"M.S/t(seed:)/S.swift:1:2"'
      event() { printf '{"payload": {"id": %s, "testID": %s, "kind": "%s"%s}}\n' $id $id "$@" >> a.events; }
      ended() { event testEnded; }
      finished() { event runEnded; }
      issue() { event issueRecorded ', "issue": {"isKnown": false}, "messages": [{"text": "one is not two"}]'; }
      skipped() { event testSkipped ', "messages": [{"text": "Test t skipped: \"'"$1"'\""}]'; }
      strict() { export BLOCKTREE_NO_SKIPS=1; }
      status=0 reason=
      event function
      \#(history)
      printf 'a\t1\t%s\t%s\tlog\tSEED=7 again\n' $status "$reason" > parts
      touch times log
      "$0" .
      """#
    return try await Program.run("bash", ["-c", script, Installed.path("scripts/test-summary"), scratch.path])
  }
}
