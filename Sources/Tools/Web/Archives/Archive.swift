// SPDX-License-Identifier: Apache-2.0

internal import Trees
internal import BlocktreeClient
internal import HTTPTypes
internal import HummingbirdCore

/// An archive of files and trees, created while it is being sent.
///
/// Files that cannot be read are left out, and are listed in a text file at the end of the archive. Unpacked files are
/// at most as accessible as the originals; see ``FileInfo/archivedMode``.
///
/// After damage or an outage, or if a listed file has vanished, the archive and its transfer break off at the end of
/// that text, so that both the program that downloads and the one that unpacks fail.
struct Archive<Encoder: ArchiveEncoder> {
  private struct Member: Sendable {
    let path: WebPath
    /// The path within the archive.
    let name: [UInt8]
    /// The description from the listing of its directory.
    let info: FileInfo?
  }

  /// A file's description, and its content if it is small.
  private typealias Fetched = (info: FileInfo, bytes: [UInt8]?)

  /// Ends the whole download, because the archive must not present a part as the whole.
  private struct IncompleteTransfer: Error {}

  /// Small files are read in parallel, because reading thousands one after the other takes too long.
  private static var parallelReadCountMax: Int { 16 }
  private static var listedOmissionCountMax: Int { 10_000 }

  private let source: ArchiveSource
  private let writer: ResponseWriter
  private var encoder: Encoder
  private var omissions: [String] = []
  /// Whether a file is missing that the caller could normally get.
  private var hasFailure: Bool = false

  static func download(
    _ paths: [WebPath], from source: ArchiveSource, as encoder: Encoder, named name: String,
    _ slot: TransferLimiter.Slot
  ) -> Response {
    let body: ResponseBody = ResponseBody { writer in
      defer { withExtendedLifetime(slot) {} }
      var archive: Archive = Archive(source: source, writer: ResponseWriter(writer), encoder: encoder)
      do { try await archive.write(paths) } catch {
        try await archive.writer.write(Encoder.failurePadding)
        try await archive.writer.flush()
        throw error
      }
      try await writer.finish(nil)
    }
    let disposition: String = ContentDisposition.header("attachment", "\(name).\(Encoder.fileExtension)")
    return Response(
      status: .ok, headers: [.contentType: Encoder.mediaType, .contentDisposition: disposition], body: body)
  }

  private mutating func write(_ paths: [WebPath]) async throws {
    let names: [[UInt8]] = Encoder.uniqueNames(paths.map { $0.name ?? "domain" } + ["NOT IN THIS ARCHIVE.txt"])
    try await self.add(zip(paths, names).map { Member(path: $0, name: $1, info: nil) })
    if !self.omissions.isEmpty {
      let text: [UInt8] = Array((self.omissions.joined(separator: "\n") + "\n").utf8)
      let entry: ArchiveEntry = ArchiveEntry(
        name: names[paths.count], content: .file(byteCount: UInt64(text.count)), mode: 0o600, modified: .now)
      try await self.writer.write(
        self.hasFailure ? self.encoder.breakOff(after: entry, text) : self.encoder.whole(entry, text))
      if self.hasFailure { throw IncompleteTransfer() }
    }
    try await self.writer.write(self.encoder.finish())
    try await self.writer.flush()
  }

  private mutating func add(_ members: [Member]) async throws {
    for start in stride(from: 0, to: members.count, by: Self.parallelReadCountMax) {
      let part: [Member] = Array(members[start...].prefix(Self.parallelReadCountMax))
      let results: [Result<Fetched, any Error>] = await part.concurrentResults { [source] in
        try await Self.fetch($0, from: source)
      }
      for (member, result) in zip(part, results) {
        do {
          try await self.add(member, result.get())
        } catch let error as BlocktreeError {
          if !self.hasFailure, await !self.source.withholds(member.path, after: error) { self.hasFailure = true }
          if self.source.findInLink == nil {
            self.omit(self.source.audience.sentence(for: error, about: member.path.text))
          } else {
            self.omit(member, "it cannot be read through this link")
          }
        }
      }
    }
  }

