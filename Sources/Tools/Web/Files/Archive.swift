// SPDX-License-Identifier: Apache-2.0

internal import Trees
internal import BlocktreeClient
internal import HTTPTypes
internal import HummingbirdCore

/// A tar archive of a directory tree, created while it is being sent.
///
/// Files that cannot be read are left out, and are listed in a text file at the end of the archive. Unpacked files are
/// at most as accessible as the originals; see ``FileInfo/archivedMode``.
///
/// After damage or an outage, the archive and its transfer break off at the end of that text, so that both the program
/// that downloads and the one that unpacks fail.
struct Archive: Sendable {
  static let omissionsFileName = "NOT IN THIS ARCHIVE.txt"

  let client: Client
  let paths: [WebPath]
  /// For the visitor of a link: finds a file within the link. Such an archive has no symbolic links and credentials,
  /// and names no path of the domain.
  var findInLink: (@Sendable (WebPath) async throws -> PathAndFileID)?

  private struct Omissions {
    var lines: [String] = []
    /// Whether a file is missing that the caller could normally get.
    var hasFailure: Bool = false
  }

  func download(named name: String, _ slot: TransferLimiter.Slot) -> Response {
    var response = Response(status: .ok, headers: [.contentType: "application/x-tar"], body: self.response(slot))
    response.headers[.contentDisposition] = FilesSite.contentDisposition("attachment", name + ".tar")
    return response
  }

  private func response(_ slot: TransferLimiter.Slot) -> ResponseBody {
    ResponseBody { [self] writer in
      defer { withExtendedLifetime(slot) {} }
      let responseWriter = ResponseWriter(writer)
      var omissions: Omissions = Omissions()
      // Make names unique. Otherwise, unpacking would overwrite an entry, or write through a link of the same name.
      var names: Set<[UInt8]> = []
      func uniqueName(_ name: [UInt8]) -> [UInt8] {
        var (uniqueName, number) = (name, 1)
        while !names.insert(uniqueName).inserted {
          number += 1
          uniqueName = name + Array(" (\(number))".utf8)
        }
        return uniqueName
      }
      for path in self.paths {
        try await self.add(
          path, nil, as: uniqueName(LocalNameEncoding.bytes(path.name ?? "domain")), to: responseWriter, &omissions)
      }
      if !omissions.lines.isEmpty {
        try await Self.write(omissions, as: uniqueName(Array(Self.omissionsFileName.utf8)), to: responseWriter)
      }
      try await responseWriter.write(TarEntry.end)
      try await responseWriter.flush()
      try await writer.finish(nil)
    }
  }

  private static func write(_ omissions: Omissions, as name: [UInt8], to writer: ResponseWriter) async throws {
    let text: [UInt8] = Array((omissions.lines.joined(separator: "\n") + "\n").utf8)
    let padding: [UInt8] = TarEntry.padding(after: UInt64(text.count))
    var entry: TarEntry = TarEntry(
      name: name, content: .file(byteCount: UInt64(text.count)), mode: 0o600, modified: .now)
    guard omissions.hasFailure else { return try await writer.write(entry.header + text + padding) }
    // tar accepts an archive that ends between two entries. So announce a byte that never comes.
    entry.content = .file(byteCount: UInt64(text.count + padding.count + 1))
    try await writer.write(entry.header + text + padding.map { _ in UInt8(ascii: "\n") })
    try await writer.flush()
    throw IncompleteTransfer()
  }

