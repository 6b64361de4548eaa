// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Support
internal import Trees

/// Makes and caches the thumbnails and previews of a domain's pictures.
package final class Thumbnails: Sendable {
  typealias Outcome = Result<[UInt8], PictureScaler.Refusal>
  typealias Picture = (original: FileInfo, outcome: Outcome)

  private struct Key: Hashable, Sendable {
    /// Keeps a cluster from getting another cluster's thumbnail by stating its token.
    let path: [UInt8]
    let id: FileID
    let content: String

    init(_ file: FileSource, _ info: FileInfo) {
      (self.path, self.id, self.content) = (Array(file.path.utf8), info.id, info.contentToken ?? info.entityTag)
    }
  }

  private static let fileByteCountMax: UInt64 = 48 << 20
  /// For each size, so that previews do not displace thumbnails.
  private static let cacheByteCountMax: Int = 24 << 20
  private static let entryOverheadByteCount: Int = 512
  private static let readTimeout: Duration = .seconds(60)
  private static let started: Mutex<Thumbnails?> = Mutex(nil)

  /// All sites use one instance, because its limits are those of the process. Nil if thumbnails are unavailable.
  static var shared: Thumbnails? { Self.started.withLock { $0 } }

  private let scaler: PictureScaler
  private let note: @Sendable (String) -> Void
  private let queue: FairQueue = FairQueue(width: 2)
  private let caches: Mutex<[PictureScaler.Size: ApproximateLRUCache<Key, Outcome>]> = Mutex([:])

  private init(_ scaler: PictureScaler, note: @escaping @Sendable (String) -> Void) {
    (self.scaler, self.note) = (scaler, note)
  }

  /// Turns thumbnails on, or logs why they are unavailable.
  package static func start(note: @escaping @Sendable (String) -> Void) async {
    guard let scaler = PictureScaler() else {
      return note("pictures have no thumbnails, because libvips is missing; install libvips-tools, and start again")
    }
    do {
      try await scaler.probe()
      Self.started.withLock { $0 = Thumbnails(scaler, note: note) }
    } catch {
      note(Terminal.escaped("pictures have no thumbnails, because libvips cannot run confined: \(error)"))
    }
  }

  /// The picture of a version, or of a newer one that has replaced it.
  ///
  /// The caller must have checked that the client may read this version now, and must hold a limiter's slot.
  ///
  /// - Parameter reader: the reader's address, which tells the visitors of one person's links apart.
  func picture(
    of file: FileSource, _ info: FileInfo, _ size: PictureScaler.Size, reader: String
  ) async throws -> Picture {
    guard info.size <= Self.fileByteCountMax else { return (info, .failure(.tooLarge)) }
    let cached: @Sendable () -> Outcome? = { self.caches.withLock { $0[size]?.value(for: Key(file, info)) } }
    if let outcome = cached() { return (info, outcome) }
    // The size is a part of the caller, so that the viewer does not wait for the listing behind it.
    return try await self.queue.run(for: "\(size) \(reader) \(file.client.profile.path ?? "")") { () -> Picture in
      if let outcome = cached() { return (info, outcome) }
      let (original, outcome): Picture = try await self.scale(file, to: size)
      let key: Key = Key(file, original)
      let byteCount: Int = ((try? outcome.get().count) ?? 0) + key.path.count + Self.entryOverheadByteCount
      self.caches.withLock {
        $0[size, default: ApproximateLRUCache(bytesMax: Self.cacheByteCountMax)]
          .insert(outcome, for: key, byteCount: byteCount)
      }
      return (original, outcome)
    }
  }

  private func scale(_ file: FileSource, to size: PictureScaler.Size) async throws -> Picture {
    do {
      let input: MemoryFile = try MemoryFile()
      let original: FileInfo = try await withTimeout(Self.readTimeout) {
        try await file.read(count: Self.fileByteCountMax) { content in
          for try await bytes in content { try input.write(bytes) }
          return content.info
        }
      }
      guard original.size <= Self.fileByteCountMax else { return (original, .failure(.tooLarge)) }
      do {
        return (original, .success(try await self.scaler.scale(input, to: size)))
      } catch let refusal as PictureScaler.Refusal {
        return (original, .failure(refusal))
      }
    } catch let failure as ConfinedProgram.Failure {
      self.note("cannot make a thumbnail: \(failure)")
      throw failure
    }
  }
}
