// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import HTTPTypes

/// Checks before a change: the conditions of the request, locks, and what exists.
extension DAVSite {
  /// Methods that fail where nothing exists.
  private static let methodsRequiringExistence: Set<String> = ["DELETE", "COPY", "MOVE", "PROPPATCH"]

  /// Checks the conditions of HTTP, such as `If-Match`.
  func requireHTTPPreconditions(of request: RequestHead, on path: WebPath) async throws {
    let condition = ChangeCondition(request)
    guard condition != .none else { return }
    let present = try await self.statIfExists(path)
    guard condition.holds(for: present) else {
      // RFC 9110, 13.2.1: a request that would fail anyway gets the same error as without the condition.
      let isMissing = present == nil && Self.methodsRequiringExistence.contains(request.method)
      throw Refusal(isMissing ? .notFound : .preconditionFailed)
    }
  }

  /// Checks the header `If`, and that no lock of another client prevents the change.
  ///
  /// - Parameter isDeep: whether everything below changes, too.
  func requireUnlocked(_ request: RequestHead, toChange paths: WebPath..., isDeep: Bool = false) async throws {
    var tokens: [String] = []
    if let text = request.headers["if"] {
      guard let header = IfHeader(text) else { throw Refusal(.badRequest) }
      tokens = header.claimedLockTokens
      let first = paths.first ?? .root
      let holds = try await header.holds { state, resource in
        // Resources on other servers are unknown.
        guard let path = resource.map({ self.destination($0, request) }) ?? first else { return false }
        switch state {
        case .token(let token): return self.site.locks.covering(path).contains { $0.token == token }
        case .entityTag(let tag):
          do { return try await EntityTag(tag)?.namesVersion(self.client.stat(path.text)) ?? false } catch {
            // With "Not", a file that cannot be read would satisfy the condition.
            if LookupFailure(error) == .unknown { throw error }
            return false
          }
        }
      }
      guard holds else { throw Refusal(.preconditionFailed) }
    }
    for path in paths where !self.site.locks.allowsChange(tokens, to: path, isDeep: isDeep) {
      throw Refusal(.locked, "lock-token-submitted")
    }
  }

  /// Making or removing a name also changes its directory, so the locks of both count.
  func requireUnlocked(_ request: RequestHead, toMakeOrRemove path: WebPath, isDeep: Bool = false) async throws {
    try await self.requireUnlocked(request, toChange: path, isDeep: isDeep)
    let tokens = request.headers["if"].flatMap(IfHeader.init)?.claimedLockTokens ?? []
    guard let parent = path.parent, !self.site.locks.covering(parent).isEmpty else { return }
    guard self.site.locks.allowsChange(tokens, to: parent) else { throw Refusal(.locked, "lock-token-submitted") }
  }

  /// The file at a path; nil if nothing exists there.
  func statIfExists(_ path: WebPath, followsLink: Bool = true) async throws -> FileInfo? {
    do {
      return try await self.client.stat(path.text, followsLink: followsLink)
    } catch let error as BlocktreeError where error.reason == .notFound || error.reason == .notDirectory {
      return nil
    }
  }

  /// Requires that the parent directory exists. RFC 4918 demands 409 if it does not.
  func requireParent(of path: WebPath) async throws {
    guard let parent = path.parent else { throw Refusal(.forbidden) }
    guard try await self.statIfExists(parent)?.type == .directory else { throw Refusal(.conflict) }
  }
}