  /// - Parameter known: the file's details from the listing of its directory.
  private func add(
    _ path: WebPath, _ known: FileInfo?, as name: [UInt8], to responseWriter: ResponseWriter,
    _ omissions: inout Omissions
  ) async throws {
    let shownPath: String = self.findInLink == nil ? path.text : String(decoding: name, as: UTF8.self)
    do {
      let linked: PathAndFileID? = try await self.findInLink?(path)
      let info: FileInfo =
        if let linked {
          try await self.client.at(linked).stat(path.text, followsLink: false)
        } else if let known { known } else { try await self.client.stat(path.text, followsLink: false) }
      func entry(_ content: TarEntry.Content) -> TarEntry {
        TarEntry(name: name, content: content, mode: info.archivedMode, modified: info.modified)
      }
      switch info.type {
      case .directory:
        // List the directory first, so that nothing is written if the caller may not read it.
        var entries: [DirectoryEntry] = []
        if let linked {
          for try await entry in self.client.at(linked).list(path.text, includesInfo: true) where entry.isOpenedByLinks
          {
            entries.append(entry)
          }
        } else {
          for try await entry in self.client.list(path.text, includesInfo: true) { entries.append(entry) }
        }
        try await responseWriter.write(entry(.directory).header)
        entries.sort { $0.name.utf8.lexicographicallyPrecedes($1.name.utf8) }
        for start in stride(from: 0, to: entries.count, by: Self.parallelReadCountMax) {
          let part = entries[start..<min(start + Self.parallelReadCountMax, entries.count)]
          let small = await self.readSmallFiles(part, in: path)
          for (index, entry) in zip(part.indices, part) {
            let below = name + [UInt8(ascii: "/")] + LocalNameEncoding.bytes(entry.name)
            if let file = small[index] {
              try await responseWriter.write(
                Self.entry(below, file.info).header + file.bytes + TarEntry.padding(after: file.info.size))
            } else {
              try await self.add(path.appending(entry.name), entry.info, as: below, to: responseWriter, &omissions)
            }
          }
        }
        if info.isStale { throw BlocktreeError.staleListing }
      case .symbolicLink:
        let target = try await self.client.readSymbolicLink(path.text)
        try await responseWriter.write(entry(.symbolicLink(target: LocalNameEncoding.bytes(target))).header)
      case .file where info.unix?.kind ?? .ordinary != .ordinary:
        omissions.lines.append("\(shownPath): it is a device, a pipe or a socket")
      case .file, .credential: try await self.addFile(path, name, id: linked?.knownFile?.file, to: responseWriter)
      default: omissions.lines.append("\(path.text): it is a \(info.type)")
      }
    } catch let error as BlocktreeError {
      if LookupFailure(error) == .unknown { omissions.hasFailure = true }
      omissions.lines.append(
        self.findInLink == nil
          ? ErrorText.sentence(for: error, about: path.text, isNew: false)
          : "\(shownPath): it cannot be read through this link")
    }
  }

  /// Small files are read in parallel, because reading thousands one after the other takes too long.
  private static let parallelReadCountMax = 16
  private static let smallFileByteCountMax = 256 << 10

  private static func entry(_ name: [UInt8], _ file: FileInfo) -> TarEntry {
    TarEntry(name: name, content: .file(byteCount: file.size), mode: file.archivedMode, modified: file.modified)
  }

  /// - Returns: the files that could be read, by their indices.
  private func readSmallFiles(
    _ entries: ArraySlice<DirectoryEntry>, in directory: WebPath
  ) async -> [Int: (info: FileInfo, bytes: [UInt8])] {
    await withTaskGroup(of: (Int, FileInfo, [UInt8])?.self) { group in
      for (index, entry) in zip(entries.indices, entries) where entry.type == .file {
        guard let info = entry.info, info.unix?.kind ?? .ordinary == .ordinary else { continue }
        let size = info.size
        guard size <= Self.smallFileByteCountMax else { continue }
        let path = directory.appending(entry.name).text
        group.addTask {
          // On any error, the file is read again on its own, and that attempt reports the error.
          guard let file = try? await self.client.readBytes(path, count: Self.smallFileByteCountMax),
            file.info.id == entry.id, file.info.type == .file, UInt64(file.bytes.count) == file.info.size
          else { return nil }
          return (index, file.info, file.bytes)
        }
      }
      return await group.reduce(into: [:]) { if let (index, info, bytes) = $1 { $0[index] = (info, bytes) } }
    }
  }

  /// The transfer of a file broke off. This error ends the whole download, because the archive must not present the
  /// part as the whole file.
  private struct IncompleteTransfer: Error {}

  /// - Parameter id: the file that the path must lead to; nil for any.
  private func addFile(_ path: WebPath, _ name: [UInt8], id: FileID?, to responseWriter: ResponseWriter) async throws {
    try await self.client.read(path.text) { file in
      let info = file.info
      guard id == nil || id == info.id else { throw BlocktreeError(code: .aborted, message: "The file was replaced.") }
      try await responseWriter.write(Self.entry(name, info).header)
      do {
        var byteCount: UInt64 = 0
        for try await bytes in file {
          byteCount += UInt64(bytes.count)
          try await responseWriter.write(bytes)
        }
        guard byteCount == info.size else { throw IncompleteTransfer() }
      } catch is BlocktreeError {
        throw IncompleteTransfer()
      }
      try await responseWriter.write(TarEntry.padding(after: info.size))
    }
  }
}

extension FileInfo {
  /// The mode of the file in an archive. Any user may unpack the archive, on a machine that knows neither the file's
  /// group nor its access list.
  ///
  /// The set-id bits are removed: programs would run as the user who unpacks them, possibly root. The mode grants other
  /// users only the permissions that every caller has, because the group is a different one there.
  var archivedMode: FileMode {
    let mode = self.mode.rawValue
    let forAll = self.access.reduce(mode >> 3 & mode & 0o007) { $0 & UInt16($1.permission) }
    // The sticky bit prevents users from removing each other's files.
    let sticky = self.type == .directory ? mode & 0o1000 : 0
    return FileMode(rawValue: sticky | mode & 0o700 | forAll << 3 | forAll)
  }
}
