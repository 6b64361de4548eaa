// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient

/// Gives directories that move to another cluster their inherited trash rule and their limits on space, and collects
/// notes about the settings and versions that stay behind.
struct MovedSettings: Sendable {
  private let client: Client
  private var notes: [(path: RemotePath, text: String)] = []
  /// The limits that copies have got, with the clusters that still list them for the originals.
  private var movedLimits: [(path: RemotePath, cluster: ClusterClient)] = []
  /// Number of former versions and removed files that stay behind.
  private var trashItemCount: Int = 0

  init(_ client: Client) { self.client = client }

  /// Sets the rule that a directory has inherited as the rule of its copy, unless the copy inherits the same.
  mutating func keepInheritedRule(_ rule: TrashRule?, at copy: RemotePath, inheriting new: TrashRule?) async throws {
    guard case .kept(let seconds)? = rule, rule != new else { return }
    try await self.client.setAttributes(copy.text, AttributeChanges(trash: rule), followsLink: false)
    let setting: String = seconds == 0 ? "off" : TrashText.retention(seconds)
    self.notes.append(
      (copy, "the directory keeps its former trash setting, \(setting); change it with 'btrpc trash keep'"))
  }

  /// Gives a directory's limit to its copy. The copy must be complete, because it may exceed the limit.
  mutating func keepLimit(of original: DirectoryLimits, at copy: DirectoryLimits) async throws {
    var name: String = "any limit on its space"
    do {
      guard let limit = try await original.ownLimit() else { return }
      name = "the limit of \(Format.size(limit.byteCountMax))B"
      try await copy.set(limit.byteCountMax)
      self.movedLimits.append((original.path, try await original.cluster()))
    } catch let error as BlocktreeError {
      let reason: String
      if error.reason == .permissionDenied {
        reason = "only the owner of a cluster can set limits"
      } else if [.limitReached, .wrongGeneration].contains(error.reason) {
        reason = "the new cluster cannot store it"
      } else {
        throw PathFailure(path: copy.path.text, error: error)
      }
      self.notes.append((copy.path, "\(name) is lost, because \(reason); see 'btrpc help quota set'"))
    }
  }

  /// Counts the items that the caller can see in the trash of a directory.
  ///
  /// - Parameter name: count only the versions of this file; nil to count all items.
  mutating func countTrash(in directory: RemotePath, of name: String? = nil) async {
    var items: [TrashItem] = []
    do { items = try await self.client.trash(of: directory.text).compactMap(\.trash) } catch {
      if LookupFailure(error) == .unknown {
        self.notes.append((directory, "its trash could not be read; any former versions stay behind there"))
      }
    }
    self.trashItemCount += items.count { name == nil || ($0.kind == .unknown ? $0.originalName : $0.versionOf) == name }
  }

  /// Reports the notes about the move of a file or tree.
  func report(_ source: RemotePath, to note: (String) -> Void) {
    for (path, text) in self.notes { note("\(path): \(text)") }
    if self.trashItemCount == 0 { return }
    let items: String =
      self.trashItemCount == 1
      ? "1 former version or removed file stays" : "\(self.trashItemCount) former versions or removed files stay"
    note("\(source): \(items) behind in the trash; see 'btrpc trash list'")
  }

  /// Removes the limits of the removed originals. An original with items in its trash still exists, with its limit.
  func removeFormerLimits() async {
    // A limit that remains does no harm, and ends with the trash.
    for (path, cluster) in self.movedLimits { try? await cluster.setSpaceLimit(below: path.text, to: nil) }
  }
}
