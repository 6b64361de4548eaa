// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import GRPCCore
internal import SwiftProtobuf
internal import Transport

/// A shared folder with its present path.
public struct SharedFolder: Hashable, Sendable {
  public var path: String
  /// The description, with the share, but without the trash rule and Unix attributes.
  public var info: FileInfo
}

/// The result of ``Client/shares()``.
public struct SharedFolders: Hashable, Sendable {
  /// Sorted by path.
  public var folders: [SharedFolder] = []
  /// Directories below which folders may be missing, usually because a cluster did not answer.
  public var unreachable: [String] = []
}

extension Client {
  private static var sharePagesMax: Int { 1_024 }

  /// The shared folders that the caller belongs to or manages, in all clusters. The owner of `/` gets all of them.
  /// Folders in the trash are left out.
  public func shares() async throws -> SharedFolders {
    var folders: [String: FileInfo] = [:]
    var unreachable: Set<String> = []
    var asked: Set<String> = ["/"]
    var requests: [Blocktree_V1_ListSharesRequest] = [.with { $0.path = "/" }]
    for _ in 0..<Self.sharePagesMax {
      guard var request = requests.popLast() else { break }
      do {
        let page: Blocktree_V1_ListSharesResponse = try await self.sharePage(request)
        for folder in page.folders { folders[folder.path] = try FileInfo(folder.info) }
        unreachable.formUnion(page.unreachable)
        for path in page.cutOff where asked.insert(path).inserted { requests.append(.with { $0.path = path }) }
        request.after = page.next
        if page.hasNext { requests.append(request) }
      } catch is BlocktreeError where request.path != "/" {
        unreachable.insert(request.path)
      }
    }
    return SharedFolders(
      folders: folders.sorted { $0.key < $1.key }.map { SharedFolder(path: $0.key, info: $0.value) },
      unreachable: unreachable.union(requests.map(\.path)).sorted())
  }

  private func sharePage(_ request: Blocktree_V1_ListSharesRequest) async throws -> Blocktree_V1_ListSharesResponse {
    try await self.core.performRouted(request.path, timeout: self.timeout, isMutation: false) { attempt in
      try await attempt.call { try await $0.filesystem.listShares(request, options: $1) }
    }
  }
}
