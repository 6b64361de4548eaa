// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Trust

/// Makes the changes of a mount, and keeps its cache right without recalls.
///
/// A recall would cost a round trip. One of names could also wait for the change itself, because the kernel locks a
/// directory while a program changes it. So the cache forgets the data first, and the request tells the leader.
struct OwnChanges: Sendable {
  /// Nil if the mount has no leases.
  let leases: MountLeases?

  /// Changes names.
  ///
  /// - Parameters:
  ///   - linked: an existing file that gets one of the names.
  ///   - results: the state of each name after the change; empty if it is unknown.
  ///   - created: the full description of a file that the change may have created.
  func changeNames<Value>(
    _ paths: PathAndFileID..., linking linked: FileID? = nil, results: (Value) -> [LeaseCache.OwnChangeResult],
    created: (Value) -> FileInfo? = { _ in nil }, change: () async throws -> Value
  ) async throws -> Value {
    guard let leases, case let places = paths.compactMap(leases.place), places.count == paths.count else {
      return try await change()
    }
    let forgetsFiles: Bool = leases.holder.sparesForgottenFiles
    let (names, files): ([LeaseCache.OwnChange], [LeaseCache.OwnFileChange]) = leases.withCache { cache, now in
      let ids: [FileID?] = places.flatMap { [cache.id(of: $0.directory), cache.file($0.name, in: $0.directory)] }
      return (
        places.map { cache.beginChange(of: $0.name, in: $0.directory, at: now) },
        forgetsFiles ? Set((ids + [linked]).compactMap(\.self)).sorted().map { cache.beginChange(of: $0) } : []
      )
    }
    func end(_ results: [LeaseCache.OwnChangeResult], created: FileInfo?) {
      leases.withCache { cache, now in
        for (index, name) in names.enumerated() { cache.end(name, as: results.dropFirst(index).first ?? .unknown) }
        for file in files { cache.end(file, with: nil, at: now) }
        if let created, let name = names.first, !files.isEmpty { cache.recordCreation(of: created, by: name, at: now) }
      }
    }
    do {
      let value: Value = try await leases.holder.withOwnChange(forgetting: files.map(\.file), change)
      end(results(value), created: created(value))
      return value
    } catch {
      if !Self.isRefusal(error) { leases.holder.restart() }
      end([], created: nil)
      throw error
    }
  }

  /// Changes the content or the attributes of a file by its path.
  func changeFile(at path: PathAndFileID, _ change: () async throws -> FileInfo) async throws -> FileInfo {
    var file: FileID? = path.knownFile?.file
    if let leases, let place = leases.place(of: path) {
      file = leases.withCache { cache, _ in cache.file(place.name, in: place.directory) }
    }
    return try await self.change(file, isFinal: Self.isRefusal, change)
  }

  /// Changes the content or the attributes of an open file. Even after a refusal, an earlier attempt can be applied.
  func changeOpenFile(_ file: FileID, _ change: () async throws -> FileInfo) async throws -> FileInfo {
    try await self.change(file, isFinal: { _ in false }, change)
  }

  private func change(
    _ file: FileID?, isFinal: (any Error) -> Bool, _ change: () async throws -> FileInfo
  ) async throws -> FileInfo {
    guard let leases, let file, leases.holder.sparesForgottenFiles else { return try await change() }
    let begun: LeaseCache.OwnFileChange = leases.withCache { cache, _ in cache.beginChange(of: file) }
    do {
      let info: FileInfo = try await leases.holder.withOwnChange(forgetting: [file], change)
      leases.withCache { $0.end(begun, with: info, at: $1) }
      return info
    } catch {
      if !isFinal(error) { leases.holder.restart() }
      leases.withCache { $0.end(begun, with: nil, at: $1) }
      throw error
    }
  }

  /// Whether a change that has failed with this error will never be applied.
  private static func isRefusal(_ error: any Error) -> Bool {
    let codes: [BlocktreeError.Code] = [
      .notFound, .alreadyExists, .permissionDenied, .invalidArgument, .failedPrecondition, .outOfRange,
      .resourceExhausted,
    ]
    return (error as? BlocktreeError).map { codes.contains($0.code) } ?? false
  }
}

extension LeaseCache {
  /// The file that had a name when it was last cached.
  fileprivate func file(_ name: PathComponent, in directory: DirectoryReference) -> FileID? {
    self.id(of: directory).flatMap { self.directories[$0]?.files[name]?.id }
  }
}
