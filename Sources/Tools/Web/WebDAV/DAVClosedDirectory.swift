// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import HTTPTypes
internal import HummingbirdCore

/// Stands in for a directory that the person may not list, so that a file manager reaches the person's folders below
/// it. It reveals only the names in the paths of these folders.
struct DAVClosedDirectory: Sendable {
  let path: WebPath
  let folders: PersonalFolders

  /// The answer to PROPFIND.
  func response(_ request: DAVProperties.PropertyRequest, includesEntries: Bool) throws -> Response {
    // A program that synchronizes would treat a missing folder as removed.
    guard !includesEntries || self.folders.unreachable.isEmpty else { throw DAVSite.Refusal(.serviceUnavailable) }
    let depth: Int = self.path.names.count
    var seen: Set<WebPath> = []
    var elements: [String] = []
    for folder in self.folders.own + self.folders.shared {
      for count in depth...(includesEntries ? depth + 1 : depth) {
        let place = WebPath(names: Array(folder.path.names.prefix(count)), meansDirectory: true)
        // The attributes of a closed directory are unknown, so it shows those of a folder below.
        if seen.insert(place).inserted { elements.append(Self.element(place, folder.info, request)) }
      }
    }
    return .multiStatus(elements)
  }

  private static func element(_ path: WebPath, _ info: FileInfo, _ request: DAVProperties.PropertyRequest) -> String {
    var (found, missing): (String, String) = ("", "")
    for name in request.requestedNames(of: info, stored: []) {
      // The folder's tag would not change when the entries do.
      if name != .dav("getetag"), let value = DAVProperties.value(name, of: path, info, []) {
        found += DAVProperties.element(name, request == .names ? "" : value)
      } else {
        missing += DAVProperties.element(name, "")
      }
    }
    return DAVSite.responseElement(path, found: found, missing: missing)
  }
}
