// SPDX-License-Identifier: Apache-2.0

package import Trust

/// The permissions of a root directory that users cannot pass.
package struct LockedRoot: Sendable {
  private let hasRootGroup: Bool

  /// Nil if users can pass.
  ///
  /// - Parameter callers: the holders of the domain's credentials, as far as known.
  package init?(_ rules: AccessRules, callers: [CallerIdentity]) {
    var ofAll: [Permission] = rules.entries.filter { $0.subject == .group(.root) }.map(\.permission)
    if rules.group.isRoot { ofAll.append(rules.mode.group) }
    if ofAll.isEmpty { ofAll = [rules.mode.others] }
    if ofAll.contains(where: { $0.contains(.execute) }) { return nil }
    // A smaller group, or single grants, can cover all present users.
    let users: [CallerIdentity] = callers.filter { (caller: CallerIdentity) -> Bool in
      guard case .principal(let path) = caller else { return false }
      return path != rules.owner
    }
    if !users.isEmpty, users.allSatisfy({ rules.permits(.execute, caller: $0) }) { return nil }
    self.hasRootGroup = rules.group.isRoot
  }

  static let problem: String = "users cannot traverse /, so they cannot browse to their folders"

  var command: String { (self.hasRootGroup ? "" : "btrpc chown :/ / && ") + "btrpc chmod g=rx /" }

  var findings: [Finding] { [Finding(.critical, ["/"], Self.problem, "let all users traverse it", self.command)] }
}
