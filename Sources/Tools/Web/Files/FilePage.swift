// SPDX-License-Identifier: Apache-2.0

internal import Trees
internal import BlocktreeClient
internal import HTTPTypes
internal import HummingbirdCore

/// The page for a file, or for the details of a directory: preview, readers and actions.
struct FilePage: Sendable {
  let site: WebSite
  let path: WebPath
  let info: FileInfo

  private static let previewByteCountMax = 256 << 10

  func response(_ request: RequestHead) async -> Response {
    let preview = self.info.type == .directory ? .none : await self.preview()
    let isReached = await self.site.isEnterableByAll(self.path.parent)
    return self.site.page(
      request, self.path.name ?? "/", Breadcrumbs(self.path).html(),
      JobList(jobs: self.site.jobs.all, returnPath: self.path).html(),
      HTML("p", ["class": "actions"], self.downloadButton, self.trashButton), preview,
      HTML(
        "div", ["class": "cards"], self.detailsSection, self.readersSection(isReached),
        self.site.isReadOnly || self.path.name == nil ? .none : self.renameAndRemoveForms))
  }

  private var downloadButton: HTML {
    let isDirectory = self.info.type == .directory
    let place =
      isDirectory
      ? "/archive?place=" + PercentEncoding.encoded(Array(self.path.encoded.utf8)) : "/raw\(self.path.encoded)?save"
    let title = isDirectory ? "Download as an archive" : "Download"
    return self.info.hasContent || isDirectory ? HTML("a", ["class": "button", "href": place], .text(title)) : .none
  }

  private var trashButton: HTML {
    switch self.info.type {
    case .directory: HTML("a", ["class": "button", "href": "?removed"], "Removed files")
    case .file: HTML("a", ["class": "button", "href": "?versions"], "Former versions")
    default: .none
    }
  }

  // MARK: Preview

  private func preview() async -> HTML {
    guard self.info.type == .file, self.info.size > 0 else { return .none }
    if MediaType.pictureType(self.path.name ?? "") != nil {
      let name = Terminal.escaped(self.path.name ?? "")
      return HTML("p", ["class": "preview"], HTML("img", ["src": "/raw" + self.path.encoded, "alt": name]))
    }
    do {
      let read = try await self.site.client.readBytes(self.path.text, count: Self.previewByteCountMax)
      guard let text = TextPreview.text(read.bytes, isWhole: UInt64(read.bytes.count) == read.info.size) else {
        return .none
      }
      let note = UInt64(read.bytes.count) < read.info.size ? "Only the beginning is shown." : nil
      return .all(
        HTML("pre", ["class": "preview", "tabindex": "0", "dir": "auto"], .text(text)),
        note.map { HTML("p", ["class": "hint"], .text($0)) } ?? .none)
    } catch {
      return self.site.notice(ErrorText.sentence(for: error, about: self.path.text, isNew: false))
    }
  }

  private var detailsSection: HTML {
    var rows: [(String, HTML)] = [
      ("Kind", .text(self.info.type.description)), ("Changed", .time(self.info.modified)),
      ("Owner", .name(self.info.owner)), ("Group", .name(self.info.group)),
      ("Mode", .text(self.info.mode.description)),
    ]
    if self.info.type == .file { rows.insert(("Size", .text(Format.size(self.info.size))), at: 1) }
    let list = rows.map { HTML.all(HTML("dt", [:], .text($0.0)), HTML("dd", [:], $0.1)) }
    return HTML("section", [:], HTML("h2", [:], "Details"), HTML("dl", ["class": "facts"], .all(list)))
  }

  // MARK: Readers

