// SPDX-License-Identifier: Apache-2.0

package import Trees
internal import BlocktreeClient
internal import Trust

/// The services that the user names for a new process.
package enum ServiceNames {
  /// Parses names separated by commas. Refuses a name that resembles a service of `btnode`, because it is probably
  /// misspelt: the process would join without its intended service.
  ///
  /// - Parameter takesAny: whether to accept such names.
  package static func parseCheckingSpelling(_ text: String, takesAny: Bool) throws(CommandFailure) -> [String] {
    var names: [String] = []
    for part in text.split(separator: ",", omittingEmptySubsequences: false) {
      let name = String(part.filter { !$0.isWhitespace })
      guard (try? Service(name)) != nil else {
        throw CommandFailure(
          "'\(name)' is not a valid name of a service; the services of btnode are sector and filesystem")
      }
      if !takesAny, let meant = Service.all.first(where: { self.isMisspelt(name, for: $0.name) }) {
        throw CommandFailure(
          "btnode has no service '\(name)'; did you mean '\(meant)'? If a program hosts a service of that name, use "
            + "--any-service"
        )
      }
      if !names.contains(name) { names.append(name) }
    }
    return names
  }

  /// Whether a name differs from a known one by few changes: one, or up to two in names of at least eight letters.
  private static func isMisspelt(_ name: String, for known: String) -> Bool {
    name != known && Spelling.distance(Array(name.utf8), Array(known.utf8)) <= (known.utf8.count < 8 ? 1 : 2)
  }
}
