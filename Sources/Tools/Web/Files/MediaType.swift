// SPDX-License-Identifier: Apache-2.0

/// The media types of files, by the ends of their names.
package enum MediaType {
  /// Pictures that browsers display. SVG can contain scripts, so an SVG file is displayed only within a page and saved
  /// when it is opened directly.
  private static let pictureTypesByExtension = [
    "png": "image/png", "jpg": "image/jpeg", "jpeg": "image/jpeg", "gif": "image/gif", "webp": "image/webp",
    "avif": "image/avif", "bmp": "image/bmp", "ico": "image/x-icon", "svg": "image/svg+xml",
  ]

  private static let nonPictureTypes = [
    "txt": "text/plain", "md": "text/markdown", "csv": "text/csv", "html": "text/html", "htm": "text/html",
    "css": "text/css", "js": "text/javascript", "json": "application/json", "xml": "application/xml",
    "pdf": "application/pdf", "zip": "application/zip", "tar": "application/x-tar", "gz": "application/gzip",
    "mp3": "audio/mpeg", "ogg": "audio/ogg", "flac": "audio/flac", "wav": "audio/wav", "mp4": "video/mp4",
    "webm": "video/webm", "mkv": "video/x-matroska", "odt": "application/vnd.oasis.opendocument.text",
    "ods": "application/vnd.oasis.opendocument.spreadsheet",
    "docx": "application/vnd.openxmlformats-officedocument.wordprocessingml.document",
    "xlsx": "application/vnd.openxmlformats-officedocument.spreadsheetml.sheet",
  ]

  private static func fileExtension(_ name: String) -> String {
    name.utf8.lastIndex(of: UInt8(ascii: ".")).map { String(name[$0...].dropFirst()).lowercased() } ?? ""
  }

  /// Nil if browsers cannot display the file as a picture.
  package static func pictureType(_ name: String) -> String? { self.pictureTypesByExtension[self.fileExtension(name)] }

  /// Whether the picture may be opened directly.
  package static func isSafeToOpen(_ mediaType: String) -> Bool { mediaType != "image/svg+xml" }

  /// The media type for file managers.
  package static func forFileManagers(_ name: String) -> String {
    self.pictureType(name) ?? self.nonPictureTypes[self.fileExtension(name)] ?? "application/octet-stream"
  }
}
