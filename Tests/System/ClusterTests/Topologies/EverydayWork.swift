// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import EmbeddedClusters

/// The clients of one `TopologyCheck`. The extensions have the checks.
///
/// Each check gets new clients, as each command does. An older client may have learned of other nodes, and would bypass
/// the node that the topology is about.
struct EverydayWork: Sendable {
  let folder: WorkingFolder
  let ann: Client
  let bob: Client
  let owner: Client

  static func with(_ folder: WorkingFolder, _ body: (EverydayWork) async throws -> Void) async throws {
    try await folder.withClient(of: folder.ann) { ann in
      try await folder.withClient(of: folder.bob) { bob in
        try await folder.withClient(of: folder.owner) { owner in
          try await body(EverydayWork(folder: folder, ann: ann, bob: bob, owner: owner))
        }
      }
    }
  }

  var cluster: EmbeddedCluster { self.folder.cluster }

  func path(_ name: String) -> String { "\(self.folder.path)/\(name)" }

  /// Writes a file in the folder, as Ann unless `user` is given.
  @discardableResult
  func put(
    _ text: String, _ name: String, _ writeMode: WriteMode = .replace, mode: FileMode = 0o644, as user: Client? = nil
  ) async throws -> FileInfo {
    try await (user ?? self.ann).write(Array(text.utf8), to: self.path(name), writeMode, mode: mode)
  }

  /// Reads a file in the folder, as Ann unless `user` is given.
  func text(_ name: String, as user: Client? = nil) async throws -> String {
    String(decoding: try await (user ?? self.ann).readAll(self.path(name)).bytes, as: UTF8.self)
  }

  /// The items in the folder's trash that had a name.
  func trashItems(_ name: String) async throws -> [TrashItem] {
    try await self.ann.trash(of: self.folder.path).compactMap(\.trash).filter { $0.originalName == name }
  }
}
