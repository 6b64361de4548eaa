// SPDX-License-Identifier: Apache-2.0

internal import HummingbirdCore
internal import Trees

/// The size of a folder, for its details.
struct FolderSize: Sendable {
  static let placeholder: HTML = WalkPage.link(to: "?size", "Count the files")

  let site: WebSite
  let path: WebPath

  func response(_ request: RequestHead) -> Response {
    let usage: TreeUsage = TreeUsage(of: RemotePath(text: self.path.text))
    return WalkPage(site: self.site, path: self.path).response(request) { reportGap in
      try await usage.count(self.site.client, reportGap: reportGap)
    } content: { isComplete in
      guard let total = usage.totals.last?.total else { return .none }
      let files: String = "\(Format.grouped(total.files.fileCount)) file\(total.files.fileCount == 1 ? "" : "s")"
      var text: String = "\(isComplete ? "" : "At least ")\(Format.size(total.files.byteCount))B in \(files)"
      if total.trash.fileCount > 0 { text += ", and \(Format.size(total.trash.byteCount))B in the trash" }
      let hidden: HTML = HTML("p", ["class": "hint"], "This leaves out any trash that you may not see.")
      return .all(.text(text), total.hasHiddenTrash && isComplete ? hidden : .none)
    }
  }
}
