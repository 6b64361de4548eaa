// SPDX-License-Identifier: Apache-2.0

internal import Support
package import Trust

/// Says that processes of another directory serve a path: the content of an error with the reason REDIRECTED.
///
/// It is encoded as text. The details of a gRPC error are an `ErrorInfo`, which holds only strings by name, so any
/// language can read it without our schema. All processes share one of these strings; separators in their paths are
/// escaped. `Schema/blocktree/v1/errors.proto` specifies the format, which must not change, because other programs
/// depend on it.
package struct Redirection: Hashable, Sendable {
  package static let processCountMax = 16
  /// The longest time for which a client may cache it.
  package static let lifetimeMax: Duration = .seconds(30)

  /// The directory that contains the processes.
  package let directory: TreePath
  /// The processes, all directly in the directory. Their services are not included.
  package let processes: [KnownProcess]
  /// How long a client may cache it, in whole milliseconds.
  package let lifetime: Duration
  /// The path to request there, if symbolic links have led to another path; nil for the requested path.
  package var resolvedPath: TreePath?

  /// Keeps the first `processCountMax` processes of the directory, and limits the lifetime to zero through
  /// `lifetimeMax`.
  package init(
    directory: TreePath, processes: [KnownProcess], lifetime: Duration = Self.lifetimeMax, path: TreePath? = nil
  ) {
    self.directory = directory
    self.processes = Array(processes.lazy.filter { $0.path.parent == directory }.prefix(Self.processCountMax))
    self.lifetime = .milliseconds(min(max(lifetime, .zero), Self.lifetimeMax).wholeMilliseconds)
    self.resolvedPath = path
  }
}

// MARK: Writing

extension Redirection {
  /// The metadata of an error that encode this redirection.
  ///
  /// The status must fit into the headers that clients accept (``StatusSizeLimit``). If space is short, the last
  /// processes are left out, and the last addresses of the process before them. Directory and path are always included.
  package var metadata: [String: String] {
    var metadata = [
      "directory": "\(self.directory)", "lifetime_ms": "\(self.lifetime.wholeMilliseconds)", "processes": "",
    ]
    if let resolvedPath { metadata["path"] = "\(resolvedPath)" }
    metadata["processes"] = self.encodedProcesses(beside: StatusSizeLimit.byteCount(metadata))
    return metadata
  }

  /// - Parameter byteCount: the size of all other metadata.
  private func encodedProcesses(beside byteCount: Int) -> String {
    // The list stays readable if it ends between two parts.
    let parts = self.processes.flatMap { process in
      let addresses = process.addresses.map(\.description)
      return [";\(Self.escapeSeparators(process.path))=\(addresses.first ?? "")"]
        + addresses.dropFirst().map { ",\($0)" }
    }
    var text: [UInt8] = []
    for part in parts {
      // The first process may use more room: without any process, the client may be unable to continue.
      let limit = text.isEmpty ? StatusSizeLimit.metadataByteCountLimit : StatusSizeLimit.metadataByteCountTarget
      guard byteCount + text.count + part.utf8.count <= limit else { break }
      text += part.utf8
    }
    return String(decoding: text.dropFirst(), as: UTF8.self)
  }

  private static func escapeSeparators(_ path: TreePath) -> String {
    var bytes: [UInt8] = []
    for byte in path.bytes {
      switch byte {
      case UInt8(ascii: "%"), UInt8(ascii: "="), UInt8(ascii: ";"), UInt8(ascii: ","):
        bytes += "%\(Hex.text(of: byte))".utf8
      default: bytes.append(byte)
      }
    }
    return String(decoding: bytes, as: UTF8.self)
  }
}

// MARK: Reading

extension Redirection {
  /// The metadata entry that breaks a rule of the schema.
  package enum InvalidMetadataKey: String, Error, Hashable, Sendable {
    case directory
    case path
    case processes
    case lifetime = "lifetime_ms"
  }

  /// The maximum size of the process list. It may arrive in a message, whose size the header limit does not bound.
  private static let processListByteCountMax = 64 << 10

  /// Reads a redirection that another process has sent.
  ///
  /// - Throws: when any entry breaks a rule. The redirection leads to other machines, so nothing is guessed.
  package init(_ metadata: [String: String]) throws(InvalidMetadataKey) {
    guard let directory = metadata["directory"].flatMap({ try? TreePath(parsing: $0) }) else { throw .directory }
    var path: TreePath?
    if let text = metadata["path"] {
      guard let parsed = try? TreePath(parsing: text) else { throw .path }
      path = parsed
    }
    guard let lifetime = metadata["lifetime_ms"].flatMap({ UInt32($0) }) else { throw .lifetime }
    guard let processes = Self.parseProcesses(metadata["processes"] ?? "", in: directory) else { throw .processes }
    self.init(directory: directory, processes: processes, lifetime: .milliseconds(Int64(lifetime)), path: path)
  }

  private static func parseProcesses(_ text: String, in directory: TreePath) -> [KnownProcess]? {
    if text.isEmpty { return [] }
    guard text.utf8.count <= self.processListByteCountMax else { return nil }
    let items = text.utf8.split(
      separator: UInt8(ascii: ";"), maxSplits: self.processCountMax, omittingEmptySubsequences: false)
    guard items.count <= self.processCountMax else { return nil }
    var processes: [KnownProcess] = []
    for item in items {
      guard let process = self.parseProcess(item), process.path.parent == directory else { return nil }
      processes.append(process)
    }
    return processes
  }

  private static func parseProcess(_ text: Substring.UTF8View) -> KnownProcess? {
    guard let equals = text.firstIndex(of: UInt8(ascii: "=")), let bytes = percentDecoded(text[..<equals]),
      let path = try? TreePath(parsing: bytes)
    else { return nil }
    let list = text[text.index(after: equals)...]
    if list.isEmpty { return KnownProcess(path: path, addresses: []) }
    let items = list.split(
      separator: UInt8(ascii: ","), maxSplits: NetworkAddress.countMax, omittingEmptySubsequences: false)
    guard items.count <= NetworkAddress.countMax else { return nil }
    var addresses: [NetworkAddress] = []
    for item in items {
      guard let address = try? NetworkAddress(parsing: String(Substring(item))) else { return nil }
      addresses.append(address)
    }
    return KnownProcess(path: path, addresses: addresses)
  }
}
