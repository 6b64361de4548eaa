// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Trees

/// Shows the type of each name that `ls` prints at a terminal. A suffix tells the type, and colour only repeats it.
struct NameStyle {
  let usesColor: Bool

  /// Follows https://no-color.org: an empty `NO_COLOR` counts as unset.
  init(environment: [String: String]) {
    self.usesColor = environment["NO_COLOR", default: ""].isEmpty && environment["TERM"] != "dumb"
  }

  /// The name with its suffix, safe to write to a terminal.
  ///
  /// - Parameters:
  ///   - role: for a credential, its holder; nil if unknown.
  ///   - target: for a symbolic link, the target to show instead of `@`.
  func text(_ name: String, type: FileType, role: CredentialRole? = nil, target: String? = nil) -> String {
    let (color, suffix): (String?, String) =
      switch type {
      case .directory: ("1;34", name.utf8.last == UInt8(ascii: "/") ? "" : "/")
      case .symbolicLink: ("1;36", target.map { " -> \(Terminal.escaped($0))" } ?? "@")
      case .credential: (role == .node ? "1;35" : "1;33", " (\(role?.rawValue ?? "credential"))")
      default: (nil, "")
      }
    guard self.usesColor, let color else { return Terminal.escaped(name) + suffix }
    return "\u{1b}[\(color)m\(Terminal.escaped(name))\u{1b}[0m\(suffix)"
  }
}
