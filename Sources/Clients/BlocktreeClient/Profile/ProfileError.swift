// SPDX-License-Identifier: Apache-2.0

package import Trust

/// An error from reading or writing a profile.
public struct ProfileError: Error, Hashable, Sendable, CustomStringConvertible {
  package enum Problem: Hashable, Sendable {
    case missing
    case alreadyExists
    /// Other users may access the file or directory.
    case tooOpen(mode: UInt16)
    case foreignOwner
    case wrongFileType
    case malformed(String)
    /// The path is a text that was given as an address, but is not one.
    case notAnAddress
    case newerVersion(Int)
    /// The credential, authority or key cannot be used, for the given reason.
    case untrusted(String)
    case system(call: String, code: Int32, text: String)
  }

  /// The file or directory.
  public let path: String
  package let problem: Problem

  package init(_ path: String, _ problem: Problem) {
    self.path = path
    self.problem = problem
  }

  package init(_ path: String, rootKeyFile error: KeyFileError) {
    let name: String = RootKeyFile.displayName(of: path)
    if let problem: String = error.rootKeyProblem {
      self = Self(name, .untrusted(problem))
    } else {
      self = Self(name, keyFile: error)
    }
  }

  /// One line with the problem and its solution.
  public var description: String {
    switch self.problem {
    case .missing:
      "\(self.path) is missing; name a profile directory, or make one with 'btrpc setup' or 'btnode setup'"
    case .alreadyExists: "\(self.path) exists already; choose another directory"
    case .tooOpen(let mode):
      "\(self.path) is open to others (mode 0\(String(mode, radix: 8))); close it with 'chmod go= \(ShellWord.quoted(self.path))'"
    case .foreignOwner: "\(self.path) belongs to another user of this machine; use a profile of your own"
    case .wrongFileType: "\(self.path) has the wrong type of file"
    case .malformed(let what): "\(self.path) cannot be read: \(what)"
    case .notAnAddress: "'\(self.path)' is not an address: \(NetworkAddress.advice(on: self.path))"
    case .newerVersion(let version): "\(self.path) has version \(version), which is newer than this program knows"
    case .untrusted(let why): "\(self.path) cannot be used: \(why)"
    case .system(let call, _, let text): "\(self.path): \(call): \(text)"
    }
  }
}
