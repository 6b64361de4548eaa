// SPDX-License-Identifier: Apache-2.0

/// Why a text or a sequence of bytes is not a path.
package enum PathError: String, Error, Hashable, Sendable {
  /// The input is empty.
  case empty
  /// The first byte is not a slash.
  case notAbsolute
  /// Two slashes in a row, a slash at the end, or an empty name.
  case emptyComponent
  /// A component is `.` or `..`.
  case dotComponent
  /// A component contains a slash (only where a single component is expected).
  case slash
  /// The input contains a NUL byte.
  case nul
  /// A component has more than 255 bytes.
  case componentTooLong
  /// The whole path has more than 4,096 bytes.
  case pathTooLong
  /// The bytes are not well-formed UTF-8.
  case notUTF8
  /// The domain is not 52 characters of lower-case base32.
  case invalidDomain
  /// A `bt://` name does not have the required form.
  case invalidURI
}

/// One name in a directory: UTF-8, 1 to 255 bytes, without slash or NUL, neither `.` nor `..`.
///
/// Names are bytes. They are never normalised, and compared byte by byte: two names that Swift's `String` would call
/// equal (composed and decomposed accents, say) are different names here.
package struct PathComponent: Hashable, Comparable, Sendable, CustomStringConvertible {
  package static let byteCountMax = 255

  package let bytes: [UInt8]

  package init(_ name: String) throws(PathError) {
    try self.init(bytes: Array(name.utf8))
  }

  package init(bytes: [UInt8]) throws(PathError) {
    try Self.validate(bytes[...])
    guard String(validating: bytes, as: UTF8.self) != nil else { throw .notUTF8 }
    self.bytes = bytes
  }

  init(validated bytes: [UInt8]) {
    self.bytes = bytes
  }

  package var description: String { String(decoding: self.bytes, as: UTF8.self) }

  package static func < (left: Self, right: Self) -> Bool {
    left.bytes.lexicographicallyPrecedes(right.bytes)
  }

  package func hash(into hasher: inout Hasher) { hasher.combine(name: self.bytes) }

  /// Checks all rules except UTF-8, which is cheaper to check once for a whole path.
  static func validate(_ bytes: ArraySlice<UInt8>) throws(PathError) {
    guard let first = bytes.first else { throw .emptyComponent }
    guard bytes.count <= self.byteCountMax else { throw .componentTooLong }
    guard !bytes.contains(0) else { throw .nul }
    guard !bytes.contains(slash) else { throw .slash }
    let dot = UInt8(ascii: ".")
    if first == dot, bytes.count == 1 || bytes.count == 2 && bytes.last == dot { throw .dotComponent }
  }
}

