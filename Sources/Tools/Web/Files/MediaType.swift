// SPDX-License-Identifier: Apache-2.0

private import Support

/// The media types of files, by the ends of their names.
package enum MediaType {
  /// Pictures that browsers display. SVG can contain scripts, so an SVG file is displayed only within a page and saved
  /// when it is opened directly.
  private static let pictureTypesByExtension = [
    "png": "image/png", "jpg": "image/jpeg", "jpeg": "image/jpeg", "gif": "image/gif", "webp": "image/webp",
    "avif": "image/avif", "bmp": "image/bmp", "ico": "image/x-icon", "svg": "image/svg+xml",
  ]

  private static let videoTypes: [String: String] = [
    "mp4": "video/mp4", "m4v": "video/mp4", "mov": "video/quicktime", "webm": "video/webm", "mkv": "video/x-matroska",
    "ogv": "video/ogg", "3gp": "video/3gpp",
  ]

  private static let audioTypes: [String: String] = [
    "mp3": "audio/mpeg", "m4a": "audio/mp4", "m4b": "audio/mp4", "aac": "audio/aac", "ogg": "audio/ogg",
    "oga": "audio/ogg", "opus": "audio/ogg", "flac": "audio/flac", "wav": "audio/wav",
  ]

  private static let thumbnailExtensions: Set<String> = ["jpg", "jpeg", "png", "webp", "heic", "heif"]

  private static let otherTypes: [String: String] = [
    "txt": "text/plain", "md": "text/markdown", "csv": "text/csv", "html": "text/html", "htm": "text/html",
    "css": "text/css", "js": "text/javascript", "json": "application/json", "xml": "application/xml",
    "zip": "application/zip", "tar": "application/x-tar", "gz": "application/gzip",
    "heic": "image/heic", "heif": "image/heif", "odt": "application/vnd.oasis.opendocument.text",
    "ods": "application/vnd.oasis.opendocument.spreadsheet",
    "docx": "application/vnd.openxmlformats-officedocument.wordprocessingml.document",
    "xlsx": "application/vnd.openxmlformats-officedocument.spreadsheetml.sheet",
  ]

  private static func fileExtension(_ name: String) -> String {
    // Finder stores the attributes of `a.jpg` in `._a.jpg`.
    if KnownNames.name(name, is: .finderData) { return "" }
    return name.utf8.lastIndex(of: UInt8(ascii: ".")).map { String(name[$0...].dropFirst()).lowercased() } ?? ""
  }

  /// Nil if browsers cannot display the file as a picture.
  package static func pictureType(_ name: String) -> String? { self.pictureTypesByExtension[self.fileExtension(name)] }

  static func hasThumbnail(_ name: String) -> Bool { self.thumbnailExtensions.contains(self.fileExtension(name)) }

  /// Nil if browsers must save the file.
  static func forBrowsers(_ name: String) -> (kind: MediaFile.Kind, type: String)? {
    let ending: String = self.fileExtension(name)
    if let type = self.pictureType(name) { return (.picture, type) }
    if let type = self.videoTypes[ending] { return (.video, type) }
    if let type = self.audioTypes[ending] { return (.audio, type) }
    return ending == "pdf" ? (.pdf, "application/pdf") : nil
  }

  /// Whether the file may be opened directly.
  package static func isSafeToOpen(_ mediaType: String) -> Bool { mediaType != "image/svg+xml" }

  /// The media type for file managers.
  package static func forFileManagers(_ name: String) -> String {
    self.forBrowsers(name)?.type ?? self.otherTypes[self.fileExtension(name)] ?? "application/octet-stream"
  }
}
