// SPDX-License-Identifier: Apache-2.0

internal import Inodes
internal import Sectors
internal import Trust

extension Filesystem {
  /// The stored result of a cancelled operation. All other results have 0 or 16 bytes.
  static let cancelledResult: [UInt8] = [0]

  /// Stores a result for an operation that has none. A session keeps one result for each operation, so no attempt that
  /// is still under way can commit afterwards, at any process.
  ///
  /// - Returns: whether the operation was applied before it could be cancelled.
  func cancel(_ operation: OperationID, of principal: TreePath) async throws(FilesystemError) -> Bool {
    let volume = try await self.volumes.volume(of: self.sectors.generation)
    var commit = Commit()
    commit.operations = [.init(id: operation, result: Self.cancelledResult)]
    commit.isForOtherCallers = true
    return try await self.retryingWhileNil { () async throws(FilesystemError) -> Bool? in
      do throws(SectorError) {
        // This also checks that the session belongs to the principal.
        if let result = try await volume.result(of: operation, by: principal) { return result != Self.cancelledResult }
        // If another commit has completed the operation meanwhile, read its result.
        guard case .applied = try await volume.perform(commit, by: self.identity) else { return nil }
        return false
      } catch {
        throw FilesystemError(error, sectorSize: volume.sectorSize)
      }
    }
  }
}
