// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient

extension Action {
  /// Errors that say that a command was not carried out.
  static let refusals: Set<BlocktreeError.Reason> = [
    .permissionDenied, .notFound, .alreadyExists, .notDirectory, .isDirectory, .notEmpty, .crossGeneration,
    .moreReaders, .wrongType, .invalidRequest, .limitReached, .loop,
  ]

  /// - Throws: errors that are not refusals. The outcome is then unknown.
  func perform(with client: Client) async throws -> Outcome {
    do {
      return try await self.send(client)
    } catch let error as BlocktreeError where error.reason.map(Self.refusals.contains) == true {
      return .refused(error.reason)
    } catch TrashError.interrupted(_, let cause) {
      throw cause
    } catch is TrashError {
      return .refused(nil)
    }
  }

  private func send(_ client: Client) async throws -> Outcome {
    switch self {
    case .put(let path, let content, let mode): try await client.write(content.bytes, to: path, mode: mode)
    case .stream(let path, let content, let mode):
      try await client.write(to: path, mode: mode) { try await $0.write(content.bytes) }
    case .putWhileOpen(let path, let content, let late):
      return try await client.withOpenFile(path, writes: true) { file in
        try await client.write(content.bytes, to: path)
        do { try await file.write(late.bytes, at: 0) } catch let error as BlocktreeError
          where error.reason == .limitReached
        {
          return .unknown
        }
        return .done
      }
    case .append(let path, let content): try await client.writeBytes(content.bytes, to: path, .append)
    case .overwrite(let path, let content): try await client.writeBytes(content.bytes, to: path, .at(offset: 0))
    case .truncate(let path): try await client.truncate(path, to: 0)
    case .makeDirectory(let path): try await client.makeDirectory(path, mode: 0o777)
    case .makeSymbolicLink(let path): try await client.makeSymbolicLink(path, to: Snapshot.linkTarget)
    case .link(let existing, let path): try await client.makeLink(path, to: existing)
    case .rename(let path, let target, let acceptsReaders):
      try await client.rename(path, to: target, replaces: true, acceptsReaders: acceptsReaders)
    case .exchange(let path, let other): try await client.exchange(path, with: other)
    case .discard(let path): try await client.discard(path, .any, withContents: true)
    case .delete(let path, withVersions: true): try await client.removeWithVersions(path, .any)
    case .delete(let path, withVersions: false): try await client.removeLeavingVersions(path, .any)
    case .changeRights(let path, let change): try await change.send(for: path, client)
    case .rekey(let path): try await client.rekey(path)
    case .setTrashRule(let path, let rule): try await client.setAttributes(path, AttributeChanges(trash: rule))
    case .restore(let item, let path, let replaces): try await client.rename(item, to: path, replaces: replaces)
    case .restoreInPlace(let item, let path): try await client.restoreVersion(item, inPlaceOf: path)
    case .restoreLastVersion(let path, _):
      guard let version = try await TrashSearch(client).versions(of: path).versions.last else { return .refused(nil) }
      _ = try await TrashRestorer(client).restoreInPlace(version)
    case .restoreRemoved(let path, let target, _):
      let report = try await TrashRestorer(client).restore(path, to: target)
      return report.failures.isEmpty && report.hidden.isEmpty ? .done : .unknown
    }
    return .done
  }
}

extension Action.RightsChange {
  fileprivate func send(for path: String, _ client: Client) async throws {
    switch self {
    case .mode(let mode): try await client.setAttributes(path, AttributeChanges(mode: mode))
    case .group(let group): try await client.setAttributes(path, AttributeChanges(group: group))
    case .owner(let owner): try await client.setAttributes(path, AttributeChanges(owner: owner))
    case .grant(let user, let permission, let withKey):
      try await client.grant(path, to: user, permission: permission, withKey: withKey)
    case .revoke(let user): try await client.revoke(path, from: user)
    }
  }
}
