// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Trust

/// A change of the share that decides about a file.
struct ShareCrossing: Sendable {
  /// The share that the file leaves; nil if it was not shared.
  let from: Share?
  /// The share that the file enters; nil if it will not be shared.
  let to: Share?

  /// Whether the file's owner must agree. An owner who has agreed once trusts all choices of that manager.
  var needsConsent: Bool { self.to != nil && self.to?.manager != self.from?.manager }

  /// Whether a caller needs that consent. A writer of both shares does not, because it could copy the file.
  func needsConsent(by caller: TreePath) -> Bool {
    self.needsConsent && !(self.from?.hasWriter(caller) == true && self.to?.hasWriter(caller) == true)
  }

  /// Whether a caller may bring a shared folder along. Its people keep it after leaving the share around it, so that
  /// share's manager decides. A writer of the folder may take it out of its manager's outer share, and bring it back.
  func allows(_ folder: Share, by caller: TreePath) -> Bool {
    let mayUndo: Bool = folder.hasWriter(caller)
    if let from = self.from, from.manager != caller, folder.manager != caller {
      guard mayUndo, folder.manager == from.manager else { return false }
    }
    guard let to = self.to, to.manager != caller else { return true }
    return mayUndo && folder.manager == to.manager && (self.from?.manager ?? caller) == caller
  }

  /// Whether a caller may leave names of a file on both sides. A removed member could read on under the other name.
  func allowsOtherNames(by caller: TreePath) -> Bool {
    (self.from?.manager ?? caller) == caller && (self.to?.manager ?? caller) == caller
  }

  /// The crossing between two directories; nil if the same share, or none, decides about both.
  ///
  /// - Parameters:
  ///   - source: the directories from the home to the present parent; `target` leads to the new one.
  ///   - isBinding: whether the commit must fail if a directory that decides this is moved or shared meanwhile.
  static func between(
    _ source: [FileID], _ target: [FileID], isBinding: Bool, _ edit: inout Edit
  ) async throws(FilesystemError) -> ShareCrossing? {
    guard source != target else { return nil }
    let generation: Generation? = isBinding ? target.last?.generation : nil
    let common: Int = target.count - Filesystem.unsharedAncestors(target, for: source).count
    let from = try await Self.innermostShare(on: source, after: common, binding: generation, &edit)
    let to = try await Self.innermostShare(on: target, after: common, binding: generation, &edit)
    if from == nil, to == nil { return nil }
    if let from, let to { return ShareCrossing(from: from, to: to) }
    let around = try await Self.innermostShare(on: Array(target.prefix(common)), binding: generation, &edit)
    return ShareCrossing(from: from ?? around, to: to ?? around)
  }

  /// The share that decides about the files in the last directory of a way from the home.
  ///
  /// - Parameters:
  ///   - skipped: the number of directories to ignore at the beginning. With 0, those above the home count, too.
  ///   - generation: the generation whose directories become conditions of the commit.
  /// - Throws: `keyOutdated` if a directory was moved since the path was resolved.
  static func innermostShare(
    on way: [FileID], after skipped: Int = 0, binding generation: Generation?, _ edit: inout Edit
  ) async throws(FilesystemError) -> Share? {
    for index in way.indices.dropFirst(skipped).reversed() where way[index] != .rootDirectory {
      let directory: FileID = way[index]
      let isBinding: Bool = directory.generation == generation
      // The cluster that stores the home may be unreachable.
      let record: InodeRecord? =
        index == 0 && !isBinding
        ? try await edit.filesystem.newestVersionOrStaleHome(edit.filesystem.homeDirectory)?.known.record
        : try await edit.originalRecord(directory)
      guard let record else { throw .keyOutdated(directory) }
      if isBinding {
        _ = try await edit.requireUnchanged(directory)
        if index > 0, way[index - 1].generation == generation, record.links.part.parents != [way[index - 1]] {
          throw .keyOutdated(directory)
        }
      }
      if let share = record.attributes.part.share { return share }
    }
    return skipped > 0 ? nil : edit.filesystem.ancestors.ancestorRecords?.compactMap(\.attributes.part.share).first
  }
}
