// SPDX-License-Identifier: Apache-2.0

internal import Support
internal import Trust

/// The latest recovery warrant that a process has received. It is stored before the process acts on it. So after a
/// crash the process is either in the former state, or at the beginning of the recovery: see
/// `Node.openExistingStore(_:_:)`.
struct RecoveryWarrantFile: Sendable {
  let path: String
  let root: RootCertificate
  let generation: UInt64

  /// Returns nil when no recovery is known.
  func read() throws(NodeError) -> RecoveryWarrant? {
    guard OwnerOnlyFiles.exists(self.path) else { return nil }
    let warrant: RecoveryWarrant
    do { warrant = try RecoveryWarrant(verifying: try OwnerOnlyFiles.read(self.path), root: self.root) } catch let error
      as TrustError
    {
      throw .untrusted(self.path, error)
    } catch let error as NodeError {
      throw error
    } catch {
      throw .malformed(self.path, why: "\(error)")
    }
    guard warrant.generation == self.generation else {
      throw .malformed(self.path, why: "it is for generation \(warrant.generation)")
    }
    return warrant
  }

  /// Stores a warrant, unless a later one is known. Durable when it returns.
  func writeIfNewer(_ warrant: RecoveryWarrant) throws(NodeError) {
    guard warrant.supersedes(try self.read()) else { return }
    try OwnerOnlyFiles.write(warrant.bytes, to: self.path)
  }
}
