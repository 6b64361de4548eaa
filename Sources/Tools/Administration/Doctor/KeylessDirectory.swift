// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient

/// A directory that its processes cannot list, because they lack its key.
struct KeylessDirectory: Sendable {
  private let path: String
  /// The principals with readcaps; nil unless the directory is cut off.
  private let holders: [String]?

  /// - Parameter error: the error of the listing.
  init?(_ path: String, after error: BlocktreeError?, _ client: Client) async {
    self.path = path
    if error?.reason == .dataLoss, error?.metadata["part"] == "key" {
      self.holders = nil
    } else if error?.reason == .noKey, let info = try? await client.stat(path) {
      self.holders = info.readcaps
    } else {
      return nil
    }
  }

  /// Nil if the directory may be cut off from the answering process on purpose.
  func finding(_ facts: DomainFacts) -> Finding? {
    guard let holders else {
      return Finding(
        .critical, [self.path], "\(self.path) has no fitting key, because only its site or the parent was restored",
        "to open it with the root key, follow docs/recovery.md#files-are-missing-at-a-site")
    }
    if !facts.processes.contains(where: { holders.contains($0.name) }), facts.gaps.isEmpty, !facts.isRestricted {
      return Finding(
        .info, [self.path], "no node has the key of the key-isolated directory \(self.path), so it cannot be changed",
        "unless that is intended, copy its files with a profile that has the key, and put them into a new directory",
        "btrpc mount --sealed \(ShellWord.quoted(self.path)) FOLDER")
    }
    let above: [DomainFacts.Process] = facts.processes.filter {
      $0.examination != nil && $0.services.contains("filesystem")
        && ($0.directory == "/" || self.path.hasPrefix($0.directory + "/"))
    }
    guard let nearest = above.map(\.directory).max(),
      above.allSatisfy({ $0.directory != nearest || holders.contains($0.name) })
    else { return nil }
    return Finding(
      .critical, [self.path], "\(self.path) is key-isolated, and its nodes have lost its key",
      "copy its files with 'btrpc backup get', or restore again with the former keys of one of "
        + Diagnosis.list(holders), "btnode restore --dir DIR --backup FILE --root-key - --key-from PROFILE")
  }
}