  private func readersSection(_ isEnterableByAll: Bool) -> HTML {
    let readers = ReadAccessSummary(self.info, isReached: isEnterableByAll).readers.map { reader -> HTML in
      switch reader {
      case .everybody: HTML("li", [:], "Everyone who can reach a process")
      case .visitors: HTML("li", [:], "All who can enter the directory")
      case .owner(let path): HTML("li", [:], .name(path), ", the owner")
      case .group(let path): HTML("li", [:], "All in ", .name(path))
      case .principal(let path): HTML("li", [:], .name(path))
      case .nonMembers("/"): HTML("li", [:], "Anonymous callers")
      case .nonMembers(let path): HTML("li", [:], "All outside ", .name(path))
      }
    }
    let keys = self.info.readcaps.map { HTML("li", [:], .name($0), ", with a key of its own") }
    let note =
      "People with the key of a directory above can also read it. All others must be able to enter the directory."
    return HTML(
      "section", ["class": "access"], HTML("h2", [:], "Who may read"), HTML("ul", [:], .all(readers + keys)),
      HTML("p", ["class": "hint"], .text(note)), self.site.isReadOnly ? .none : self.accessForms)
  }

  private var accessForms: HTML {
    // Show both buttons if only some callers can read the file, such as everyone with a credential.
    let open = HTML.form("open", [self.path], .button("Let everyone read"))
    let close = HTML.form("close", [self.path], .button("Stop sharing with everyone"))
    let entries = self.info.access.map { entry in
      let letters = [(4, "r"), (2, "w"), (1, "x")].map { entry.permission & $0.0 != 0 ? $0.1 : "-" }.joined()
      return HTML(
        "li", [:], .text("\(letters) "), .name(entry.path), .text(entry.isGroup ? " and all below " : " "),
        .form(
          "revoke", [self.path], HTML("input", ["type": "hidden", "name": "principal", "value": entry.path]),
          entry.isGroup ? HTML("input", ["type": "hidden", "name": "group", "value": "1"]) : .none, .button("Revoke")))
    }
    let options = [("4", "read"), ("6", "read and write")].map { HTML("option", ["value": $0.0], .text($0.1)) }
    let grant = HTML.form(
      "grant", [self.path],
      HTML(
        "label", [:], "Person, process or group",
        HTML("input", ["name": "principal", "required": "", "placeholder": "/people/bob"])),
      HTML("label", [:], "may", HTML("select", ["name": "permission"], .all(options))),
      HTML("label", [:], HTML("input", ["type": "checkbox", "name": "group"]), "and all below it"),
      HTML("label", [:], HTML("input", ["type": "checkbox", "name": "key"]), "with the key"), .button("Grant"))
    let (isOpen, isClosed) = (self.info.mode == self.info.modeOpenToAll, self.info.mode == self.info.modeClosedToAll)
    return .all(
      isOpen ? .none : open, isClosed ? .none : close,
      entries.isEmpty ? .none : HTML("ul", ["class": "entries"], .all(entries)), grant)
  }

  // MARK: Actions

  private var renameAndRemoveForms: HTML {
    let name = self.path.name ?? ""
    let rename = HTML.form(
      "move", [self.path],
      HTML(
        "label", [:], "Name, or path to move it to",
        HTML("input", ["name": "name", "required": "", "value": name, "maxlength": "4096"])), .button("Rename"))
    return HTML(
      "section", ["class": "changes"], HTML("h2", [:], "Change"), rename,
      .form("remove", [self.path], .button("Remove…", kind: "danger")))
  }
}

/// Decides whether bytes can be shown as text.
package enum TextPreview {
  /// Returns nil if the bytes are not text. Accepts UTF-8 with a few invalid bytes, such as a line in another encoding.
  ///
  /// - Parameter isWhole: whether the bytes are the whole file. Otherwise they may end within a character.
  package static func text(_ bytes: [UInt8], isWhole: Bool) -> String? {
    var bytes = bytes[...]
    // Remove an incomplete character at the end. If a character has several bytes, the first has as many leading ones.
    if !isWhole, let start = bytes.suffix(3).lastIndex(where: { $0 & 0xC0 != 0x80 }),
      bytes.endIndex - start < (~bytes[start]).leadingZeroBitCount
    {
      bytes = bytes[..<start]
    }
    let controls = bytes.count { $0 < 0x20 && ![0x09, 0x0A, 0x0C, 0x0D, 0x1B].contains($0) }
    guard controls == 0 else { return nil }
    let text = String(decoding: bytes, as: UTF8.self)
    let repaired = text.unicodeScalars.count { $0 == "\u{FFFD}" }
    return repaired * 50 <= text.unicodeScalars.count ? text : nil
  }
}
