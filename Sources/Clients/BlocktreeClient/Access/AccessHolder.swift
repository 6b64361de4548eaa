// SPDX-License-Identifier: Apache-2.0

/// A caller or a group of callers, its access to one file, and the reasons.
package struct AccessHolder: Hashable, Sendable, Encodable {
  package enum Kind: String, Hashable, Sendable, Encodable, CaseIterable {
    case person
    /// The people below a directory, except those with an entry of their own.
    case group
    case anonymous
    case process
    /// The holder of the domain's root key.
    case root
  }

  package enum Cause: String, Hashable, Sendable, Encodable {
    case ownership
    case mode
    case list
    case share
    case key
    /// A hard link in another directory.
    case otherName = "other-name"
  }

  /// The reason why a person cannot use the access at present.
  package enum Absence: String, Hashable, Sendable, Encodable {
    case removed
    /// The stored certificate has expired. The person may hold a renewed one.
    case expired
  }

  package struct Reason: Hashable, Sendable, Encodable, CustomStringConvertible {
    package var cause: Cause
    /// The shared folder, or the file or directory of the key, if the caller may know it.
    package var path: String?

    package var description: String {
      switch self.cause {
      case .ownership, .mode: self.cause.rawValue
      case .list: "access list"
      case .share: self.path.map { "share \($0)" } ?? "share"
      case .key: "key of \(self.path ?? "a directory above")"
      case .otherName: "another name of the file"
      }
    }
  }

  package var kind: Kind
  /// Empty for anonymous callers.
  package var path: String
  package var mayRead: Bool = false
  /// For a directory: whether the holder may add files.
  package var mayWrite: Bool = false
  /// For a directory: whether the holder may pass it and all directories above.
  package var mayEnter: Bool = false
  /// Empty for a holder that is listed because it lacks the access of its group.
  package var reasons: [Reason] = []
  package var absence: Absence?

  package var hasAccess: Bool { self.mayRead || self.mayWrite || self.mayEnter }

  /// Whether the holder is a part of the domain itself: a process, or the root key.
  package var isSystem: Bool { self.kind == .process || self.kind == .root }

  package func has(_ cause: Cause) -> Bool { self.reasons.contains { $0.cause == cause } }

  package var who: String {
    switch self.kind {
    case .person where self.absence == .removed: "\(self.path) (removed)"
    case .person where self.absence == .expired: "\(self.path) (expired, unless renewed)"
    case .person: self.path
    case .group: self.path == "/" ? "all users of the domain" : "all users in \(self.path)"
    case .anonymous: "anonymous callers"
    case .process: "node \(self.path)"
    case .root: "the domain's root key"
    }
  }

  package var rights: String {
    switch (self.mayRead, self.mayWrite) {
    case (true, true): "read and write"
    case (true, false): "read"
    case (false, true): "write"
    case (false, false): self.mayEnter ? "enter" : "nothing"
    }
  }

  package var why: String {
    self.reasons.isEmpty ? "excluded here or above" : self.reasons.map(\.description).joined(separator: ", ")
  }
}
