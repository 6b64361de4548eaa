// SPDX-License-Identifier: Apache-2.0

package import BlocktreeSchema
internal import FoundationEssentials
internal import GRPCCore
package import Inodes
internal import SwiftProtobuf
internal import Transport

/// Receives the ranges and pieces of one backup, in order, one call at a time.
package protocol BackupPieceReceiver: Sendable {
  func begin(_ header: Blocktree_V1_BackupHeader) async throws
  /// - Returns: for each range, whether the node must offer its piece.
  func registerAndReportMissing(ranges: [Blocktree_V1_BackupRange]) async throws -> [Bool]
  /// - Returns: for each piece, whether its bytes are needed.
  func registerAndReportMissing(_ offer: [(piece: BackupPiece, lacksData: Bool)]) async throws -> [Bool]
  /// Gets pieces that were needed.
  func write(_ pieces: [(BackupPiece, [UInt8])]) async throws
  func finish(_ header: Blocktree_V1_BackupHeader, _ trailer: Blocktree_V1_BackupTrailer) async throws -> StoredBackup
}

extension ClusterClient {
  /// Copies all data of the cluster to a sink, except pieces that the sink already has.
  package func backup(to sink: some BackupPieceReceiver) async throws -> StoredBackup {
    let hasBegun = Flag()
    return try await self.cluster.call(timeout: nil, isReplayable: { !hasBegun.isSet }) { connection, options in
      // This stream holds at most two answers, because the process waits for them before it offers more pieces.
      let (answers, answer) = AsyncStream.makeStream(of: [Bool].self)
      return try await connection.backups.backupPieces(options: options) { requests in
        try await requests.write(
          .with { ($0.comparesRanges, $0.acceptsEarlyOffers, $0.acceptsOutlineDigest) = (true, true, true) })
        for await wanted in answers { try await requests.write(.with { $0.wanted = wanted }) }
      } onResponse: { response in
        defer { answer.finish() }
        var messages = response.messages.makeAsyncIterator()
        guard let header = try await messages.next(isolation: #isolation)?.header else {
          throw BlocktreeError.malformedAnswer("header")
        }
        hasBegun.set()
        try await sink.begin(header)
        var arriving = PieceAssembler()
        while let message = try await messages.next(isolation: #isolation) {
          if message.hasTrailer {
            guard arriving.isEmpty else { break }
            do { return try await sink.finish(header, message.trailer) } catch let fault as BackupFault {
              throw BlocktreeError.malformedAnswer(fault.rawValue)
            }
          }
          if !message.ranges.isEmpty {
            guard arriving.isEmpty else { break }
            answer.yield(try await sink.registerAndReportMissing(ranges: message.ranges))
          } else if !message.offer.isEmpty {
            let offer = try arriving.parseOffer(message.offer)
            let wanted = try await sink.registerAndReportMissing(zip(offer, message.offer).map { ($0, $1.lacksData) })
            arriving.want(zip(offer, wanted).filter { $0.1 }.map(\.0))
            answer.yield(wanted)
          } else if let whole = try arriving.receiveUntilAllComplete(message.data) {
            try await sink.write(whole)
          }
        }
        throw BlocktreeError.malformedAnswer(BackupFault.truncated.rawValue)
      }
    }
  }
}

/// Reassembles the requested pieces of the last two offers.
private struct PieceAssembler {
  private static let piecesPerOfferMax = 256

  private var wanted: ArraySlice<BackupPiece> = []
  /// The requested pieces of an offer that came before all of `wanted`.
  private var wantedNext: ArraySlice<BackupPiece> = []
  private var partialPiece: [UInt8] = []
  private var completePieces: [(BackupPiece, [UInt8])] = []

  var isEmpty: Bool { self.wanted.isEmpty }

  func parseOffer(_ offer: [Blocktree_V1_BackupPiece]) throws -> [BackupPiece] {
    guard self.wantedNext.isEmpty, offer.count <= Self.piecesPerOfferMax else {
      throw BlocktreeError.malformedAnswer("offer")
    }
    return try offer.map { piece in
      guard let piece = BackupPiece(piece) else { throw BlocktreeError.malformedAnswer("offer") }
      return piece
    }
  }

  mutating func want(_ pieces: [BackupPiece]) {
    if self.isEmpty { self.wanted = pieces[...] } else { self.wantedNext = pieces[...] }
  }

  /// Returns the requested pieces of an offer once they are complete.
  mutating func receiveUntilAllComplete(_ data: Data) throws -> [(BackupPiece, [UInt8])]? {
    guard let piece = self.wanted.first, !data.isEmpty, self.partialPiece.count + data.count <= piece.byteCount else {
      throw BlocktreeError.malformedAnswer("data")
    }
    self.partialPiece.reserveCapacity(piece.byteCount)
    self.partialPiece.append(contentsOf: data)
    if self.partialPiece.count < piece.byteCount { return nil }
    guard piece.matches(self.partialPiece) else { throw BlocktreeError.malformedAnswer("data") }
    self.completePieces.append((piece, self.partialPiece))
    (self.partialPiece, self.wanted) = ([], self.wanted.dropFirst())
    guard self.isEmpty else { return nil }
    swap(&self.wanted, &self.wantedNext)
    defer { self.completePieces = [] }
    return self.completePieces
  }
}
