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
    async let actions: HTML = self.renameAndRemoveForms()
    let preview = self.info.type == .directory ? .none : await self.preview()
    var report: AccessReport?
    let access: HTML
    do {
      let found: AccessReport = try await self.site.client.access(to: self.path.text)
      (report, access) = (
        found, await AccessSection(site: self.site, path: self.path, report: found, request: request).html()
      )
    } catch {
      access = self.site.notice(self.site.audience.sentence(for: error, about: self.path.text, isNew: false))
    }
    return self.site.page(
      request, self.path.name ?? "/", Breadcrumbs(self.path).html(),
      JobList(jobs: self.site.jobs.all, returnPath: self.path).html(),
      HTML(
        "p", ["class": "actions"], self.downloadButton, await SharePage.button(for: report, self.site),
        self.site.login == nil ? .none : LinksPage.button(for: self.path), self.trashButton), preview,
      HTML("div", ["class": "cards"], self.detailsSection(isShared: report?.isShared == true), access, await actions))
  }

  private var downloadButton: HTML {
    let isDirectory = self.info.type == .directory
    let place =
      isDirectory
      ? "/download?place=" + PercentEncoding.encoded(Array(self.path.encoded.utf8)) : "/raw\(self.path.encoded)?save"
    let title = isDirectory ? "Download as ZIP" : "Download"
    return self.info.hasContent || isDirectory ? HTML("a", ["class": "button", "href": place], .text(title)) : .none
  }

  private var trashButton: HTML {
    switch self.info.type {
    case .directory: HTML("a", ["class": "button", "href": "?removed"], "Trash")
    case .file: HTML("a", ["class": "button", "href": "?versions"], "Previous versions")
    default: .none
    }
  }

  // MARK: Preview

  private func preview() async -> HTML {
    guard self.info.type == .file, self.info.size > 0 else { return .none }
    let media: MediaFile = MediaFile(name: self.path.name ?? "", address: "/raw" + self.path.encoded, info: self.info)
    if media.kind != nil { return media.preview }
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
      return self.site.notice(self.site.audience.sentence(for: error, about: self.path.text, isNew: false))
    }
  }

  /// Leaves out the group and the mode in a share, which ignores them.
  private func detailsSection(isShared: Bool) -> HTML {
    var rows: [(String, HTML)] = [
      ("Type", .text(self.info.type.description)), ("Modified", .time(self.info.modified)),
      ("Owner", .name(self.info.owner)),
    ]
    if !isShared { rows += [("Group", .name(self.info.group)), ("Mode", .text(self.info.mode.description))] }
    if self.info.type == .file { rows.insert(("Size", .text(Format.size(self.info.size) + "B")), at: 1) }
    if self.info.type == .directory { rows.insert(("Size", FolderSize.placeholder), at: 1) }
    let list = rows.map { HTML.all(HTML("dt", [:], .text($0.0)), HTML("dd", [:], $0.1)) }
    return HTML("section", [:], HTML("h2", [:], "Details"), HTML("dl", ["class": "facts"], .all(list)))
  }

  // MARK: Actions

  private func mayMove() async -> Bool {
    guard !self.site.isReadOnly, let parent = self.path.parent else { return false }
    return (try? await self.site.client.access(to: parent.text).callerMayWrite) ?? false
  }

  private func renameAndRemoveForms() async -> HTML {
    guard await self.mayMove() else { return .none }
    let warning: HTML = await MovedLinksWarning(client: self.site.client, paths: [self.path]).html()
    let name = self.path.name ?? ""
    let rename = HTML.form(
      "move", [self.path],
      HTML(
        "label", [:], "Name, or path to move it to",
        HTML("input", ["name": "name", "required": "", "value": name, "maxlength": "4096"])), .button("Rename"))
    return HTML(
      "section", ["class": "changes"], HTML("h2", [:], "Actions"), warning, rename,
      .form("move-to", [self.path], .button("Move…")), .form("copy-to", [self.path], .button("Copy…")),
      .form("remove", [self.path], .button("Delete…", kind: "danger")))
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
