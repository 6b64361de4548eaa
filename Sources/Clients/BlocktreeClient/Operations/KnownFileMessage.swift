// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import SwiftProtobuf
internal import Trust

/// A message about one file. It identifies the file by its path, or by an id from an earlier answer.
protocol KnownFileMessage: Sendable {
  var path: String { get set }
  var hasKnown: Bool { get }
  var known: Blocktree_V1_KnownFile { get set }
  /// Removes the id, so that only the path identifies the file.
  mutating func clearKnown()
}

extension KnownFileMessage {
  /// The path that selects the cluster.
  var routingPath: String { self.path.isEmpty && self.hasKnown ? self.known.routingPath : self.path }

  mutating func setFileReference(_ place: PathAndFileID) {
    guard let known = Blocktree_V1_KnownFile(place) else { return }
    self.known = known
    self.path = place.hasStalePath ? "" : place.path.description
  }

  /// Sets the path after symbolic links were followed, or when another cluster serves the file.
  mutating func updatePath(to path: TreePath) {
    self.path = path.description
    // It is unknown whether the last name was a link. If so, the operation concerns the file that it leads to.
    // Compare bytes: a link can lead to a file whose name looks equal.
    if !self.known.name.isEmpty, path.last?.bytes != Array(self.known.name.utf8) { self.clearKnown() }
  }
}

extension Blocktree_V1_KnownFile {
  /// Nil if the file is identified only by its path.
  init?(_ place: PathAndFileID) {
    guard let known = place.knownFile else { return nil }
    self.init()
    self.fileID = known.file.message
    if let name = known.name { self.name = name.description }
    if place.hasStalePath { self.path = place.path.description }
  }

  /// The last known path of the file, for messages without a path.
  var routingPath: String {
    guard !self.name.isEmpty, let directory = try? TreePath(parsing: self.path),
      let path = try? directory.appending(self.name)
    else { return self.path }
    return path.description
  }
}
