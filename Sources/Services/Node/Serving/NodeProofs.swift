// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import BlocktreeSchema
internal import FoundationEssentials
internal import GRPCCore
internal import GRPCProtobuf
internal import Inodes
internal import Sectors
internal import Trust

/// Answers `GetNodeProof` from this node's memory, so also without a quorum.
struct NodeProofs: Sendable {
  let identity: NodeDirectory.Identity
  /// Nil in a gateway, and in a node that does not serve.
  let cluster: SectorCluster?
  /// The news from other clusters; nil to pass none on.
  let trust: KnownTrust?

  static let method: MethodDescriptor = Blocktree_V1_DiscoveryService.Method.GetNodeProof.descriptor
  /// Users copy join packages by hand. The first proof brings the remaining statements.
  static let joinPackageByteCountMax: Int = 32 << 10

  var proof: Blocktree_V1_GetNodeProofResponse {
    var response: Blocktree_V1_GetNodeProofResponse = Blocktree_V1_GetNodeProofResponse()
    response.credential = Data(self.credential.bytes)
    response.generation = self.cluster?.generation.rawValue ?? 0
    response.news = self.news(byteCountMax: NodeTrust.statementByteCountMax)
    return response
  }

  /// The node's own file, with the tree's claims if those are newer. It keeps the certificates that TLS shows.
  private var credential: CredentialFile {
    let own: CredentialFile = self.identity.file.signed
    guard let cluster = self.cluster,
      let stored = cluster.credentials.entry(self.identity.credential.path)?.credential,
      stored.claims.keyID == own.claims.keyID, stored.claims.serial > own.claims.serial
    else { return own }
    return (try? stored.replacing(chain: own.chain, verifier: cluster.verifier)) ?? own
  }

  /// The warrants and statements of this node's cluster and of those above. Resets come first, then the revocations of
  /// the highest authorities.
  func news(byteCountMax: Int) -> Blocktree_V1_TrustNews {
    var warrants: [RecoveryWarrant] = [self.cluster?.incarnation.warrant].compactMap { $0 }
    var statements: [TrustStatement] = self.cluster?.statements.published ?? []
    if let known = self.trust?.current {
      // A member must show its own incarnation, whatever it has heard. And a site's test restore must not spread.
      var omitted: Set<UInt64> = [self.cluster?.generation.rawValue ?? 0]
      for (generation, warrant) in known.warrants.sorted(by: { $0.key < $1.key }) where !omitted.contains(generation) {
        if warrant.process.parent?.isAncestor(of: self.identity.credential.path) == true {
          warrants.append(warrant)
        } else {
          omitted.insert(generation)
        }
      }
      statements += known.statements.filter { !omitted.contains($0.incarnation.generation) }
    }
    func rank(_ statement: TrustStatement) -> Int { statement.reset == nil ? statement.signer.path.depth : -1 }
    var news: NodeTrust.News = NodeTrust.News(warrants: warrants.map(\.bytes))
    var byteCount: Int = 0
    for statement in statements.sorted(by: { rank($0) < rank($1) }).prefix(NodeTrust.statementCountMax) {
      byteCount += statement.bytes.count
      guard byteCount <= byteCountMax else { break }
      news.statements.append(statement.bytes)
    }
    return Blocktree_V1_TrustNews(news)
  }
}

// A node that does not serve still proves who it is, so that clients get its reason for refusing their calls.
extension NodeProofs: RegistrableRPCService {
  func registerMethods<Transport: ServerTransport>(with router: inout RPCRouter<Transport>) {
    router.registerHandler(
      forMethod: Self.method, deserializer: ProtobufDeserializer<Blocktree_V1_GetNodeProofRequest>(),
      serializer: ProtobufSerializer<Blocktree_V1_GetNodeProofResponse>()
    ) { request, _ in
      _ = try await ServerRequest(stream: request)
      return StreamingServerResponse(single: ServerResponse(message: self.proof))
    }
  }
}
