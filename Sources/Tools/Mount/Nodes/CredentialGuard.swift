// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import FUSE
private import Glibc
private import Support
internal import Trust

/// Keeps programs from removing, moving or overwriting the credential of a user or node. They take it for a small
/// file, but `rm *` would lock its holder out, and the trash cannot undo that.
struct CredentialGuard<Tree: DomainTree> {
  private let mount: MountedTree<Tree>
  private let request: FUSERequest
  private let credential: FUSENode

  /// Nil unless the request would change a credential. The kernel looks up each name before it changes it.
  init?(_ mount: MountedTree<Tree>, _ request: FUSERequest) {
    func node(_ name: [UInt8], in directory: FUSENode) -> FUSENode? {
      guard let place = try? mount.entryName(name, in: directory) else { return nil }
      return mount.state.withLock { $0.nodes.node(at: place) }
    }
    let changed: [FUSENode?]
    switch request.operation {
    case .unlink(let name): changed = [node(name, in: request.node)]
    case .rename(let name, let directory, let newName, _):
      changed = [node(name, in: request.node), node(newName, in: directory)]
    case .open where request.operation.changesSomething: changed = [request.node]
    case .setattr(let change) where change.size != nil: changed = [request.node]
    default: return nil
    }
    let found: FUSENode? = mount.state.withLock { state in
      changed.compactMap { $0 }.first { state.nodes.isCredential($0) }
    }
    guard let found else { return nil }
    (self.mount, self.request, self.credential) = (mount, request, found)
  }

  /// Programs get only an error number, so this also writes the reason to the log.
  func refusal() async -> MountErrno {
    let (file, path): (FileID?, TreePath?) = self.mount.state.withLock {
      ($0.nodes.file(self.credential), try? $0.nodes.path(of: self.credential))
    }
    var reason: String?
    if let file, let path, let holder = await self.mount.options.credentialHolder?(file, path) {
      if case .unlink = self.request.operation {
        reason = holder.removalRefusal.message
      } else {
        reason = holder.changeRefusal.message
      }
    }
    let error: MountErrno = MountErrno(EPERM, reason)
    self.mount.logError(error, of: self.request.operation, self.request.node)
    return error
  }
}
