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

  /// The encoded message in two parts, so that its content need not be copied.
  package func serializedParts() throws -> [ArraySlice<UInt8>] {
    let (key, content): (FieldKey, ArraySlice<UInt8>)
    switch self {
    case .info(let info): (key, content) = (.bytes(1), (try info.serializedBytes() as [UInt8])[...])
    case .data(let bytes) where bytes.isEmpty: return []
    case .data(let bytes): (key, content) = (.bytes(2), bytes)
    case .other(let message): return [(try message.serializedBytes() as [UInt8])[...]]
    }
    var writer: FieldWriter = FieldWriter(reserving: 8)
    writer.beginField(key, byteCount: content.count)
    return [writer.bytes[...], content]
  }
}
