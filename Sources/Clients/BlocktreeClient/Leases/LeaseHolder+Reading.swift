// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import FoundationEssentials
internal import GRPCCore
internal import SwiftProtobuf
internal import Transport
internal import Trust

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
        try await connection.withStallTimeout(options) { try await connection.filesystem.stat(request, options: $0) }
      }
      return FileResponse(result: .info(answer.info))
    }
    let grant = answer.hasLease ? try LeaseGrant(answer.lease) : nil
    return (answer.hasInfo || grant == nil ? try FileInfo(answer.info) : nil, grant)
  }

  /// Lists one page of a directory, and asks for its lease.
  ///
  /// - Parameter waits: whether to wait until the lease is usable.
  package func list(
    _ directory: PathAndFileID, after cursor: [UInt8]?, includesInfo: Bool, waits: Bool
  ) async throws -> (page: DirectoryPage, grant: LeaseGrant?) {
    let request = Blocktree_V1_ListRequest.with {
      $0.path = directory.description
      $0.cursor = Data(cursor ?? [])
      $0.withInfo = includesInfo
      $0.lease = self.leaseRequest(waits: waits)
    }
    let response = try await self.client.at(directory).perform(FileRequest(call: request))
    guard case .list(let page) = response.result else { throw BlocktreeError.malformedAnswer("list") }
    return (try DirectoryPage(page), page.hasLease ? try LeaseGrant(page.lease) : nil)
  }

  private func leaseRequest(waits: Bool) -> Blocktree_V1_LeaseRequest {
    .with { ($0.holder, $0.waits) = (self.id, waits) }
  }
}
