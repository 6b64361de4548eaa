// SPDX-License-Identifier: Apache-2.0

import Foundation
import TestSupport
import Testing

@Suite("Shell scripts in tests", .timeLimit(.minutes(5)))
struct ShellScriptTests {
  @Test(
    "A script is refused exactly if bash would ignore its failure",
    arguments: [
      "false && true\ntrue", "! true\ntrue", "false &&\ntrue; true", "for i in 1; do ! true; done; true",
      "{ false && true; }; true", "(false && true; true)", "x=\"$(! true; true)\"", "false & wait",
      "if true; then false && true; fi; true", "echo \"it's\" $'\\'' ${#x} $((1 << 2)) # it's\n! true; true",
      "cat << 'END'\nit's\nEND\n! true; true", "case a in a) ! true ;; esac; true",
      "false && true\n", "(! true); true", "(false && true); true", "false && true || exit 1; true",
      "[[ a && ! b ]]; true", "[ ! a ]; true", "if ! false && true; then false; fi; true", "false & wait $!",
      "echo 'a && b; c' \"! a; b\" # a && b\nfalse", "cat << END\na && b\nEND\nfalse",
    ])
  func agreesWithBash(script: String) async throws {
    let ignoresFailure = try await Program.run("bash", ["-o", "errexit", "-c", script]).status == 0
    #expect(ShellScript.uncheckedLines(in: script).isEmpty != ignoresFailure)
    if ignoresFailure { await expectError("ignores failures") { try await Program.run("bash", ["-ec", script]) } }
  }

  @Test("Any text is read to its end", arguments: Seeds.first(5))
  func randomText(seed: UInt64) {
    var random = SeededRandom(seed: seed)
    let parts = ["a", " ", "\n", "&&", "!", "(", ")", "$", "'", "\"", "\\", "<<", "#", "[[", "wait", ";", "é"]
    for _ in 0..<500 {
      let text = (0..<12).map { _ in parts[random.number(0...parts.count - 1)] }.joined()
      #expect(Set(ShellScript.uncheckedLines(in: text)).isSubset(of: text.components(separatedBy: "\n")))
    }
  }

  @Test("The project's shell scripts ignore no failure")
  func projectScripts() async throws {
    let folders = [".ci", "scripts", "Tests"].map { Installed.path($0) }
    for path in try await Program.succeed("grep", ["-rl", "^set -e"] + folders).lines {
      #expect(ShellScript.uncheckedLines(in: try String(contentsOfFile: path, encoding: .utf8)) == [], "\(path)")
    }
  }
}
