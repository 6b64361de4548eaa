// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient

/// The markup that shows a picture, a video, a sound or a PDF file.
struct MediaFile: Sendable {
  enum Kind: String, Sendable {
    case picture, video, audio, pdf
  }

  /// Nil if the browser cannot show the file.
  let kind: Kind?
  private let address: String
  /// Names the content in a query. An open page reuses the picture of an address without asking the server.
  private let version: String
  private let hasThumbnail: Bool

  /// - Parameter address: the address of the file's bytes, without a query.
  init(name: String, address: String, info: FileInfo?) {
    self.version = info.map { "&v=" + NamesDigest([$0.contentToken ?? $0.entityTag]).text.prefix(16) } ?? ""
    self.address = address
    self.hasThumbnail = Thumbnails.shared != nil && MediaType.hasThumbnail(name)
    self.kind = self.hasThumbnail ? .picture : MediaType.forBrowsers(name)?.kind
  }

  /// The address for the viewer's script; nil if the browser cannot show the file.
  var viewedAddress: String? {
    self.kind == nil ? nil : self.address + (self.hasThumbnail ? "?preview" : "?open") + self.version
  }

  var thumbnail: HTML {
    guard self.hasThumbnail else { return .none }
    let source: String = self.address + "?thumbnail" + self.version
    return HTML("img", ["class": "thumbnail", "loading": "lazy", "alt": "", "src": source])
  }

  /// Shows the file on its own page.
  var preview: HTML {
    let address: String? = self.viewedAddress
    let content: HTML? =
      switch self.kind {
      case .picture: HTML("img", ["src": address, "alt": "Preview"])
      case .video: HTML("video", ["src": address, "controls": "", "playsinline": "", "preload": "metadata"])
      case .audio: HTML("audio", ["src": address, "controls": "", "preload": "metadata"])
      case .pdf: HTML("a", ["href": address, "class": "button main"], "Open the PDF")
      case nil: nil
      }
    return content.map { HTML("p", ["class": "preview"], $0) } ?? .none
  }
}
