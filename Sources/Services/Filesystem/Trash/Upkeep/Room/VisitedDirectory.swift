// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Trust

/// A directory in which a node looks for items to displace, with the writer's access to it.
struct VisitedDirectory: Sendable {
  let state: InodeState
  let attributes: AttributesPart
  /// The path below the home.
  let names: [PathComponent]
  let caller: CallerIdentity
  /// Whether this is the cached copy of a site's top directory, because the parent cluster cannot be reached.
  let isStale: Bool
  /// The writer's access in the parent directory.
  private let accessAbove: PathAccess

  var access: PathAccess { self.accessAbove.entering(self.attributes, for: self.caller) }

  /// Nil if the names do not lead to a directory whose key this node has.
  static func at(_ names: [PathComponent], for writer: TreePath?, in core: Filesystem) async throws(FilesystemError)
    -> VisitedDirectory?
  {
    let caller: CallerIdentity = writer.map { .principal($0) } ?? .anonymous
    let access: PathAccess = try await core.accessAboveHome(for: caller)
    var found: VisitedDirectory? = try await core.newestVersionOrStaleHome(core.homeDirectory).map { home in
      Self(
        state: core.homeDirectory, attributes: home.known.record.attributes.part, names: [], caller: caller,
        isStale: home.isStale, accessAbove: access)
    }
    for name in names {
      guard let parent = found, let entry = try await core.recordAndEntry(for: name, in: parent.state)?.entry else {
        return nil
      }
      found = try await parent.enter(entry, in: core)
    }
    return found
  }

  func enter(_ entry: DirectoryEntry, in core: Filesystem) async throws(FilesystemError) -> VisitedDirectory? {
    guard entry.type == .directory, case let state = try await core.state(of: entry), state.key != nil,
      let record = try await core.newestVersion(state)?.record
    else { return nil }
    return Self(
      state: state, attributes: record.attributes.part, names: self.names + [entry.name], caller: self.caller,
      isStale: false, accessAbove: self.access)
  }

  /// Whether this directory's rules let the writer remove a file.
  func permitsRemoving(_ file: InodeRecord) -> Bool {
    self.accessAbove.permitsEntering(self.attributes, with: .write, for: self.caller)
      && self.access.permitsRemoving(file.attributes.part, from: self.attributes, for: self.caller)
  }
}
