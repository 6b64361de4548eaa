// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import Foundation
import SwiftProtobuf

/// Requests for leases, and attempts to make them.
enum Leases {
  static func newHolder() -> Data { Data((0..<16).map { _ in UInt8.random(in: .min ... .max) }) }

  static func statRequest(_ path: String, holder: Data = Self.newHolder()) -> Blocktree_V1_StatRequest {
    .with { ($0.path, $0.lease.holder, $0.lease.waits) = (path, holder, true) }
  }

  static func listRequest(_ path: String, holder: Data = Self.newHolder()) -> Blocktree_V1_ListRequest {
    .with { ($0.path, $0.lease.holder, $0.lease.waits) = (path, holder, true) }
  }

  /// Opens the stream of a holder, and ends it at once.
  static func endingRequest(_ path: String, holder: Data = Self.newHolder()) -> Blocktree_V1_HoldLeasesRequest {
    .with { ($0.path, $0.holder, $0.ends) = (path, holder, true) }
  }

  static func stat(_ path: String) -> Attempt {
    { visit in
      // The result of Stat in a session has no field for a lease, so the process ignores the request for one.
      if visit.way == .session { return Outcome(answer: .noSuchWay) }
      return try await visit.ask(Self.statRequest(path))
    }
  }

  static func list(_ path: String) -> Attempt { { try await $0.ask(Self.listRequest(path)) } }

  static func hold(_ path: String) -> Attempt { { try await $0.ask(Self.endingRequest(path)) } }
}
