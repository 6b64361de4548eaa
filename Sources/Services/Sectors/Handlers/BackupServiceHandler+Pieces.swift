// SPDX-License-Identifier: Apache-2.0

package import BlocktreeSchema
internal import Foundation
package import GRPCCore
internal import Inodes
internal import SwiftProtobuf
internal import Trust

extension BackupServiceHandler {
  /// Limit for the client's answer to an offer. It is long, because a client that forwards pieces to a distant machine
  /// answers only when the previous ones are there.
  private static let answerTimeout = Duration.seconds(600)

  package func backupPieces(
    request: RPCAsyncSequence<Blocktree_V1_BackupPiecesRequest, any Error>,
    response: RPCWriter<Blocktree_V1_BackupPiecesResponse>, context: ServerContext
  ) async throws {
    try await self.sendWhilePermittedAndActive(context, idleTime: Self.answerTimeout) { watch, mayBeStale in
      var exchange = BackupPieceSender(
        requests: request.makeAsyncIterator(), response: watch.watching(response), watch: watch, handler: self)
      guard let first = try await exchange.nextRequest(), first.wanted.isEmpty else {
        throw SectorError.invalid(field: "wanted")
      }
      exchange.offersEarly = first.acceptsEarlyOffers
      do {
        guard first.comparesRanges else { return try await self.sendPieces(by: &exchange, mayBeStale: mayBeStale) }
        try await self.withSnapshot(mayBeStale: mayBeStale) { snapshot, header in
          try await BackupRangeSender(
            handler: self, snapshot: snapshot, acceptsOutlineDigest: first.acceptsOutlineDigest
          )
          .send(header, by: &exchange)
        }
      } catch is BackupPieceSender.ClientFinished {}
    }
  }

  private func sendPieces(by exchange: inout BackupPieceSender, mayBeStale: Bool) async throws {
    var cutter = BackupCutter()
    let response = exchange.response
    let trailer = try await self.forEachPage(mayBeStale: mayBeStale) { header in
      try await response.write(.with { $0.header = header })
    } _: { page in
      for item in page.items {
        for piece in cutter.add(item) { try await exchange.addToOffer(piece) }
      }
    }
    if let piece = cutter.finish() { try await exchange.addToOffer(piece) }
    try await exchange.flush()
    try await response.write(.with { $0.trailer = trailer })
  }
}

/// Offers pieces to a client and sends those that it wants. Buffers the pieces of up to two offers.
struct BackupPieceSender {
  /// The client has ended its side of the stream, because it wants no more pieces.
  struct ClientFinished: Error {}

  /// An offer is sent as soon as its pieces have this total size.
  private static let offerByteCountThreshold = 4 << 20
  /// The maximum number of pieces in one offer.
  private static let offerPieceCountMax = 256

  var requests: RPCAsyncSequence<Blocktree_V1_BackupPiecesRequest, any Error>.AsyncIterator
  let response: RPCWriter<Blocktree_V1_BackupPiecesResponse>
  let watch: StalledClientDetector
  let handler: BackupServiceHandler
  /// Whether an offer may be sent before the previous one is answered.
  var offersEarly: Bool = false
  /// The pieces of the unanswered offer.
  private var offeredPieces: [[UInt8]] = []
  private var bufferedPieces: [(bytes: [UInt8], lacksData: Bool)] = []
  private var bufferedByteCount = 0

  init(
    requests: RPCAsyncSequence<Blocktree_V1_BackupPiecesRequest, any Error>.AsyncIterator,
    response: RPCWriter<Blocktree_V1_BackupPiecesResponse>, watch: StalledClientDetector, handler: BackupServiceHandler
  ) {
    self.requests = requests
    self.response = response
    self.watch = watch
    self.handler = handler
  }

  mutating func nextRequest() async throws -> Blocktree_V1_BackupPiecesRequest? {
    try await self.watch.waiting { try await self.requests.next(isolation: #isolation) }
  }

  /// Sends ranges, and returns the client's answer. No offer may be unanswered.
  mutating func askWhichAreWanted(_ question: Blocktree_V1_BackupPiecesResponse, count: Int) async throws -> [Bool] {
    try await self.response.write(question)
    return try await self.nextAnswer(count: count)
  }

  private mutating func nextAnswer(count: Int) async throws -> [Bool] {
    guard let answer = try await self.nextRequest() else { throw ClientFinished() }
    guard answer.wanted.count == count else { throw SectorError.invalid(field: "wanted") }
    return answer.wanted
  }

  mutating func addToOffer(_ piece: [UInt8], lacksData: Bool = false) async throws {
    self.bufferedPieces.append((piece, lacksData))
    self.bufferedByteCount += piece.count
    if self.bufferedByteCount >= Self.offerByteCountThreshold || self.bufferedPieces.count >= Self.offerPieceCountMax {
      try await self.offerBufferedPieces()
      if !self.offersEarly { try await self.sendWantedPieces() }
    }
  }

  /// Offers the buffered pieces, and sends those that the client wants.
  mutating func flush() async throws {
    try await self.offerBufferedPieces()
    try await self.sendWantedPieces()
  }

  /// Sends an offer, and then completes the previous one.
  private mutating func offerBufferedPieces() async throws {
    if self.bufferedPieces.isEmpty { return }
    let digests = try await self.handler.digests(of: self.bufferedPieces.map(\.bytes))
    let offer = zip(self.bufferedPieces, digests).map { piece, digest in
      Blocktree_V1_BackupPiece.with {
        $0.sha256 = Data(digest.bytes)
        $0.byteCount = UInt32(clamping: piece.bytes.count)
        $0.lacksData = piece.lacksData
      }
    }
    try await self.response.write(.with { $0.offer = offer })
    try await self.sendWantedPieces()
    self.offeredPieces = self.bufferedPieces.map(\.bytes)
    (self.bufferedPieces, self.bufferedByteCount) = ([], 0)
  }

  private mutating func sendWantedPieces() async throws {
    let pieces: [[UInt8]] = exchange(&self.offeredPieces, with: [])
    if pieces.isEmpty { return }
    for (piece, isWanted) in zip(pieces, try await self.nextAnswer(count: pieces.count)) where isWanted {
      var rest = piece[...]
      while !rest.isEmpty {
        let part = rest.prefix(SnapshotLimits.requestByteCount)
        rest = rest.dropFirst(part.count)
        try await self.response.write(.with { $0.data = Data(part) })
      }
    }
  }
}
