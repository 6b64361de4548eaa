// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import HTTPTypes
internal import HummingbirdCore
internal import Trees

/// Leads from the error of a full quota to the trash that counts towards the quota.
struct TrashLink: Sendable {
  /// The trash of all of the user's folders.
  static let everywhere: String = "/files/?removed"
  /// Marks a link whose folder may be closed to the user, or may have been renamed since its quota was set.
  static let queryMark: String = "quota"

  let target: String

  /// Nil unless one of the errors is that of a full quota.
  init?(after errors: [any Error]) {
    switch errors.compactMap({ (PathFailure.cause(of: $0) as? BlocktreeError)?.exceededSpaceLimit }).first {
    case nil: return nil
    case .owner?: self.target = Self.everywhere
    case .directory(let path)?:
      self.target = "/files\((WebPath(directory: path) ?? .root).encoded)?removed&\(Self.queryMark)"
    }
  }

  var html: HTML { HTML("a", ["class": "button", "href": self.target], "Open the trash") }

  var paragraph: HTML { HTML("p", ["class": "actions"], self.html) }

  /// Passes the link to the page's script.
  func add(to response: inout Response) {
    if let name = HTTPField.Name("Blocktree-Trash") { response.headers[name] = self.target }
  }
}
