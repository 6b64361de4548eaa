// SPDX-License-Identifier: Apache-2.0

internal import CZlib

/// Decompresses messages of callers that send `grpc-encoding: gzip` or `deflate`.
struct MessageInflater {
  /// The values of `grpc-encoding` for which messages can be decompressed.
  static let encodings = ["gzip", "deflate"]

  private static let stepByteCount = 16 << 10

  /// - Parameter byteCountMax: the limit for the result. A message that expands beyond it is refused before it takes
  ///   more memory.
  func inflate(_ message: [UInt8], byteCountMax: Int) -> Result<[UInt8], MessageRefusal> {
    var stream = z_stream()
    guard blocktree_inflate_init(&stream) == Z_OK else { return .failure(.malformed) }
    defer { _ = inflateEnd(&stream) }
    var output: [UInt8] = []
    let code = message.withUnsafeBufferPointer { input -> Int32 in
      // zlib does not write to its input.
      stream.next_in = UnsafeMutablePointer(mutating: input.baseAddress)
      stream.avail_in = UInt32(clamping: input.count)
      var code = Z_OK
      while code == Z_OK, output.count <= byteCountMax {
        let count = output.count
        output.append(contentsOf: repeatElement(0, count: Self.stepByteCount))
        output.withUnsafeMutableBufferPointer { buffer in
          stream.next_out = buffer.baseAddress?.advanced(by: count)
          stream.avail_out = UInt32(Self.stepByteCount)
          code = CZlib.inflate(&stream, Z_NO_FLUSH)
        }
        output.removeLast(Int(stream.avail_out))
      }
      return code
    }
    guard output.count <= byteCountMax else { return .failure(.tooLarge(byteCount: output.count, limit: byteCountMax)) }
    return code == Z_STREAM_END && stream.avail_in == 0 ? .success(output) : .failure(.malformed)
  }
}
