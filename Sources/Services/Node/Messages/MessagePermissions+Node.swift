// SPDX-License-Identifier: Apache-2.0

internal import Discovery
internal import Filesystem
internal import Relay
internal import Trust

extension MessageRelayServiceHandler.MessagePermissions {
  /// - Parameters:
  ///   - home: the directory of the process's credential.
  ///   - operators: the owners of the home and of the root directory may host any service.
  ///   - marks: returns the services that a principal's credential file names; nil when they are not known.
  init(
    _ principals: any PrincipalValidator, home: TreePath, operators: Operators,
    isRemoved: @escaping @Sendable (VerifiedCredential) async -> Bool = { _ in false },
    marks: @escaping @Sendable (TreePath) -> [Trust.Service]?
  ) {
    self.init(
      // Calls of exposed servers with a known route do not pass `LoginPolicy`.
      confirms: { !$0.isLogin && principals.confirms($0) }, isRemoved: isRemoved,
      mayHost: { credential, service in
        let (path, isNextToProcess) = (credential.path, credential.path.parent == home)
        let named = isNextToProcess ? marks(path) : nil
        if named?.contains(service) ?? false { return true }
        if try await operators.isHomeOrRootOwner(credential) { return true }
        // While the cluster that stores the file cannot be reached, its marks are unknown, not missing.
        guard named != nil || !isNextToProcess || principals.isAuthoritativeForCredential(path) else {
          throw FilesystemError.parentUnreachable
        }
        return false
      }, mayUseReserve: { operators.domainOwner == $0.actingPath })
  }
}
