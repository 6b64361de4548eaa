// SPDX-License-Identifier: Apache-2.0

/// The header that names a download (RFC 6266).
package enum ContentDisposition {
  /// Has the exact name for browsers, and an ASCII form for programs such as curl.
  package static func header(_ kind: String, _ name: String) -> String {
    let plain: [UInt8] = name.unicodeScalars.map { (scalar: Unicode.Scalar) -> UInt8 in
      // Clients disagree about escapes, so the form contains none.
      let isSafe: Bool = (0x20..<0x7f).contains(scalar.value) && !"\"\\%;".unicodeScalars.contains(scalar)
      return UInt8(ascii: isSafe ? scalar : "_")
    }
    let exact: String = PercentEncoding.encoded(name.utf8)
    return "\(kind); filename=\"\(String(decoding: plain, as: UTF8.self))\"; filename*=UTF-8''\(exact)"
  }
}
