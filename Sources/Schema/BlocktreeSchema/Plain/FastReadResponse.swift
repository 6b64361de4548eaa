// SPDX-License-Identifier: Apache-2.0

internal import Foundation
internal import SwiftProtobuf

/// A `ReadResponse`; see ``FastPayload``.
package enum FastReadResponse: Sendable {
  case info(Blocktree_V1_FileInfo)
  case data(ArraySlice<UInt8>)
  /// A rare response, which SwiftProtobuf handles.
  case other(Blocktree_V1_ReadResponse)

  package var message: Blocktree_V1_ReadResponse {
    .with {
      switch self {
      case .info(let info): $0.info = info
      case .data(let bytes): $0.data = Data(bytes)
      case .other(let message): $0 = message
      }
    }
  }

  package func serializedBytes() throws -> [UInt8] {
    var writer: FieldWriter
    switch self {
    case .info(let info):
      let fields: [UInt8] = try info.serializedBytes()
      writer = FieldWriter(reserving: FieldSize.of(byteCount: fields.count))
      writer.beginField(.bytes(1), byteCount: fields.count)
      writer.append(fields)
    case .data(let bytes):
      writer = FieldWriter(reserving: FieldSize.of(byteCount: bytes.count))
      writer.write(.bytes(2), bytes)
    case .other(let message): return try message.serializedBytes()
    }
    return writer.bytes
  }
}
