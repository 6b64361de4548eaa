// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient

/// A local or remote file that a copy will read, with the least space that its copy takes.
struct CopySource: Sendable {
  /// The name of the copy.
  var name: String
  /// Without holes.
  private let dataByteCount: UInt64
  /// The number of names that may share one copy.
  private var linkCount: UInt64 = 1
  /// Lists a directory; nil for other files.
  private(set) var entries: (@Sendable () async throws -> [CopySource])?

  private init(name: String, dataByteCount: UInt64) { (self.name, self.dataByteCount) = (name, dataByteCount) }

  /// The bytes that count towards a quota: whole sectors, and at least one.
  func byteCount(sectorSize: UInt64) -> UInt64 {
    // The limit keeps the product from overflowing.
    ((min(max(self.dataByteCount, 1), .max / 2) - 1) / sectorSize + 1) * sectorSize / self.linkCount
  }
}

extension CopySource {
  /// A file in the domain. Copies of its hard links are separate files.
  init(_ path: RemotePath, _ info: FileInfo, _ client: Client) {
    self.init(
      name: path.name ?? "", dataByteCount: info.type == .file ? info.size - min(info.holeByteCount, info.size) : 0)
    guard info.type == .directory else { return }
    self.entries = {
      var entries: [CopySource] = []
      // The copy cannot read the files in a private directory.
      do {
        for try await entry in client.list(path.text, includesInfo: true) {
          if let info = entry.info { entries.append(CopySource(path.appending(entry.name), info, client)) }
        }
      } catch let error as BlocktreeError where error.reason == .permissionDenied {}
      return entries
    }
  }

  /// A local file for an ``UploadCopy``; nil if the copy leaves it out, or its size is unknown.
  ///
  /// - Parameter isMounted: whether a file is in a mount of the domain, which the copy does not enter.
  static func local(
    _ path: String, exclusions: Exclusions, isMounted: @escaping @Sendable (LocalFile.Identity) -> Bool
  ) async throws -> CopySource? {
    try await CopyTotal.describe([path], depth: 0, exclusions).first.flatMap { CopySource($0, exclusions, isMounted) }
  }

  private init?(
    _ item: CopyTotal.LocalItem, _ exclusions: Exclusions, _ isMounted: @escaping @Sendable (LocalFile.Identity) -> Bool
  ) {
    let file: LocalFile.Description = item.description
    if file.kind == .other { return nil }
    self.init(
      name: LocalPath.name(of: item.path) ?? "", dataByteCount: file.kind == .file && !file.isSparse ? file.size : 0)
    if file.kind == .file { self.linkCount = max(file.linkCount, 1) }
    guard file.kind == .directory else { return }
    self.entries = {
      let names: [String] = try await LocalFile.onThread { (try? LocalFile.list(item.path)) ?? [] }
      return try await CopyTotal.describe(
        names.map { LocalPath.join(item.path, $0) }, depth: item.depth + 1, exclusions
      )
      .filter { $0.description.identity.device == file.identity.device || !isMounted($0.description.identity) }
      .compactMap { CopySource($0, exclusions, isMounted) }
    }
  }
}

extension CopySource {
  /// The entries of a directory, from a list of all files below it.
  ///
  /// - Parameter depth: the number of names in the directory's own path.
  static func entries(of files: [PlannedCopy.ListedFile], depth: Int) -> [CopySource] {
    // Strings are equal in any Unicode form, so the keys are bytes.
    Dictionary(grouping: files.filter { $0.names.count > depth }) { Array($0.names[depth].utf8) }.map { name, files in
      let size: UInt64? = files.first { $0.names.count == depth + 1 }?.byteCount
      var source: CopySource = CopySource(name: String(decoding: name, as: UTF8.self), dataByteCount: size ?? 0)
      if size == nil { source.entries = { Self.entries(of: files, depth: depth + 1) } }
      return source
    }
  }
}
