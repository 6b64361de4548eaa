// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import BlocktreeSchema
internal import Trees

/// Tells from the status of their clusters which files may have damaged contents.
actor ReportedDamage {
  private let client: Client
  /// The reported files of each generation; nil if any file may be damaged.
  private var filesByGeneration: [UInt64: Set<FileID>?] = [:]

  init(_ client: Client) { self.client = client }

  /// False if the caller may not see the cluster's status.
  func mayInclude(_ file: FileID, at path: RemotePath) async -> Bool {
    if let files = self.filesByGeneration[file.generation] { return files?.contains(file) ?? true }
    let files: Set<FileID>? = await self.files(of: file.generation, above: path)
    self.filesByGeneration.updateValue(files, forKey: file.generation)
    return files?.contains(file) ?? true
  }

  /// Searches upwards, because a file stays in its cluster when its directory is delegated.
  private func files(of generation: UInt64, above path: RemotePath) async -> Set<FileID>? {
    guard let directory = path.parent else { return nil }
    do {
      let status = try await self.client.cluster(serving: directory.text).status()
      guard status.generation == generation else { return await self.files(of: generation, above: directory) }
      return status.scrub.omittedDamages > 0 ? nil : Set(status.scrub.damages.compactMap { FileID($0.file) })
    } catch let error as BlocktreeError where error.code == .permissionDenied || error.code == .unauthenticated {
      return []
    } catch {
      return nil
    }
  }
}
