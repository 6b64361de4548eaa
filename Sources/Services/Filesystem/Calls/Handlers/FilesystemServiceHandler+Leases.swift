// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeSchema
internal import GRPCCore
internal import Inodes
internal import Sectors
internal import SwiftProtobuf
internal import Trust

extension FilesystemServiceHandler {
  func holdLeases(
    _ request: RPCAsyncSequence<Blocktree_V1_HoldLeasesRequest, any Error>,
    _ response: RPCWriter<Blocktree_V1_HoldLeasesResponse>, _ call: Invocation, _ context: ServerContext
  ) async throws {
    let caller: CallerIdentity = call.caller
    guard let principal = caller.path else { throw FilesystemError.permissionDenied }
    var requests = request.makeAsyncIterator()
    guard let first = try await requests.next() else { return }
    let holder = try LeaseHolderID(request: first.holder, caller)
    let replica: SectorCluster? = self.filesystem.role.replica(of: self.filesystem.sectors.generation)
    try await Retry.untilLeaderHasKeys { () async throws(FilesystemError) in
      do throws(SectorError) {
        try await replica?.leaseStreams.admitLeaseHolder(holder, of: principal)
      } catch {
        throw .sector(error)
      }
    }
    try await self.redirectUnlessServing(first.path, call)
    // A gateway does not name the leader, because its callers may be unable to reach it.
    guard let member = replica else {
      return try await response.write(.with { $0.renewal = first.renewal })
    }
    let rules = try await self.parts.leases.rulesAboveLeases(for: caller)
    let stream: LeaseStream
    do throws(SectorError) { stream = try await member.leaseStreams.openLeaseStream(for: holder, of: principal) } catch
    {
      throw FilesystemError.sector(error)
    }
    defer { member.leases.close(stream) }
    // Renewals have a task of their own, because they can wait for other members, and confirmations must not.
    let (renewals, renew) = AsyncStream.makeStream(of: UInt64.self, bufferingPolicy: .bufferingNewest(1))
    // A renewal waits until the previous answer was sent, so that a holder that does not read cannot fill the memory.
    let (answers, answer) = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
    try await withThrowingTaskGroup(of: Void.self) { group in
      group.addTask {
        var answers = answers.makeAsyncIterator()
        var renewalCount = 0
        for await renewal in renewals {
          renewalCount += 1
          if renewalCount.isMultiple(of: Self.renewalsPerPathCheck) {
            try await self.redirectUnlessServing(first.path, call)
          }
          try self.runner.confirmCaller(call)
          guard try await self.parts.leases.rulesAboveLeases(for: caller) == rules else { break }
          do throws(SectorError) { try await member.leaseStreams.renewLeases(over: stream, renewal: renewal) } catch {
            throw FilesystemError.sector(error)
          }
          await answers.next(isolation: #isolation)
        }
      }
      group.addTask {
        for await message in stream.messages {
          try await response.write(message.message(in: member.generation))
          if case .renewed = message { answer.yield() }
        }
      }
      group.addTask {
        // The connection is lost, or the server is shutting down.
        try await context.cancellation.cancelled
        throw FilesystemError.sector(.notServing)
      }
      // The holder's messages must be read in another task, so that the end of any task ends the call.
      let reader = LeaseRequestReader(first: first, rest: requests)
      group.addTask {
        try await reader.forEach { request in
          try Self.handle(request, over: stream, member.leases)
          if request.renewal != 0 { renew.yield(request.renewal) }
        }
      }
      defer { group.cancelAll() }
      try await group.next()
    }
  }

  /// The holder's directory can be delegated while its stream is open. The holder must then go to the other cluster.
  private static let renewalsPerPathCheck = 10

  private func redirectUnlessServing(_ directory: String, _ call: Invocation) async throws(FilesystemError) {
    _ = try await self.runner.run(.read, call) { call async throws(FilesystemError) in
      try await self.parts.listings.list(
        TreePath(request: directory), after: [], count: 1, withInfo: false, for: call.caller)
    }
  }

  private static func handle(
    _ request: Blocktree_V1_HoldLeasesRequest, over stream: LeaseStream, _ leases: LeaseKeeper
  ) throws(FilesystemError) {
    let limit = LeaseLimits.leasesPerHolderMax
    for (field, count) in [("returned", request.returned.count), ("confirmed", request.confirmed.count)]
    where count > limit {
      throw .tooLarge(field, limit: limit, found: count)
    }
    if !request.confirmed.isEmpty { leases.confirm(request.confirmed, over: stream) }
    if !request.returned.isEmpty {
      guard let directories = try? request.returned.map(FileID.init) else { throw .invalid(field: "returned") }
      leases.takeBack(directories, over: stream)
    }
    if request.ends { leases.release(stream) }
  }
}

/// Hands the rest of a holder's messages to one other task.
private final class LeaseRequestReader: @unchecked Sendable {
  private let first: Blocktree_V1_HoldLeasesRequest
  private var rest: RPCAsyncSequence<Blocktree_V1_HoldLeasesRequest, any Error>.AsyncIterator

  init(
    first: Blocktree_V1_HoldLeasesRequest,
    rest: RPCAsyncSequence<Blocktree_V1_HoldLeasesRequest, any Error>.AsyncIterator
  ) {
    (self.first, self.rest) = (first, rest)
  }

  /// Call this once.
  func forEach(_ body: (Blocktree_V1_HoldLeasesRequest) throws -> Void) async throws {
    try body(self.first)
    while let request = try await self.rest.next(isolation: #isolation) { try body(request) }
  }
}
