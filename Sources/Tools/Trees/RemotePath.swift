// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient
package import Trust

/// A path of the domain, as given on the command line. Repeated slashes and a final slash, which completion adds, are
/// accepted. The library checks everything else.
///
/// Paths are split and compared by bytes. Swift's characters would combine a slash with a following accent, and treat
/// different encodings of an accent as equal.
package struct RemotePath: Hashable, Sendable, CustomStringConvertible {
  private static let scheme = "bt://"
  private static let slash = UInt8(ascii: "/")

  /// The path `/a/b`, or the URI `bt://…`, without repeated slashes and without a final slash.
  package let text: String
  /// Whether the path ended with a slash, which means a directory.
  package private(set) var endsWithSlash: Bool

  package init?(argument: String) {
    var rest = Array(LocalNameEncoding.decodeArgument(argument).utf8)[...]
    let isURI = rest.starts(with: Self.scheme.utf8)
    if isURI { rest = rest.dropFirst(Self.scheme.utf8.count) }
    var path: [UInt8] = []
    for byte in rest where byte != Self.slash || path.last != byte { path.append(byte) }
    guard let root = path.firstIndex(of: Self.slash), isURI || root == 0 else { return nil }
    self.endsWithSlash = path.last == Self.slash
    // Keep the slash of the root itself.
    if self.endsWithSlash, path.count > root + 1 { path.removeLast() }
    self.text = (isURI ? Self.scheme : "") + String(decoding: path, as: UTF8.self)
  }

  package init(_ path: TreePath) { self.init(text: path.description) }

  /// Another path of the same domain, which is a URI if this path is one.
  package func inSameForm(_ path: TreePath) -> RemotePath {
    var root = self
    while let parent = root.parent { root = parent }
    return path.components.reduce(root) { $0.appending($1.description) }
  }

  /// - Parameter text: a path that already has the form of ``text``.
  package init(text: String) {
    self.text = text
    self.endsWithSlash = false
  }

  /// `DIR/` for `DIR/.`, by which the source of a copy names the contents of a directory; nil for other paths.
  package var directoryOfContents: RemotePath? {
    guard self.name == ".", var directory = self.parent else { return nil }
    directory.endsWithSlash = true
    return directory
  }

  package static func == (left: Self, right: Self) -> Bool {
    left.text.utf8.elementsEqual(right.text.utf8) && left.endsWithSlash == right.endsWithSlash
  }

  package func hash(into hasher: inout Hasher) {
    for byte in self.text.utf8 { hasher.combine(byte) }
  }

  package var description: String { self.text }

  private var isURI: Bool { self.text.utf8.starts(with: Self.scheme.utf8) }

  /// The path without the scheme and the domain.
  package var pathInDomain: String {
    guard self.isURI else { return self.text }
    if let place = try? DomainPath(parsing: self.text) { return place.path.description }
    let rest = self.text.utf8.dropFirst(Self.scheme.utf8.count)
    return String(Substring(rest[(rest.firstIndex(of: Self.slash) ?? rest.endIndex)...]))
  }

  /// The path within the profile's domain. Fails if the path names another domain.
  package func treePathCheckingDomain(in profile: Profile) throws -> TreePath {
    if self.isURI, try DomainPath(parsing: self.text).domain.description != profile.domain {
      throw CommandFailure("\(self.text): \(ErrorText.pathRuleText("otherDomain"))")
    }
    return try TreePath(parsing: self.pathInDomain)
  }

  /// The path for reading a backup of a domain.
  package func treePath(inBackupOf domain: String) throws -> TreePath {
    do throws(PathError) {
      if self.text.utf8.first == UInt8(ascii: "/") { return try TreePath(parsing: self.text) }
      let place = try DomainPath(parsing: self.text)
      if place.domain.description == domain { return place.path }
    } catch {
      throw CommandFailure("\(self.text): this is not a valid path: \(ErrorText.pathRuleText(error.rawValue))")
    }
    throw CommandFailure("\(self.text): this path is in another domain than the backup")
  }

  /// The names from the root down; empty for the root.
  package var names: [String] { Self.names(in: self.pathInDomain) }

  /// Whether `other` is this path or lies below it, if neither leads through symbolic links.
  package func isSameOrAncestor(of other: RemotePath) -> Bool {
    other.names.count >= self.names.count && zip(self.names, other.names).allSatisfy { $0.utf8.elementsEqual($1.utf8) }
  }

  /// The last name; nil for the root.
  package var name: String? { self.names.last }

  /// The names in a path or in the target of a symbolic link.
  package static func names(in path: String) -> [String] {
    path.utf8.split(separator: self.slash).map { String(Substring($0)) }
  }

  /// The parent directory; nil for the root.
  package var parent: RemotePath? {
    guard self.name != nil, let slash = self.text.utf8.lastIndex(of: Self.slash) else { return nil }
    // Keep the slash of the root itself.
    let isInRoot = self.pathInDomain.utf8.lastIndex(of: Self.slash) == self.pathInDomain.utf8.startIndex
    return RemotePath(text: String(Substring(isInRoot ? self.text.utf8[...slash] : self.text.utf8[..<slash])))
  }

  package func appending(_ name: String) -> RemotePath {
    let end = self.isURI ? Self.escapingPercentSigns(name) : name
    return RemotePath(text: self.text.utf8.last == Self.slash ? self.text + end : "\(self.text)/\(end)")
  }

  /// The path of another name in the same directory; nil for the root.
  package func renamed(_ name: String) -> RemotePath? {
    guard self.name != nil, let slash = self.text.utf8.lastIndex(of: Self.slash) else { return nil }
    return RemotePath(text: String(Substring(self.text.utf8[..<slash]))).appending(name)
  }

  /// Encodes the percent signs of a name or path for a URI.
  package static func escapingPercentSigns(_ text: String) -> String {
    let percent = UInt8(ascii: "%")
    guard text.utf8.contains(percent) else { return text }
    return String(decoding: text.utf8.flatMap { $0 == percent ? Array("%25".utf8) : [$0] }, as: UTF8.self)
  }
}
