// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Foundation

/// Helps a user who is connected by SSH to reach a local server from their own machine.
package struct SSHTunnelAdvice: Hashable, Sendable {
  private let user: String
  private let host: String
  private let port: String

  /// Nil if the user is not connected by SSH.
  package init?(_ environment: [String: String]) {
    // The addresses and ports of the client and of this machine.
    let fields = (environment["SSH_CONNECTION"] ?? "").split(separator: " ")
    guard fields.count == 4, let user = environment["USER"], !user.isEmpty else { return nil }
    (self.user, self.host, self.port) = (user, String(fields[2]), String(fields[3]))
  }

  /// The lines to print, with a command that forwards the server's address from the user's machine to this one.
  ///
  /// The user may have reached this machine at another address, which this machine cannot know.
  ///
  /// - Parameter address: the address of a server on the loopback interface. Without a port, the result is empty.
  package func advice(for address: String) -> [String] {
    guard let command = self.command(to: address) else { return [] }
    return [
      "If you are connected by SSH, and your browser is on the other machine, run this there first:", "  \(command)",
      "If \(self.host) cannot be reached from there, use the address that you gave to ssh.",
    ]
  }

  private func command(to address: String) -> String? {
    guard let number = URLComponents(string: address)?.port else { return nil }
    let way = self.port == "22" ? [] : ["-p", self.port]
    let words = ["ssh"] + way + ["-L", "\(number):127.0.0.1:\(number)", "\(self.user)@\(self.host)"]
    return words.map(ShellWord.quoted).joined(separator: " ")
  }
}
