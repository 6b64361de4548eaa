// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import Sectors
internal import Support
internal import Trust

/// The other members of the cluster, in a file next to the store, in case the store is damaged or lost.
/// The file is only a hint: each member must still prove its identity.
final class MemberListFile: Sendable {
  /// The content of the file.
  struct Content: Codable, Hashable, Sendable {
    static let currentVersion = 1

    struct Process: Codable, Hashable, Sendable {
      var path: String
      /// `host:port`.
      var addresses: [String]
    }

    var version = Content.currentVersion
    var members: [Process]
  }

  /// Maximum number of members that are read from the file.
  private static let countMax = 64

  private let path: String
  private let jobs: JobMonitor
  private let written: Mutex<Content?>

  init(_ directory: NodeDirectory, jobs: JobMonitor) {
    self.path = directory.members
    self.jobs = jobs
    self.written = Mutex(Self.content(of: directory))
  }

  /// The last known members; empty when the file does not exist or cannot be read.
  static func read(_ directory: NodeDirectory) -> [KnownProcess] {
    (self.content(of: directory)?.members ?? []).prefix(self.countMax).compactMap { process in
      guard let path = try? TreePath(parsing: process.path) else { return nil }
      return KnownProcess(path: path, addresses: process.addresses.compactMap { try? NetworkAddress(parsing: $0) })
    }
  }

  /// Whether the process was last known to be the only member; false when the file does not exist or cannot be read.
  static func listsNoOtherMember(_ directory: NodeDirectory) -> Bool {
    self.content(of: directory)?.members.isEmpty ?? false
  }

  private static func content(of directory: NodeDirectory) -> Content? {
    guard let bytes = try? OwnerOnlyFiles.read(directory.members),
      let content = try? JSONDecoder().decode(Content.self, from: Data(bytes)),
      content.version <= Content.currentVersion
    else { return nil }
    return content
  }

  /// Stores the other members, if they have changed. If that fails, for example on a full disk, the next call retries.
  func writeIfChanged(_ peers: [MemberPeer]) async {
    let members = peers.map { peer in
      Content.Process(path: peer.path.description, addresses: peer.addresses.map(\.description))
    }.sorted { $0.path < $1.path }
    let content = Content(members: members)
    await self.jobs.attempt("writing the list of members") {
      guard self.written.withLock({ $0 != content }) else { return }
      let encoder = JSONEncoder()
      encoder.outputFormatting = [.prettyPrinted, .sortedKeys, .withoutEscapingSlashes]
      try OwnerOnlyFiles.write(Array(encoder.encode(content)) + [UInt8(ascii: "\n")], to: self.path)
      self.written.withLock { $0 = content }
    }
  }
}
