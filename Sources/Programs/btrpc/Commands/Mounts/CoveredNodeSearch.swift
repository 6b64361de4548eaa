// SPDX-License-Identifier: Apache-2.0

private import BlocktreeClient
private import FUSE
private import Mount
private import Trees

/// Looks for a node's directory below a mount point. A mount would hide the node's files, and the node would then wait
/// for the mount while the mount waits for the node.
enum CoveredNodeSearch {
  /// Mount points are usually empty. In a large folder, only the upper levels are searched.
  private static let nameCountMax: Int = 20_000

  static func requireNoNode(below mountPoint: String) async throws {
    guard let node = try await LocalFile.onThread({ self.find(below: mountPoint) }) else { return }
    throw CommandFailure("\(mountPoint): a mount here would hide the node's directory \(node); use an empty folder")
  }

  private static func find(below top: String) -> String? {
    // Our own mounts have no nodes, and one whose program hangs would block the search.
    let mounts: Set<String> = Set(((try? FUSEMount.list(ofType: DomainMount.type)) ?? []).map(\.path))
    var paths: [String] = [top]
    var index: Int = 0
    while index < paths.count {
      let path: String = paths[index]
      index += 1
      guard !mounts.contains(path), (try? LocalFile.describe(path).kind) == .directory,
        let names = try? LocalFile.list(path)
      else { continue }
      if names.contains("node.json"), names.contains("key.pem") { return path }
      paths += names.prefix(self.nameCountMax - paths.count).map { LocalPath.join(path, $0) }
    }
    return nil
  }
}
