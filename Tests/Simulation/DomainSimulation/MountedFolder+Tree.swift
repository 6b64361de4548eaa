// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import FUSE

extension MountedFolder {
  /// The first character of the names of temporary files, which programs rename later. Listings leave these files out.
  static let temporaryPrefix = "."

  /// Performs an operation like a program in the folder.
  ///
  /// - Returns: nil if a program needs several steps for the operation. It is not atomic then, as the model expects.
  func perform(_ input: TreeModel.Input) async throws -> TreeModel.Output? {
    switch input {
    case .read(let file):
      return .values(
        try await self.withDirectory(file.directory) {
          try FileRecord.validValues(in: await self.read(file.name, in: $0), of: file)
        })
    case .list(let directory):
      let names = try await self.withDirectory(directory) { try await self.names(in: $0) }
      return .names(names.filter { !$0.hasPrefix(Self.temporaryPrefix) })
    case .create(let file, let value): try await self.save(value, file, replaces: false)
    case .write(let file, let value): try await self.save(value, file, replaces: true)
    case .remove(let file, toTrash: false):
      try await self.withDirectory(file.directory) { try await self.unlink(Place(file.name, in: $0)) }
    case .rename(let file, let other, let replaces): try await self.rename(file, other, replaces ? [] : .noReplace)
    case .exchange(let file, let other): try await self.rename(file, other, .exchange)
    case .append, .link, .remove, .readAll: return nil
    }
    return .done
  }

  /// Appends to a file. The bytes are stored when this returns.
  ///
  /// - Returns: false if the file does not exist.
  func appendIfPresent(_ bytes: [UInt8], to file: TreeModel.FilePath) async throws -> Bool {
    do {
      try await self.withDirectory(file.directory) { try await self.append(bytes, to: file.name, in: $0) }
      return true
    } catch let error as BlocktreeError {
      guard error.reason == .notFound else { throw error }
      return false
    }
  }

  /// Saves a file like an editor: writes a temporary file, and renames it. So no reader sees a part of it.
  private func save(_ value: UInt64, _ file: TreeModel.FilePath, replaces: Bool) async throws {
    let bytes = FileRecord.bytes(of: value)
    var random = WorldRandom()
    let cuts = [0, random.number(1...(bytes.count / 2)), random.number((bytes.count / 2 + 1)...(bytes.count - 1))]
    let pieces = zip(cuts, Array(cuts.dropFirst()) + [bytes.count]).map { (offset: $0, bytes: bytes[$0..<$1]) }
    let name = "\(Self.temporaryPrefix)\(value)"
    try await self.withDirectory(file.directory) { directory in
      try await self.create(
        name, in: directory, mode: SharedDirectory(rawValue: file.directory)?.fileMode ?? 0o600,
        pieces.shuffled(using: &random))
      try await self.rename(Place(name, in: directory), to: Place(file.name, in: directory), replaces ? [] : .noReplace)
    }
  }

  private func rename(
    _ file: TreeModel.FilePath, _ other: TreeModel.FilePath, _ options: FUSERenameOptions
  ) async throws {
    try await self.withDirectory(file.directory) { directory in
      try await self.withDirectory(other.directory) { newDirectory in
        try await self.rename(Place(file.name, in: directory), to: Place(other.name, in: newDirectory), options)
      }
    }
  }
}
