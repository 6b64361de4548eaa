// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient
internal import Trees

/// The reader of a site, which decides its wording and its listings. Rights are decided by the domain alone.
package enum Audience: Sendable {
  /// The user who started the server with their own profile, and can run commands.
  case localUser
  /// A person who has only a browser or a file manager.
  case login

  /// Whether listings and archives include entries of this type.
  package func lists(_ type: FileType) -> Bool { self == .localUser || type != .credential }

  /// Describes an error, with a remedy that the reader can apply. The parameters are those of `ErrorText.sentence`.
  package func sentence(for error: any Error, about path: String? = nil, isNew: Bool = false) -> String {
    switch self {
    case .localUser: ErrorText.sentence(for: error, about: path, isNew: isNew)
    case .login: Terminal.escaped(LoginText.text(for: PathFailure.naming(path, in: error, isNew: isNew)))
    }
  }

  package func notes(_ notes: [Explanation]) -> [String] {
    notes.map { self == .localUser ? $0.description : $0.fact }.filter { !$0.isEmpty }
  }
}

extension WebSite {
  var audience: Audience { self.login == nil ? .localUser : .login }
}
