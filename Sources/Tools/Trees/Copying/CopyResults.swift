// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient
internal import Synchronization

/// Collects the results of a copy from all its tasks.
package final class CopyResults: Sendable {
  package struct File: Encodable, Sendable {
    var local: String
    var path: String
    var size: UInt64
    var version: UInt64
    var contentToken: String?
    /// The backup that the file comes from; nil if it comes from the domain.
    var backup: String?
  }

  /// A file that a dry run would copy.
  package struct PlannedFile: Encodable, Sendable {
    package let local: String
    package let path: String
  }

  private struct State {
    var files: [File] = []
    var plannedFiles: [PlannedFile] = []
    var hasFailed = false
    var uncopiedProperties: [UncopiedProperty: (count: Int, first: String)] = [:]
  }

  /// Properties of local files that a copy does not preserve.
  enum UncopiedProperty: Hashable {
    /// Special files, which are left out.
    case special(String)
    case owner
    case extendedAttributes
    /// Hard links, which become separate files.
    case hardLink
    /// The mode of a directory that permits more than its existing copy.
    case widerMode

    fileprivate var order: String {
      switch self {
      case .special(let type): "1\(type)"
      case .hardLink: "2"
      case .owner: "3"
      case .extendedAttributes: "4"
      case .widerMode: "5"
      }
    }

    fileprivate func line(_ count: Int, _ first: String) -> String {
      let (one, isOne) = (count == 1 ? first : "\(count), such as \(first)", count == 1)
      return switch self {
      case .special(let type): isOne ? "a \(type) was left out: \(one)" : "\(type)s were left out: \(one)"
      case .hardLink: "hard links became separate files: \(one)"
      case .owner: "files of other users now belong to you: \(one)"
      case .extendedAttributes: "extended attributes and access lists were not copied: \(one)"
      case .widerMode: "existing directories keep their stricter modes, which 'btrpc chmod' changes: \(one)"
      }
    }
  }

  let outages: OutageWatch = OutageWatch()
  private let state = Mutex(State())
  private let backupID: @Sendable (FileID) -> String?
  package let note: @Sendable (String) -> Void
  private let failed: @Sendable (any Error) -> Void

  /// - Parameters:
  ///   - note: shows a sentence to the user.
  ///   - failed: shows the error of one file.
  ///   - backupID: the backup that a file comes from; nil for a file of the domain.
  package init(
    note: @escaping @Sendable (String) -> Void, failed: @escaping @Sendable (any Error) -> Void,
    backupID: @escaping @Sendable (FileID) -> String? = { _ in nil }
  ) {
    (self.note, self.failed, self.backupID) = (note, failed, backupID)
  }

  /// The files that were copied.
  package var files: [File] { self.state.withLock { $0.files } }

  package var plannedFiles: [PlannedFile] { self.state.withLock { $0.plannedFiles }.sorted { $0.path < $1.path } }

  package func addPlanned(local: String, remote: String) {
    self.state.withLock { $0.plannedFiles.append(PlannedFile(local: local, path: remote)) }
  }

  package var hasFailed: Bool { self.state.withLock { $0.hasFailed } }

  package func add(local: String, remote: String, _ info: FileInfo) {
    let backup = self.backupID(info.id)
    self.state.withLock {
      $0.files.append(
        File(
          local: local, path: remote, size: info.size, version: info.version, contentToken: info.contentToken,
          backup: backup))
    }
  }

  /// Reports the error of one file, so that the others continue. Throws cancellation.
  package func reportError(_ error: any Error) throws {
    if error is CancellationError { throw error }
    try Task.checkCancellation()
    self.outages.notice(error)
    self.state.withLock { $0.hasFailed = true }
    self.failed(error)
  }

  /// Runs a copy, and ends it with a report if none of its top paths can be reached any more.
  func runUntilOutage(
    of tops: [RemotePath], _ client: Client?, _ copy: @escaping @Sendable () async throws -> Void
  ) async throws {
    guard let client else { return try await copy() }
    if try await self.outages.run(copy, isReachable: { await OutageWatch.canReach(anyOf: tops, client) }) { return }
    try self.reportError(
      CommandFailure("the copy is incomplete, as the cluster does not answer", remedy: "continue with --update"))
  }

  /// Records a property that a copy does not preserve. Each kind is printed in one line at the end.
  func recordUncopied(_ property: UncopiedProperty, of local: String) {
    self.state.withLock {
      $0.uncopiedProperties[property, default: (0, local)].count += 1
      if case .special = property { $0.hasFailed = true }
    }
  }

  /// Reports the recorded properties.
  package func reportUncopiedProperties() {
    let losses = self.state.withLock { $0.uncopiedProperties }
    for (loss, found) in losses.sorted(by: { $0.key.order < $1.key.order }) {
      self.note(loss.line(found.count, found.first))
    }
  }

}

/// Counts the bytes and files that a copy has transferred.
package protocol CopyProgress: Sendable {
  func add(_ byteCount: UInt64)
  /// Counts a copied file, symbolic link or hard link.
  func addFile()
  /// Counts files that stay as they are at the destination.
  func skip(fileCount: Int, byteCount: UInt64)
  func makeFileCallback() -> @Sendable (UInt64) -> Void
}

/// Operations on local paths as text. Paths are split by bytes, like those of the domain.
package enum LocalPath {
  private static let slash = UInt8(ascii: "/")

  package static func join(_ directory: String, _ name: String) -> String {
    directory.utf8.last == self.slash ? directory + name : "\(directory)/\(name)"
  }

  /// The last name, without a final slash; nil for `/`, and for paths that end with `.` or `..`, which cannot be a name
  /// in the domain.
  package static func name(of path: String) -> String? {
    guard let last = path.utf8.split(separator: self.slash).last else { return nil }
    let name = String(Substring(last))
    return name == "." || name == ".." ? nil : name
  }
}
