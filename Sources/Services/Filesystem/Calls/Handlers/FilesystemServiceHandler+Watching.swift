// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import Foundation
internal import GRPCCore
internal import Inodes
internal import Sectors
internal import Support
internal import SwiftProtobuf
internal import Trust

extension FilesystemServiceHandler {
  func watch(
    _ request: Blocktree_V1_WatchRequest, _ response: RPCWriter<Blocktree_V1_WatchResponse>, _ call: Invocation,
    _ context: ServerContext
  ) async throws {
    let path = try TreePath(request: request.path)
    let wait = Duration.milliseconds(Int64(request.waitMs))
    guard wait <= WatchLimits.waitMax else { throw FilesystemError.invalid(field: "wait_ms") }
    // Our client library watches at the leader, which learns of changes first. Plain gRPC clients may call any member.
    if self.runner.sendsToLeader(call), !request.anyMember { try await self.filesystem.role.refuseIfFollowing() }
    let options = WatchRequest(
      path, isRecursive: request.recursive, after: Array(request.position), wait: request.waitMs == 0 ? nil : wait,
      acceptsAbsence: request.acceptsAbsence)
    try await race {
      try await self.parts.watches.watch(
        options, for: call.caller, confirm: { try self.runner.confirmCaller(call) },
        report: { try await response.write($0.message) })
    } against: {
      // The client has ended the call, the connection is lost, or the server is shutting down. This error makes a
      // client that is still connected continue at another process.
      try await context.cancellation.cancelled
      throw FilesystemError.sector(.notServing)
    }
  }
}

extension WatchReport {
  fileprivate var message: Blocktree_V1_WatchResponse {
    .with {
      $0.events = self.events.map(\.message)
      $0.position = Data(self.position)
    }
  }
}

extension WatchEvent {
  fileprivate var message: Blocktree_V1_WatchEvent {
    .with {
      $0.kind = self.kind.message
      $0.path = self.path.description
      if case .renamed(let origin) = self.kind { $0.formerPath = origin.description }
      $0.fileID = self.fileID.message
      $0.type = self.type.message
      $0.version = self.version?.rawValue ?? 0
    }
  }
}

extension WatchEvent.Kind {
  fileprivate var message: Blocktree_V1_WatchEventKind {
    switch self {
    case .created: .created
    case .changed: .changed
    case .attributesChanged: .attributesChanged
    case .removed: .removed
    case .renamed: .renamed
    case .namesChanged: .namesChanged
    case .changesLost: .changesLost
    case .unwatched: .unwatched
    }
  }
}
