// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient

/// Checks which version of a file a client wants to read (RFC 9110, 13.2.2).
package enum ReadCondition {
  /// Whether the request accepts this version. It may require a certain one, for example to continue a download. True
  /// without such a condition.
  package static func ifMatchHolds(_ request: RequestHead, tag: String, modified: Timestamp) -> Bool {
    if let tags = request.headers["if-match"] {
      return tags.split(separator: ",").contains { ["*", tag].contains(String($0.trimmed)) }
    }
    guard let date = request.headers["if-unmodified-since"].flatMap(HTTPDate.time) else { return true }
    return modified.seconds <= date.seconds
  }

  /// Whether the client already has this version. A proxy may have marked the tag as weak.
  package static func clientHasVersion(_ request: RequestHead, tag: String, modified: Timestamp) -> Bool {
    if let tags = request.headers["if-none-match"] {
      return tags.split(separator: ",").contains { ["*", tag, "W/\(tag)"].contains(String($0.trimmed)) }
    }
    guard let date = request.headers["if-modified-since"].flatMap(HTTPDate.time) else { return false }
    // Uploads and restored versions keep their times, so other content can be older than the client's.
    return modified.seconds == date.seconds
  }
}
