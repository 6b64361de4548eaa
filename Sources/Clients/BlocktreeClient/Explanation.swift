// SPDX-License-Identifier: Apache-2.0

/// An error or a note for a user. The remedy is separate, because users of the web page cannot run commands.
package struct Explanation: Hashable, Sendable, CustomStringConvertible, ExpressibleByStringInterpolation {
  /// The part for any reader. Empty if there is only a remedy.
  package var fact: String
  /// Advice that needs the command line.
  package var remedy: String?

  package init(_ fact: String, remedy: String? = nil) { (self.fact, self.remedy) = (fact, remedy) }
  package init(stringLiteral fact: String) { self.init(fact) }

  package var description: String {
    guard let remedy else { return self.fact }
    return self.fact.isEmpty ? remedy : "\(self.fact); \(remedy)"
  }

  /// Puts a path or a clause in front, with a colon.
  package func about(_ subject: some CustomStringConvertible) -> Explanation {
    Explanation("\(subject): \(self.fact)", remedy: self.remedy)
  }
}
