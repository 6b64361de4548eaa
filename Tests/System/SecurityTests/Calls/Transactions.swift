// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import Foundation
import SwiftProtobuf

/// Attempts to read or change several files as one. Their base directory is `/`, unless they name another one.
enum Transactions {
  static func read(_ paths: String..., in directory: String = "/") -> Attempt {
    { try await $0.ask(Blocktree_V1_ReadFilesRequest.with { ($0.directory, $0.paths) = (directory, paths) }) }
  }

  /// A transaction of one step on an absolute path.
  static func request(
    _ change: Blocktree_V1_Step.OneOf_Change, at path: String, if checks: [Blocktree_V1_Check] = [],
    in directory: String = "/"
  ) -> Blocktree_V1_TransactRequest {
    let below = String(path.trimmingPrefix(directory).trimmingPrefix("/"))
    return .with {
      ($0.directory, $0.checks, $0.steps) = (directory, checks, [.with { ($0.path, $0.change) = (below, change) }])
    }
  }

  // MARK: Steps

  private static func changing(
    in directory: String = "/shop", mode: FileMode = 0o644,
    _ request: @escaping @Sendable (String, Visit) -> any Message
  ) -> Attempt {
    { visit in
      let file = try await visit.file(in: directory, mode: mode)
      let before = try await visit.domain.directoryOwner.stat(file)
      return try await visit.ask(request(file, visit))
        .changing { (try? await visit.domain.directoryOwner.stat(file)) != before }
    }
  }

  static func write(in directory: String, mode: FileMode) -> Attempt {
    changing(in: directory, mode: mode) { file, _ in request(.write(Data([1])), at: file) }
  }

  static let remove = changing { file, _ in request(.remove(true), at: file) }
  static let rename = changing { file, visit in request(.renameTo(visit.domain.newName(in: "drop")), at: file) }

  /// Moves a file that every caller may remove into a directory of another user.
  static let renameInto = changing(in: "/drop") { file, visit in
    request(.renameTo(visit.domain.newName(in: "shop")), at: file)
  }

  static func make(
    _ change: Blocktree_V1_Step.OneOf_Change, in directory: String, if checks: [Blocktree_V1_Check] = []
  ) -> Attempt {
    { visit in
      let path = visit.domain.newName(in: directory)
      return try await visit.ask(request(change, at: path, if: checks))
        .changing { try await visit.domain.directoryOwner.exists(path) }
    }
  }

  /// The first step is open to every caller, and the second one only to the directory's owner.
  static let twoSteps: Attempt = { visit in
    let path = visit.domain.newName(in: "/drop")
    var both = request(.write(Data([1])), at: path)
    both.steps += request(.write(Data([1])), at: visit.domain.newName(in: "/shop")).steps
    return try await visit.ask(both).changing { try await visit.domain.directoryOwner.exists(path) }
  }

  // MARK: Checks

  /// A check, with a step that is open to every caller.
  static func check(_ path: String, _ condition: Blocktree_V1_Check.OneOf_Condition) -> Attempt {
    make(.write(Data([1])), in: "/drop", if: [.with { ($0.path, $0.condition) = (path, condition) }])
  }

  static func checkToken(of path: String) -> Attempt {
    { visit in
      let token = try await visit.domain.directoryOwner.stat("/\(path)").contentToken
      return try await check(path, .contentToken(token ?? ""))(visit)
    }
  }

  static let checkPrivateFile = changing(mode: 0o666) { file, _ in
    request(.write(Data([1])), at: file, if: [.with { ($0.path, $0.exists) = ("diary", true) }], in: "/shop")
  }
}
