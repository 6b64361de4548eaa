// SPDX-License-Identifier: Apache-2.0

internal import HTTPTypes
internal import HummingbirdCore
internal import NIOCore

/// A file that pages need: style, script or icon. Assets are part of the program, so they need no installation.
struct Asset: Sendable {
  let name: String
  let type: String
  let text: String

  var urlPath: String { "/assets/\(self.name)" }

  static let all = [style, script, siteIcon] + fileIcons

  static func response(_ request: RequestHead) -> Response {
    guard request.method == "GET" || request.method == "HEAD",
      let asset = Self.all.first(where: { $0.urlPath == request.path })
    else { return .plain(.notFound, "The file does not exist.") }
    var response = Response(
      status: .ok, headers: [.contentType: asset.type, .cacheControl: "no-cache"],
      body: ResponseBody(byteBuffer: ByteBuffer(string: asset.text)))
    response = response.withSecurityHeaders(request)
    return response
  }

  /// The icons for the types of files, which are shown before the files' names.
  private static let fileIcons = [
    fileIcon(
      "directory", "#4c9a70",
      "<path d=\"M1.5 4c0-.8.5-1.3 1.3-1.3h3.4l1.6 1.8h5.4c.8 0 1.3.5 1.3 1.3v6.4c0 .8-.5 1.3-1.3 1.3H2.8c-.8 0-1.3-.5-1.3-1.3z\"/>"
    ),
    fileIcon("file", "#8b9893", Self.sheetShape),
    fileIcon(
      "picture", "#5a8fc4",
      "<path fill-rule=\"evenodd\" d=\"M1.5 2.7h13v10.6h-13zM3 4.2v5.6l2.8-2.6 3 2.8 1.6-1.4 2.6 2.2V4.2zm7.6 1a1.1 1.1 0 110 2.2 1.1 1.1 0 010-2.2z\"/>"
    ),
    fileIcon("link", "#8b9893", "<path d=\"M9 3l5 4.6-5 4.6V9.4c-3 0-5 .9-6.8 3.4C2.7 9 4.9 6.3 9 5.8z\"/>"),
    fileIcon(
      "credential", "#c3933a",
      "<path fill-rule=\"evenodd\" d=\"M10.3 1.7a4 4 0 11-2.4 7.2L6.7 10.1H5.3v1.4H3.9v1.4H1.7v-2.5l4.9-4.9a4 4 0 013.7-3.8zm1 2.3a1.1 1.1 0 100 2.2 1.1 1.1 0 000-2.2z\"/>"
    ),
  ]
  private static let sheetShape = "<path d=\"M3.5 1.5h5.7l3.3 3.3v9.7h-9zM8.6 2.8v2.7h2.7z\" fill-rule=\"evenodd\"/>"

  private static func fileIcon(_ name: String, _ colour: String, _ shape: String) -> Asset {
    let source = "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 16 16\" fill=\"\(colour)\">\(shape)</svg>"
    return Asset(name: "\(name).svg", type: "image/svg+xml", text: source)
  }

  /// The site's icon: a tree.
  static let siteIcon = Asset(
    name: "icon.svg", type: "image/svg+xml",
    text: """
      <svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 16 16"><g fill="none" stroke="#2f7d4f" stroke-width="1.6">\
      <path d="M8 4v4M8 8H3v3M8 8h5v3M8 8v3"/></g><g fill="#2f7d4f"><rect x="5.5" y="1" width="5" height="4" rx="1"/>\
      <rect x="1" y="11" width="4" height="4" rx="1"/><rect x="6" y="11" width="4" height="4" rx="1"/>\
      <rect x="11" y="11" width="4" height="4" rx="1"/></g></svg>
      """)
}
