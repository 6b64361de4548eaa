// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import FoundationEssentials
internal import GRPCCore
internal import SwiftProtobuf
internal import Transport
package import Trust

extension LeaseHolder {
  /// Describes a file without following a symbolic link, and asks for a lease of the directory that contains it.
  ///
  /// - Parameter leasesFileItself: whether to ask for a lease of the file, which must be a directory.
  /// - Returns: no description if the leased directory has no such name.
  package func stat(
    _ file: PathAndFileID, leasesFileItself: Bool = false
  ) async throws -> (info: FileInfo?, grant: LeaseGrant?) {
    var request = Blocktree_V1_StatRequest.with {
      $0.path = file.description
      $0.lease = self.leaseRequest(waits: false)
      $0.lease.ofDirectoryItself = leasesFileItself
    }
    request.setFileReference(file)
    // The common result of operations has no room for a lease.
    var answer = Blocktree_V1_StatResponse()
    _ = try await self.client.core.performRouted(FileRequest(call: request), timeout: self.client.timeout) {
      routed, attempt in
      let request = routed.call as? Blocktree_V1_StatRequest ?? request
      answer = try await attempt.call { connection, options in
        var waiting: Blocktree_V1_StatRequest = request
        waiting.lease.waits = await Self.isWorthWaiting(over: connection)
        return try await connection.withStallTimeout(options) { [waiting] in
          try await connection.filesystem.stat(waiting, options: $0)
        }
      }
      if answer.hasLease { attempt.cluster.nearest.leasedLogIndex.note(answer.lease.logIndex) }
      return FileResponse(result: .info(answer.info))
    }
    let grant = answer.hasLease ? try LeaseGrant(answer.lease) : nil
    return (answer.hasInfo || grant == nil ? try FileInfo(answer.info) : nil, grant)
  }

  /// Lists one page of a directory, and asks for its lease.
  ///
  /// - Parameter waits: whether to wait until the lease is usable, even if the leader is near.
  package func list(
    _ directory: PathAndFileID, after cursor: [UInt8]?, includesInfo: Bool, waits: Bool
  ) async throws -> (page: DirectoryPage, grant: LeaseGrant?) {
    let request = Blocktree_V1_ListRequest.with {
      $0.path = directory.description
      $0.cursor = Data(cursor ?? [])
      $0.withInfo = includesInfo
      $0.lease = self.leaseRequest(waits: waits)
    }
    let listing: LeasedListing = try LeasedListing(await self.send(request, about: directory))
    return (listing.page, listing.grant)
  }

  /// Lists a directory and some below it with one call, and waits until their leases are usable.
  ///
  /// - Parameter name: the only entry of the directory to descend into; nil for all.
  /// - Returns: the directory's first page. Then whole, leased listings of the leader's choice, parents first.
  package func listTree(
    _ directory: PathAndFileID, toward name: PathComponent?, limits: TreeListingLimits
  ) async throws -> [LeasedListing] {
    let request: Blocktree_V1_ListRequest = .with {
      ($0.path, $0.withInfo, $0.lease) = (directory.description, true, self.leaseRequest(waits: true))
      $0.pageSize = UInt32(min(max(limits.entryCount, 1), Self.pageSizeMax))
      $0.ahead.directoryCount = UInt32(clamping: limits.directoryCount)
      $0.ahead.entryCount = UInt32(clamping: limits.entryCount)
      $0.ahead.byteCount = UInt32(clamping: limits.byteCount)
      $0.ahead.toward = name?.description ?? ""
    }
    let answer: Blocktree_V1_ListResponse = try await self.send(request, about: directory)
    return try [LeasedListing(answer)] + answer.ahead.map { try LeasedListing($0) }
  }

  /// Reads ranges of files together from the nearest member, which need not ask the other members. Leases must cover
  /// the files' descriptions.
  ///
  /// - Returns: for each range, the bytes of exactly the described content; or nil if an ordinary read is needed.
  package func readKnown(_ contents: [KnownContent]) async throws -> [[UInt8]?] {
    guard let path = contents.first?.file.description else { return [] }
    let streams: SharedFileOperationStreams = self.client.core.shared.fileOperationStreams
    return try await self.client.core.performRouted(path, timeout: self.client.timeout, isMutation: false) { attempt in
      let logIndex: UInt64 = attempt.cluster.nearest.leasedLogIndex.value
      return try await ClusterRead<[[UInt8]?]>.perform(in: &attempt) { connection, options, _ in
        try await withThrowingTaskGroup(of: (Int, [UInt8]?).self) { group in
          for (index, content) in contents.enumerated() {
            group.addTask { (index, try await content.read(after: logIndex, over: connection, options, streams)) }
          }
          var results: [[UInt8]?] = Array(repeating: nil, count: contents.count)
          for try await (index, bytes) in group { results[index] = bytes }
          return results
        }
      }
    }
  }

  private func send(
    _ request: Blocktree_V1_ListRequest, about directory: PathAndFileID
  ) async throws -> Blocktree_V1_ListResponse {
    var request: Blocktree_V1_ListRequest = request
    request.setFileReference(directory)
    var answer: Blocktree_V1_ListResponse = .init()
    _ = try await self.client.core.performRouted(FileRequest(call: request), timeout: self.client.timeout) {
      routed, attempt in
      answer = try await attempt.call { connection, options in
        var waiting: Blocktree_V1_ListRequest = routed.call as? Blocktree_V1_ListRequest ?? request
        if !waiting.lease.waits { waiting.lease.waits = await Self.isWorthWaiting(over: connection) }
        return try await connection.withStallTimeout(options) { [waiting] in
          try await connection.filesystem.list(waiting, options: $0)
        }
      }
      // All leases of an answer have the same index.
      if let lease = answer.hasLease ? answer.lease : answer.ahead.first?.lease {
        attempt.cluster.nearest.leasedLogIndex.note(lease.logIndex)
      }
      return FileResponse(result: .list(answer))
    }
    return answer
  }

  private static let pageSizeMax: Int = 1_000

  /// Whether asking again would take longer than the leader needs to write a lease to disk.
  private static func isWorthWaiting(over connection: NodeConnection) async -> Bool {
    // Four round trips of 15 ms.
    await connection.patience(.zero) > .milliseconds(60)
  }

  private func leaseRequest(waits: Bool) -> Blocktree_V1_LeaseRequest {
    .with { ($0.holder, $0.waits) = (self.id, waits) }
  }
}
