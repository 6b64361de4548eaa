// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import Foundation
import GRPCCore
import SwiftProtobuf
import Transport
import Trust

/// Attempts to use links for outsiders.
enum WebLinkCalls {
  static func make(_ path: String) -> Attempt {
    { visit in
      let digest = Digest32(sha256: UUID().uuidString.utf8)
      let request = Blocktree_V1_MakeWebLinkRequest.with {
        ($0.path, $0.tokenDigest, $0.lifetimeSeconds) = (path, Data(digest.bytes), 3_600)
      }
      return try await visit.ask(request).changing {
        try await visit.domain.directoryOwner.webLinks(around: path).contains { digest.description.hasPrefix($0.id) }
      }
    }
  }

  /// An answer without the link counts as a refusal.
  static let list: Attempt = { visit in
    let link: WebLink = try await visit.domain.directoryOwner.makeWebLink(to: "/shop/diary", lifetime: 3_600).link
    let outcome: Outcome = try await visit.ask(Blocktree_V1_ListWebLinksRequest.with { $0.path = link.path })
    guard case .given(let bytes) = outcome.answer, bytes.isEmpty else { return outcome }
    return Outcome(
      answer: .refused(StatusDetails(code: .permissionDenied, message: "", reason: "PERMISSION_DENIED", metadata: [:])))
  }

  static let withdraw: Attempt = { visit in
    let maker: Client = visit.domain.directoryOwner
    let link: WebLink = try await maker.makeWebLink(to: "/shop/list", lifetime: 3_600).link
    return try await visit.ask(Blocktree_V1_WithdrawWebLinkRequest.with { $0.id = link.id })
      .changing { try await !maker.webLinks(around: link.path).contains { $0.id == link.id } }
  }

  static let open: Attempt = { visit in
    let token: WebLinkToken = try await visit.domain.directoryOwner.makeWebLink(to: "/safe", lifetime: 3_600).token
    return try await visit.ask(
      Blocktree_V1_OpenWebLinkRequest.with {
        ($0.tokenDigest, $0.innerPath) = (Data(Digest32(sha256: token.text.utf8).bytes), "/letter")
      })
  }
}