  private static func fetch(_ member: Member, from source: ArchiveSource) async throws -> Fetched {
    let info: FileInfo = if let known = member.info { known } else { try await source.stat(member.path) }
    // On any error, the file is read again on its own, and that attempt reports the error.
    guard info.type == .file, info.unix?.kind ?? .ordinary == .ordinary, info.size <= CopyLimits.smallFileByteCountMax,
      let file = try? await source.client.readBytes(member.path.text, count: CopyLimits.smallFileByteCountMax),
      file.info.id == info.id, file.info.type == .file, UInt64(file.bytes.count) == file.info.size
    else { return (info, nil) }
    return (file.info, file.bytes)
  }

  private mutating func add(_ member: Member, _ fetched: Fetched) async throws {
    let info: FileInfo = fetched.info
    switch info.type {
    case .directory:
      // List the directory first, so that nothing is written if the caller may not read it.
      let listing: DirectoryPage = try await self.source.list(member.path, includesInfo: true)
      let entries: [DirectoryEntry] = listing.entries.sorted { $0.name.utf8.lexicographicallyPrecedes($1.name.utf8) }
      try await self.writer.write(self.encoder.whole(Self.entry(member, info, .directory), []))
      try await self.add(
        zip(entries, Encoder.uniqueNames(entries.map(\.name))).map {
          Member(path: member.path.appending($0.name), name: member.name + [UInt8(ascii: "/")] + $1, info: $0.info)
        })
      if info.isStale { throw BlocktreeError.staleListing }
      if listing.isFiltered {
        self.omit(member, "you may only traverse it, so files that are hidden from you are missing")
      }
    case .symbolicLink where !Encoder.storesSymbolicLinks: self.omit(member, "it is a symbolic link")
    case .symbolicLink:
      let stored: String = try await self.source.client.readSymbolicLink(member.path.text)
      let target: [UInt8] = LocalNameEncoding.bytes(MachineLinkTarget.downloaded(stored))
      try await self.writer.write(self.encoder.whole(Self.entry(member, info, .symbolicLink(target: target)), []))
    case .file where info.unix?.kind ?? .ordinary != .ordinary: self.omit(member, "it is a device, a pipe or a socket")
    case .file, .credential:
      guard let bytes = fetched.bytes else {
        let entry: ArchiveEntry
        (self.encoder, entry) = try await self.stream(member)
        return try await self.writer.write(self.encoder.end(entry))
      }
      try await self.writer.write(self.encoder.whole(Self.entry(member, info, .file(byteCount: info.size)), bytes))
    default: self.omit(member, "it is a \(info.type)")
    }
  }

  /// Sends a file without its end. The caller adds that: here, it would copy the encoder's list of all entries.
  private func stream(_ member: Member) async throws -> (Encoder, ArchiveEntry) {
    let (writer, before): (ResponseWriter, Encoder) = (self.writer, self.encoder)
    return try await self.source.read(member.path) { file in
      var encoder: Encoder = before
      let info: FileInfo = file.info
      let entry: ArchiveEntry = Self.entry(member, info, .file(byteCount: info.size))
      try await writer.write(encoder.begin(entry))
      var byteCount: UInt64 = 0
      do {
        for try await bytes in file {
          byteCount += UInt64(bytes.count)
          try await writer.write(encoder.part(bytes))
        }
      } catch is BlocktreeError {
        throw IncompleteTransfer()
      }
      guard byteCount == info.size else { throw IncompleteTransfer() }
      return (encoder, entry)
    }
  }

  private static func entry(_ member: Member, _ info: FileInfo, _ content: ArchiveEntry.Content) -> ArchiveEntry {
    ArchiveEntry(name: member.name, content: content, mode: info.archivedMode, modified: info.modified)
  }

  /// The visitor of a link learns no path of the domain.
  private mutating func omit(_ member: Member, _ reason: String) {
    let path: String = self.source.findInLink == nil ? member.path.text : String(decoding: member.name, as: UTF8.self)
    self.omit("\(Terminal.escaped(path)): \(reason)")
  }

  private mutating func omit(_ line: String) {
    guard self.omissions.count <= Self.listedOmissionCountMax else { return }
    self.omissions.append(self.omissions.count < Self.listedOmissionCountMax ? line : "Further files are missing.")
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
