// SPDX-License-Identifier: Apache-2.0

package import Sectors
package import Trust

extension RemotePrincipals: RemotePrincipalRecorder {
  package func recordPrincipal(_ file: VerifiedCredentialFile, for lifetime: Duration) {
    self.confirm(
      RemotePrincipal(
        path: file.credential.path, keyID: file.credential.keyID, kind: file.credential.kind, services: file.services,
        device: file.credential.device),
      for: lifetime)
  }

  package func remove(_ path: TreePath) { self.forget(path) }
}
