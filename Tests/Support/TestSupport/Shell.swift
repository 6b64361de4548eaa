// SPDX-License-Identifier: Apache-2.0

import Foundation

/// Runs bash scripts in a directory, with Blocktree's programs in the PATH and a profile set. Kills the processes that
/// a script leaves running.
package struct Shell {
  private let directory: String
  private let profile: String

  /// - Parameter profile: the caller's profile, unless a script sets another one.
  package init(directory: String, profile: String) { (self.directory, self.profile) = (directory, profile) }

  private static let prelude: String = """
    set -euo pipefail
    fails_with() {
      local errors
      if errors=$(set +x; "${@:2}" 2>&1 > /dev/null); then return 1; fi
      grep --quiet --ignore-case --extended-regexp -- "$1" <<< "$errors"
    }
    denied() { fails_with 'permission denied|may not do this' "$@"; }
    """

  /// Runs a script in which each command must succeed, and returns its output. To expect an error, a script calls
  /// `fails_with PATTERN COMMAND...` or `denied COMMAND...`.
  @discardableResult
  package func succeed(_ lines: String) async throws -> String {
    let end = try await self.run("\(Self.prelude)\n\(lines)", trace: true)
    guard end.status == 0 else { throw TestError("\(end)") }
    return end.output
  }

  package func run(
    _ lines: String, trace: Bool = false, environment: [String: String] = [:]
  ) async throws -> Program.End {
    let programs = try Built.programs
    let own = [
      "PATH": "\(programs):/usr/bin:/bin", "BLOCKTREE_PROFILE": self.profile, "LC_ALL": "C.UTF-8", "TZ": "UTC",
    ]
    let bash = try Program(
      "bash", (trace ? ["-x"] : []) + ["-c", "cd '\(self.directory)'\n\(lines)"],
      environment: own.merging(environment) { _, new in new })
    defer { bash.killAll() }
    return try await bash.end()
  }
}
