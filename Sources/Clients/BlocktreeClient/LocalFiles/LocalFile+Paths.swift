// SPDX-License-Identifier: Apache-2.0

private import Glibc
package import Support

extension BlocktreeError: SystemCallFailure {
  package static func systemError(_ call: String, _ path: String) -> BlocktreeError { .localFile(path, errno) }

  package static func systemPath(_ path: String) -> [CChar] {
    let slash = UInt8(ascii: "/")
    let names = path.utf8.split(separator: slash, omittingEmptySubsequences: false)
    let bytes = names.map { LocalNameEncoding.bytes(String(Substring($0))) }.joined(separator: [slash])
    return bytes.map { CChar(bitPattern: $0) } + [0]
  }
}

extension LocalFile {
  package typealias Durable = DurableFile<BlocktreeError>

  /// Calls `body` with a path for system calls. ``LocalNameEncoding`` converts each name to its original bytes.
  package static func withPath<Result>(_ path: String, _ body: (UnsafePointer<CChar>) -> Result) -> Result {
    // The characters for raw bytes begin with 0xEE in UTF-8.
    path.withCString { strchr($0, 0xEE) == nil } ? path.withCString(body) : body(BlocktreeError.systemPath(path))
  }

  /// Splits a path into its directory and its last name.
  package static func split(_ path: String) -> (directory: String, name: String) {
    let slash = UInt8(ascii: "/")
    let bytes = path.utf8
    guard let last = bytes.lastIndex(of: slash) else { return (".", path) }
    let directory = last == bytes.startIndex ? "/" : String(Substring(bytes[..<last]))
    return (directory, String(Substring(bytes[bytes.index(after: last)...])))
  }
}