/// A path in a domain's tree: `/` or `/a/b`. It is stored and compared as bytes.
///
/// Each path has one text: repeated slashes and a slash at the end are refused, not repaired.
package struct TreePath: Hashable, Comparable, Sendable, CustomStringConvertible {
  /// Maximum length of the whole text, slashes included.
  package static let byteCountMax = 4096

  package static let root = TreePath(validated: [slash])

  /// The text as UTF-8, beginning with a slash.
  package let bytes: [UInt8]

  package init(parsing text: String) throws(PathError) {
    try self.init(parsing: Array(text.utf8), knownUTF8: true)
  }

  package init(parsing bytes: [UInt8]) throws(PathError) {
    try self.init(parsing: bytes, knownUTF8: false)
  }

  private init(parsing bytes: [UInt8], knownUTF8: Bool) throws(PathError) {
    guard let first = bytes.first else { throw .empty }
    guard first == slash else { throw .notAbsolute }
    guard bytes.count <= Self.byteCountMax else { throw .pathTooLong }
    try Self.forEachName(in: bytes) { name throws(PathError) in try PathComponent.validate(name) }
    guard knownUTF8 || String(validating: bytes, as: UTF8.self) != nil else { throw .notUTF8 }
    self.bytes = bytes
  }

  package init(_ components: some Sequence<PathComponent>) throws(PathError) {
    self.init(found: Array(components))
    guard self.bytes.count <= Self.byteCountMax else { throw .pathTooLong }
  }

  /// The path of a file that was found step by step, which may be longer than `byteCountMax`. Receivers refuse those.
  package init(found components: [PathComponent], then last: PathComponent? = nil) {
    var bytes: [UInt8] = []
    bytes.reserveCapacity(components.reduce(1 + (last?.bytes.count ?? 0)) { $0 + 1 + $1.bytes.count })
    func append(_ component: PathComponent) {
      bytes.append(slash)
      bytes.append(contentsOf: component.bytes)
    }
    for component in components { append(component) }
    if let last { append(last) }
    self.bytes = bytes.isEmpty ? [slash] : bytes
  }

  private init(validated bytes: [UInt8]) {
    self.bytes = bytes
  }

  package var isRoot: Bool { self.bytes.count == 1 }

  /// The names from the root down; empty for the root.
  package var components: [PathComponent] {
    guard !self.isRoot else { return [] }
    var components: [PathComponent] = []
    components.reserveCapacity(self.depth)
    Self.forEachName(in: self.bytes) { components.append(PathComponent(validated: Array($0))) }
    return components
  }

  /// Number of components; 0 for the root.
  package var depth: Int {
    self.isRoot ? 0 : self.bytes.reduce(0) { $0 + ($1 == slash ? 1 : 0) }
  }

  /// The last name; nil for the root.
  package var last: PathComponent? {
    guard !self.isRoot, let end = self.bytes.lastIndex(of: slash) else { return nil }
    return PathComponent(validated: Array(self.bytes[(end + 1)...]))
  }

  /// The directory that contains this path; nil for the root.
  package var parent: TreePath? {
    guard !self.isRoot, let end = self.bytes.lastIndex(of: slash) else { return nil }
    return end == 0 ? .root : TreePath(validated: Array(self.bytes[..<end]))
  }

  /// All directories above, the root first; empty for the root.
  package var ancestors: [TreePath] {
    guard !self.isRoot else { return [] }
    var result: [TreePath] = [.root]
    for index in self.bytes.indices.dropFirst() where self.bytes[index] == slash {
      result.append(TreePath(validated: Array(self.bytes[..<index])))
    }
    return result
  }

  /// The ancestor, or this path itself, that has `depth` components; nil if this path has fewer.
  package func prefix(depth: Int) -> TreePath? {
    guard depth > 0 else { return depth == 0 ? .root : nil }
    guard !self.isRoot else { return nil }
    var found = 0
    for index in self.bytes.indices.dropFirst() where self.bytes[index] == slash {
      found += 1
      if found == depth { return TreePath(validated: Array(self.bytes[..<index])) }
    }
    return found + 1 == depth ? self : nil
  }

  package func appending(_ component: PathComponent) throws(PathError) -> TreePath {
    var bytes = self.isRoot ? [] : self.bytes
    bytes.append(slash)
    bytes.append(contentsOf: component.bytes)
    guard bytes.count <= Self.byteCountMax else { throw .pathTooLong }
    return TreePath(validated: bytes)
  }

  package func appending(_ name: String) throws(PathError) -> TreePath {
    try self.appending(PathComponent(name))
  }

  /// Whether `other` lies below this directory, at any depth. No path is its own ancestor.
  package func isAncestor(of other: TreePath) -> Bool {
    if self.isRoot { return !other.isRoot }
    // Check the byte after the common part: `/a` is above `/a/b` but not above `/ab`.
    return other.bytes.count > self.bytes.count && other.bytes[self.bytes.count] == slash
      && other.bytes.starts(with: self.bytes)
  }

  package func isSameOrAncestor(of other: TreePath) -> Bool {
    self == other || self.isAncestor(of: other)
  }

  package var description: String { String(decoding: self.bytes, as: UTF8.self) }

  /// Compares bytes; a directory comes before its contents.
  package static func < (left: Self, right: Self) -> Bool {
    left.bytes.lexicographicallyPrecedes(right.bytes)
  }

  package func hash(into hasher: inout Hasher) { hasher.combine(name: self.bytes) }

  /// Visits the names between the slashes, including empty ones.
  private static func forEachName<Failure: Error>(
    in bytes: [UInt8], _ body: (ArraySlice<UInt8>) throws(Failure) -> Void
  ) throws(Failure) {
    guard bytes.count > 1 else { return }
    var start: Int = 1
    for end in 1...bytes.count where end == bytes.count || bytes[end] == slash {
      try body(bytes[start..<end])
      start = end + 1
    }
  }
}

extension Hasher {
  /// An array would be hashed byte by byte. No name contains the NUL that ends this one.
  fileprivate mutating func combine(name: [UInt8]) {
    name.withUnsafeBytes { self.combine(bytes: $0) }
    self.combine(0 as UInt8)
  }
}

private let slash = UInt8(ascii: "/")
