// SPDX-License-Identifier: Apache-2.0

package import BlocktreeSchema
package import GRPCCore
package import Routes
internal import SwiftProtobuf
internal import Transport
internal import Trust

/// The gRPC handler of the discovery service.
package struct DiscoveryServiceHandler: Blocktree_V1_DiscoveryService.SimpleServiceProtocol {
  private let responder: DiscoveryResponder
  private let routes: any RouteListProvider
  private let hosted: HostedServiceSearch?
  private let proof: (@Sendable () -> Blocktree_V1_GetNodeProofResponse)?

  /// - Parameters:
  ///   - hosted: nil to answer from credential files alone.
  ///   - proof: answers `GetNodeProof`; nil if the server is not a node.
  package init(
    _ answers: DiscoveryResponder, routes: any RouteListProvider, hosted: HostedServiceSearch? = nil,
    proof: (@Sendable () -> Blocktree_V1_GetNodeProofResponse)? = nil
  ) {
    self.proof = proof
    self.hosted = hosted
    self.responder = answers
    self.routes = routes
  }

  package func find(
    request: Blocktree_V1_FindRequest, context: ServerContext
  ) async throws -> Blocktree_V1_FindResponse {
    let query = try FindQuery(request)
    var answer = try await self.responder.find(query, by: context.caller)
    if let hosted { answer = try await hosted.complete(answer, to: query, by: context.caller) }
    return answer.message(self.responder.knownCredentialDigest)
  }

  package func readCredential(
    request: Blocktree_V1_ReadCredentialRequest, context: ServerContext
  ) async throws -> Blocktree_V1_ReadCredentialResponse {
    let path: TreePath
    do { path = try TreePath(parsing: request.path) } catch { throw DiscoveryError.invalidPath(error) }
    var response: Blocktree_V1_ReadCredentialResponse = try await self.responder.readCredential(
      path, by: context.caller
    ).message
    if case .credential? = response.answer, context.caller.credential?.kind != .process {
      response.credential.formerKeyIds = []
      if response.credential.hasFormerUser_p, (try? await self.responder.requireOperator(context.caller)) == nil {
        response.credential.hasFormerUser_p = false
      }
    }
    return response
  }

  package func getNodeProof(
    request: Blocktree_V1_GetNodeProofRequest, context: ServerContext
  ) async throws -> Blocktree_V1_GetNodeProofResponse {
    guard let proof = self.proof else { throw RPCError(code: .unimplemented, message: "This server is not a node.") }
    return proof()
  }

  package func listRoutes(
    request: Blocktree_V1_ListRoutesRequest, context: ServerContext
  ) async throws -> Blocktree_V1_ListRoutesResponse {
    guard request.count <= DiscoveryLimits.listedRoutesMax else { throw DiscoveryError.invalid(field: "count") }
    try await self.responder.requireOperator(context.caller)
    let count = request.count == 0 ? DiscoveryLimits.listedRoutesMax : Int(request.count)
    let (routes, total) = self.routes.list(countMax: count)
    return .with {
      $0.routes = routes.map(\.message)
      $0.total = UInt64(total)
    }
  }
}

/// The cached routes of a process.
package protocol RouteListProvider: Sendable {
  /// Returns some routes, sorted by scope, and the total number of routes.
  func list(countMax: Int) -> (routes: [ListedRoute], total: Int)
}

/// A route, and how long it stays cached.
package struct ListedRoute: Hashable, Sendable {
  package let known: KnownRoute
  package let remainingLifetime: Duration

  package init(_ known: KnownRoute, rest: Duration) {
    self.known = known
    self.remainingLifetime = rest
  }

  fileprivate var message: Blocktree_V1_KnownRoute {
    .with {
      $0.scope = self.known.scope.description
      $0.service = self.known.service?.name ?? ""
      $0.processes = self.known.route.processes.prefix(DiscoveryLimits.foundProcessesMax).map { $0.found() }
      $0.lifetimeMs = self.remainingLifetime.wireMilliseconds
    }
  }
}
