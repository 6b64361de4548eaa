// SPDX-License-Identifier: Apache-2.0

package import BlocktreeClient

extension Client {
  /// Runs a move or a write. If the service refuses it because one of the paths is a credential, the error says whose.
  package func namingCredentials<Result>(
    at paths: [String], _ body: () async throws -> Result
  ) async throws -> Result {
    do { return try await body() } catch {
      guard (PathFailure.cause(of: error) as? BlocktreeError)?.reason == .wrongType else { throw error }
      for path in paths {
        guard let info = try? await self.stat(path), info.type == .credential else { continue }
        let refusal: BlocktreeError = await self.credentialHolder(info.id, at: path).changeRefusal
        throw CommandFailure(refusal.message)
      }
      if let source = paths.first, (try? await self.stat(source))?.type == .directory {
        throw CommandFailure(
          "\(source) contains a user or a node, whose path cannot change; move the other files singly")
      }
      throw error
    }
  }
}
