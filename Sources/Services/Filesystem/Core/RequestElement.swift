// SPDX-License-Identifier: Apache-2.0

internal import GRPCProtobuf
internal import Sectors

/// The element of a snapshot's or a transaction's request that a refusal is about, with its index.
package enum RequestElement: Hashable, Sendable {
  /// Nil for a file that the request does not name.
  case path(Int?)
  case check(Int)
  case step(Int)

  /// Names the element in a status, also in its text, which is all that stock clients show.
  func naming(in status: GoogleRPCStatus) -> GoogleRPCStatus {
    let (key, index): (String, Int?) =
      switch self {
      case .path(let index): ("path", index)
      case .check(let index): ("check", index)
      case .step(let index): ("step", index)
      }
    guard let index else { return status }
    var named: GoogleRPCStatus = status
    named.message += " See \(key) \(index)."
    named.details = status.details.map { detail in
      guard var info = detail.errorInfo else { return detail }
      info.metadata[key] = "\(index)"
      return .errorInfo(info)
    }
    return named
  }
}

extension FilesystemError {
  /// Whether this is a final refusal that one name or condition can cause. The layers above act on no such error.
  var concernsOnePath: Bool {
    switch self {
    case .alreadyExists, .fileChanged, .notEmpty, .crossGeneration, .moreReaders, .shareRefused, .sector(.fenced): true
    case .invalid, .invalidPath, .tooLarge, .notRelative, .stepsOverlap, .movesBetweenRules, .refused: true
    default: self.dependsOnPath
    }
  }

  /// Names the element that a final refusal is about. Other errors stay as they are.
  func about(_ element: RequestElement) -> FilesystemError {
    if case .refused = self { return self }
    return self.concernsOnePath ? .refused(element, self) : self
  }
}
