// SPDX-License-Identifier: Apache-2.0

/// The value that a session stores for an applied operation.
///
/// Without a digest, the stored bytes are the result, of at most 64 bytes. With a digest, they are: the size of the
/// result (1 byte), the size of the digest (1), the result, the digest, and zeros up to a length of 65.
package struct StoredResult: Hashable, Sendable {
  package let result: [UInt8]
  /// Identifies the request that was applied; empty if it is unknown.
  package let requestDigest: [UInt8]

  package init(_ result: [UInt8], requestDigest: [UInt8]) {
    self.result = result
    self.requestDigest = requestDigest
  }

  package init(bytes: [UInt8]) {
    guard bytes.count > SectorLimits.operationResultByteCountMax else {
      self.init(bytes, requestDigest: [])
      return
    }
    let (resultCount, digestCount): (Int, Int) = (Int(bytes[0]), Int(bytes[1]))
    self.init(
      Array(bytes.dropFirst(2).prefix(resultCount)),
      requestDigest: Array(bytes.dropFirst(2 + resultCount).prefix(digestCount)))
  }

  package var bytes: [UInt8] {
    if self.requestDigest.isEmpty { return self.result }
    let sizes: [UInt8] = [UInt8(clamping: self.result.count), UInt8(clamping: self.requestDigest.count)]
    let bytes: [UInt8] = sizes + self.result + self.requestDigest
    return bytes + repeatElement(0, count: max(0, SectorLimits.operationResultByteCountMax + 1 - bytes.count))
  }
}
