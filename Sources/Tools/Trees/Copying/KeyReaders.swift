// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient
package import Trust

extension Client {
  /// Requires that a copy gives no further people access through the key of a directory above its new path. Processes
  /// check renames themselves. This check is for copies, and covers the directories that the caller may see.
  ///
  /// - Throws: an error with the reason `moreReaders`.
  func requireNoMoreReaders(from source: RemotePath, to destination: RemotePath) async throws {
    let readers = try await self.keyReaders(above: destination, source).subtracting(
      self.keyReaders(above: source, source))
    var people: [String] = []
    for reader in readers.sorted() where !(await self.isProcess("\(reader)")) { people.append("\(reader)") }
    guard !people.isEmpty else { return }
    throw BlocktreeError(
      code: .failedPrecondition, reason: .moreReaders,
      message: "More users have the key of the new directory, and could read the file.",
      metadata: ["readers": people.prefix(16).joined(separator: ",")])
  }

  /// The principals with a readcap for the directory of a path, or for one above it.
  ///
  /// - Throws: if a directory cannot be read, unless it is above `source`: its readers can read the original, too.
  private func keyReaders(above path: RemotePath, _ source: RemotePath) async throws -> Set<TreePath> {
    var readers: Set<TreePath> = []
    var names = path.names
    while names.popLast() != nil {
      let directory: RemotePath = RemotePath(text: "/" + names.joined(separator: "/"))
      let info: FileInfo
      do { info = try await self.stat(directory.text) } catch {
        if LookupFailure(error) == .unknown, !directory.isSameOrAncestor(of: source) { throw error }
        continue
      }
      readers.formUnion(info.readcaps.compactMap { try? TreePath(parsing: $0) })
      if info.isCutOff { break }
    }
    return readers
  }

  private func isProcess(_ principal: String) async -> Bool {
    guard let path = RemotePath(argument: principal), let info = try? await self.stat(principal, followsLink: false)
    else { return false }
    return (try? await self.principalKind(of: info.id, at: path)) == .process
  }

  /// The kind of principal that a credential file belongs to; nil if the file is not a valid credential.
  package func principalKind(of id: BlocktreeClient.FileID, at path: RemotePath) async throws -> VerifiedCredential
    .PrincipalKind?
  {
    try await self.storedCredential(id, at: path.text)?.credential.kind
  }
}
